//! Gives a job its identity token, as `getIDToken` of GitHub's toolkit asks for it.

use futures::future::BoxFuture;
use serde_json::json;

use crate::Job;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Response};

const MAX_AUDIENCE_BYTES: usize = 1024;

/// Signs a token for an audience, or for the default one.
pub type IdentitySource =
    Box<dyn Fn(Option<String>) -> BoxFuture<'static, Result<String, IdentityError>> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("cannot give this job an identity token: {0}")]
    Refused(&'static str),
    #[error("cannot issue an identity token: {0}")]
    Unavailable(String),
}

pub(crate) async fn issue(job: &Job, request: &mut Request) -> Result<Response, Error> {
    let audience = request.query("audience").filter(|audience| !audience.is_empty());
    if audience.as_ref().is_some_and(|audience| audience.len() > MAX_AUDIENCE_BYTES) {
        return Err(Error::Invalid(format!("the audience has more than {MAX_AUDIENCE_BYTES} bytes")));
    }
    Ok(response::json(&json!({ "value": (job.identity)(audience).await? })))
}
