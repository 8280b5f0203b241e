//! Tells load balancers and supervisors whether this node is alive and ready.

use warp::http::HeaderValue;
use warp::reply::Response;

use crate::endpoint::{AnswerTo, RawResponse, endpoint};
use crate::output::Output;
use crate::problem::{Code, Problem};
use crate::request::Request;
use crate::response::PLAIN_TEXT;
use crate::services::Api;
use crate::{dto, response};
pub use api_model::operations::probes::{Health, Ready};

/// Begins the answer of a node that is a working member, but cannot run jobs.
pub const TAKES_NO_WORK: &str = "this node takes no work";
/// Marks that answer for `troupe init` and `troupe join`, because all refusals of `/readyz` have the same code.
pub const NO_WORK_HEADER: &str = "troupe-no-work";
/// The answer of a node that only a restart can help.
pub const UNSUPERVISED: &str = "the root supervisor of this node makes no progress";

#[must_use]
pub fn no_work_response(detail: String) -> Response {
    let mut response = response::problem(Problem::new(Code::Unavailable, detail));
    response.headers_mut().insert(NO_WORK_HEADER, HeaderValue::from_static("true"));
    response
}

enum Readiness {
    Ready,
    NoWork { detail: String },
}

impl AnswerTo<Ready> for Readiness {
    fn into_output(self) -> Output {
        match self {
            Self::Ready => AnswerTo::<Ready>::into_output(dto::Ready { ready: true }),
            Self::NoWork { detail } => Output::Raw(no_work_response(detail)),
        }
    }
}

endpoint!(Health => health, without_token);

async fn health(api: &Api, _: &mut Request) -> Result<RawResponse, Problem> {
    if !api.actors.is_supervised() {
        return Err(Problem::new(Code::Unavailable, UNSUPERVISED));
    }
    Ok(RawResponse(response::with_content_type(Response::new("ok\n".into()), PLAIN_TEXT)))
}

endpoint!(Ready => ready, without_token);

async fn ready(api: &Api, _: &mut Request) -> Result<Readiness, Problem> {
    if let Some(why) = api.store.quarantine() {
        return Err(Problem::new(Code::Unavailable, why));
    }
    if api.store.live_leader().is_none() || api.queries(None).cluster_id().is_none() {
        return Err(Problem::new(Code::Unavailable, "this node does not know a leader"));
    }
    api.check_supported_release()?;
    api.check_tokens_are_current()?;
    if let Some(trouble) = api.actors.worst_problem() {
        return Err(Problem::new(Code::Unavailable, format!("an actor of this node is failing: {trouble}")));
    }
    if let Some(obstacle) = api.health.obstacle_to_readiness() {
        return Ok(Readiness::NoWork { detail: format!("{TAKES_NO_WORK}: {obstacle}") });
    }
    Ok(Readiness::Ready)
}
