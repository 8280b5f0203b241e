//! Serves the OpenAPI document.

use std::sync::LazyLock;

use bytes::Bytes;
use warp::reply::Response;

use crate::endpoint::{RawResponse, endpoint};
use crate::problem::Problem;
use crate::request::Request;
use crate::services::Api;
use crate::{openapi, response};
pub use api_model::operations::describe::Describe;

endpoint!(Describe => describe, without_token);

async fn describe(_: &Api, _: &mut Request) -> Result<RawResponse, Problem> {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document(super::ALL).to_string().into());
    Ok(RawResponse(response::with_content_type(Response::new(DOCUMENT.clone().into()), "application/json")))
}
