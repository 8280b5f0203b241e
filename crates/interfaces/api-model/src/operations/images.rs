//! Declares the operations for runner images.

use crate::declaration::operation;
use crate::dto::{ImageView, ImagesRefreshed};
use crate::page::Page;

operation! {
    /// List the runner images, with their builds
    ListImages: GET "/v1/images",
    access: Read,
    tag: "cluster",
    answer: Page<ImageView> { 200 => "All images that a node has tried to build; `next` is null." },
}

operation! {
    /// Build the runner images again
    ///
    /// Jobs keep the old images until the new ones are there. An image that no job uses is built when one asks for it.
    RefreshImages: POST "/v1/images/refresh",
    access: Admin,
    tag: "cluster",
    answer: ImagesRefreshed { 200 => "The images are due." },
}
