//! The web pages. They read this node's state, and change it only through the API's operations, so that rights
//! and limits are checked in one place (docs/adr/0026).
//!
//! Must not be used by the API.

mod actions;
mod activity;
mod cluster;
mod dispatch;
mod feeds;
mod health;
mod log;
mod nodes;
mod overview;
mod parts;
mod queue;
mod reply;
mod repos;
mod run;
mod runs;
mod sign_in;
mod visit;
mod why;

use std::sync::Arc;

use futures::FutureExt;
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::api::request::Request;
use crate::api::{Answer, Api, Code, Problem};
use actions::Action;
use visit::{Visit, parse};

/// The first segments of all paths below. The API answers the others, also those that nobody has.
const ROOTS: [&str; 16] = [
    "",
    "assets",
    "attempts",
    "badges",
    "cctray.xml",
    "cluster",
    "deliveries",
    "dispatch",
    "jobs",
    "nodes",
    "queue",
    "repos",
    "runs",
    "sign-in",
    "sign-out",
    "spare-link",
];

pub(crate) fn serves(request: &Request) -> bool {
    request.segments.first().is_some_and(|root| ROOTS.contains(&root.as_str()))
}

pub(crate) async fn answer(api: Arc<Api>, mut request: Request) -> Response {
    let segments = request.segments.clone();
    let path: Vec<_> = segments.iter().map(String::as_str).collect();
    // hyper leaves out the body of an answer to HEAD.
    let method = if request.method == Method::HEAD { Method::GET } else { request.method.clone() };
    let answer = match (&method, &path[..]) {
        (&Method::GET, ["assets", name]) => reply::asset(&request, name),
        (&Method::GET, ["sign-in"]) => sign_in::page(&api, &request).await,
        (&Method::POST, ["sign-in"]) => sign_in::with_token(&api, &mut request).await,
        (_, ["sign-in", code]) if request.method == Method::GET => {
            sign_in::with_link(&api, &request, code).await
        }
        (&Method::GET, ["badges", file @ ..]) => feeds::badge(&api, &request, &file.join("/")).await,
        (&Method::GET, ["cctray.xml"]) => feeds::cctray(&api, &request).await,
        _ => match sign_in::session(&api, &request).await {
            Err(problem) => Err(problem),
            Ok(None) => Ok(sign_in::required(&request)),
            Ok(Some(session)) => {
                let mut visit = Visit::new(api, request, session).await;
                let answer = match method {
                    _ if path != ["cluster"]
                        && let Err(problem) = visit.api.trusts_its_tokens() =>
                    {
                        Err(problem)
                    }
                    Method::GET => show(&visit, &path).boxed().await,
                    Method::POST => change(&mut visit, &path).boxed().await,
                    _ => Err(no_page()),
                };
                Ok(answer.unwrap_or_else(|problem| reply::error(&problem, Some(&visit.viewer()))))
            }
        },
    };
    let response = answer.unwrap_or_else(|problem| reply::error(&problem, None));
    if method == Method::GET && response.status() == StatusCode::SERVICE_UNAVAILABLE {
        return reply::with(response, header::REFRESH, "3");
    }
    response
}

async fn show(visit: &Visit, path: &[&str]) -> Answer {
    let page = match *path {
        [""] => overview::page(visit).await?,
        ["runs"] => runs::page(visit).await?,
        ["runs", id] => {
            run::page(visit, crate::api::runs::id_of(&visit.api, parse("run", id)?).await?).await?
        }
        ["jobs", id] => log::page(visit, parse("job", id)?).await?,
        ["attempts", ..] => return visit.download().await,
        ["repos"] => repos::list(visit).await?,
        ["repos", ref name @ ..] => repos::page(visit, &parse("repository", &name.join("/"))?).await?,
        ["dispatch", ref name @ ..] => dispatch::form(visit, &parse("repository", &name.join("/"))?)?,
        ["deliveries", id] => return dispatch::delivery(visit, parse("delivery", id)?).await,
        ["queue"] => queue::page(visit).await?,
        ["nodes"] => nodes::list(visit),
        ["nodes", name] => nodes::page(visit, name).await?,
        ["cluster"] => cluster::page(visit).await?,
        _ => Action::at(path)?.confirmation(visit)?,
    };
    Ok(visit.show(&page))
}

async fn change(visit: &mut Visit, path: &[&str]) -> Answer {
    let form = visit.form().await?;
    match *path {
        ["sign-out"] => sign_in::sign_out(visit).await,
        ["spare-link"] => sign_in::spare_link(visit).await,
        ["dispatch", ref name @ ..] => {
            dispatch::send(visit, &parse("repository", &name.join("/"))?, &form).await
        }
        _ => Action::at(path)?.perform(visit, &form).await,
    }
}

fn no_page() -> Problem {
    Problem::new(Code::NoRoute, "this page does not exist")
}
