//! Checks each request's token and query, and passes it to the handler of its operation.

use std::sync::Arc;

use domain::Right;
use warp::http::{HeaderValue, Method, header};
use warp::reply::Response;

use crate::auth::{self, Caller};
use crate::context::Context;
use crate::declaration::{Declaration, Operation as _};
use crate::endpoint::{Handler, TokenHandler};
use crate::operations::audit;
use crate::operations::log_search::SearchLogs;
use crate::operations::members::RemoveMember;
use crate::operations::queue::PlanJob;
use crate::operations::runs::SubmitRun;
use crate::output::Output;
use crate::problem::{Code, Problem};
use crate::request::Request;
use crate::response::{Answer, set_header};
use crate::routing::{self, RoutingError};
use crate::services::Api;

pub async fn route(api: &Arc<Api>, mut request: Request) -> Answer {
    run_operation(api, &mut request).await?.into_response()
}

/// Like [`route`], with the same checks, but does not yet write the answer as JSON.
pub async fn run_operation(api: &Arc<Api>, request: &mut Request) -> Result<Output, Problem> {
    let is_repo = |name: &str| name.parse().is_ok_and(|name| api.queries(None).find_repo(&name).is_some());
    let operation = match routing::find(&request.method, &request.segments, is_repo) {
        Ok((operation, path_values)) => {
            request.path_values = path_values;
            operation
        }
        Err(RoutingError::Path) => {
            let path: String = request.segments.join("/").chars().take(80).collect();
            let detail = format!("this API has no path /{path}; GET /v1/openapi.json lists all paths");
            return Err(Problem::new(Code::NoRoute, detail));
        }
        Err(RoutingError::Method(allowed)) => {
            return Ok(Output::Raw(method_not_allowed(&request.method, &allowed.join(", "))));
        }
    };
    match operation.handler {
        Handler::Open(handler) => {
            request.check_query(&operation.query_names())?;
            admit_change(api, operation).await?;
            handler(api, request).await
        }
        Handler::Token(right, handler) => {
            let is_anonymous = operation.is_public
                && request.header("authorization").is_none()
                && api.queries(None).has_public_repos();
            let caller = if is_anonymous {
                Caller::anonymous()
            } else {
                api.authenticate(request, &operation.id()).await?
            };
            match call(api, operation, (right, handler), &caller, request).await {
                Ok(Output::Raw(response)) => Ok(Output::Raw(disable_proxy_buffering(response))),
                Ok(json) => Ok(json),
                Err(problem) if is_anonymous && problem.code == Code::NotFound => {
                    Err(auth::no_token(&operation.id()))
                }
                Err(problem) => {
                    // A submit has not caught up, so only the leader may have known that its token is revoked.
                    if problem.code == Code::Forbidden
                        && operation.type_name == SubmitRun::DECLARATION.type_name
                        && api.store.catch_up().await
                    {
                        api.authenticate(request, &operation.id()).await?;
                    }
                    if problem.code == Code::Forbidden
                        && (request.method != Method::GET || right == Right::Admin)
                    {
                        audit::record_denial(api, &caller, operation, request, &problem).await;
                    }
                    Err(problem)
                }
            }
        }
    }
}

async fn call(
    api: &Arc<Api>,
    operation: &Declaration,
    (right, handler): (Right, TokenHandler),
    caller: &Caller,
    request: &mut Request,
) -> Result<Output, Problem> {
    api.require(caller, right, operation.subject())?;
    if !operation.is_about_health {
        api.check_tokens_are_current()?;
    }
    request.check_query(&operation.query_names())?;
    admit_change(api, operation).await?;
    handler(Context { api, caller, request, needed: (!operation.is_public).then_some(right) }).await
}

/// Refuses changes, and webhooks too, until the cluster has a supported release. An administrator can still remove
/// the member that holds the agreement up.
async fn admit_change(api: &Api, operation: &Declaration) -> Result<(), Problem> {
    let is_removal = operation.type_name == RemoveMember::DECLARATION.type_name;
    let reads_by_post = [SearchLogs::DECLARATION.type_name, PlanJob::DECLARATION.type_name];
    if operation.method == Method::GET || reads_by_post.contains(&operation.type_name) || is_removal {
        return Ok(());
    }
    api.wait_for_supported_release().await
}

/// Tells nginx not to buffer an event stream, as it does by default.
fn disable_proxy_buffering(mut response: Response) -> Response {
    if response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream") {
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
    response
}

fn method_not_allowed(method: &Method, allowed: &str) -> Response {
    let detail = format!("this path does not support {method}, only {allowed}");
    let mut response = crate::response::problem(Problem::new(Code::MethodNotAllowed, detail));
    set_header(&mut response, header::ALLOW, allowed);
    response
}
