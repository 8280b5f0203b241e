//! Declares the operations for the OpenAPI document.

use crate::declaration::{Media, Raw, any_object, operation};

operation! {
    /// Get this API description
    Describe: GET "/v1/openapi.json",
    access: Anyone,
    tag: "cluster",
    answer: Raw as [Media::Json(any_object)] { 200 => "The OpenAPI 3.1 document." },
}
