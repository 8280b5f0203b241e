//! Serves the OpenAPI document.

use std::sync::LazyLock;

use bytes::Bytes;
use warp::reply::Response;

use crate::declaration::{Media, Raw, any_object, operation};
use crate::problem::Problem;
use crate::request::Request;
use crate::services::Api;
use crate::{openapi, response};

operation! {
    /// Get this API description
    Describe: GET "/v1/openapi.json",
    access: Anyone,
    tag: "cluster",
    answer: Raw as [Media::Json(any_object)] { 200 => "The OpenAPI 3.1 document." },
    handler: describe,
}

async fn describe(_: &Api, _: &mut Request) -> Result<Raw, Problem> {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document(super::ALL).to_string().into());
    Ok(Raw(response::with_content_type(Response::new(DOCUMENT.clone().into()), "application/json")))
}
