//! The paths of the pages, and their handlers.

use std::sync::Arc;

use api::request::Request;
use api::{Answer, Api};
use futures::future::BoxFuture;
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::reply::{self, no_page};
use crate::visit::{Form, Visit, parse};
use crate::{
    actions, cluster, dispatch, feeds, log, nodes, overview, queue, repos, run, runs, settings, sign_in,
};
use Handler::{Get, Post, Public};

/// A page's handler function. Its last parameter is the part of the path that the route's wildcard matched.
enum Handler {
    /// Needs no session.
    Public(Method, for<'a> fn(&'a Api, &'a mut Request, &'a str) -> BoxFuture<'a, Answer>),
    Get(for<'a> fn(&'a Visit, &'a str) -> BoxFuture<'a, Answer>),
    Post(for<'a> fn(&'a Visit, &'a Form, &'a str) -> BoxFuture<'a, Answer>),
}

/// Builds a GET handler from an expression that returns a `Page`.
macro_rules! page {
    (|$visit:ident, $rest:pat_param| $page:expr) => {
        Get(|$visit, $rest| Box::pin(async move { Ok($visit.show(&$page)) }))
    };
}

/// The pages that show repositories and their runs only through `Queries` or the API. `*` matches one segment,
/// and `**` any number of them. The first match wins.
const ROUTES: &[(&str, Handler)] = &[
    ("assets/*", Public(Method::GET, |_, request, name| Box::pin(async { reply::asset(request, name) }))),
    ("sign-in", Public(Method::GET, |api, request, _| Box::pin(sign_in::page(api, request)))),
    ("sign-in", Public(Method::POST, |api, request, _| Box::pin(sign_in::with_token(api, request)))),
    ("sign-in/*", Public(Method::GET, |api, request, code| Box::pin(sign_in::with_link(api, request, code)))),
    ("badges/**", Public(Method::GET, |api, request, file| Box::pin(feeds::badge(api, request, file)))),
    ("cctray.xml", Public(Method::GET, |api, request, _| Box::pin(feeds::cctray(api, request)))),
    ("sign-out", Post(|visit, _, _| Box::pin(sign_in::sign_out(visit)))),
    ("spare-link", Post(|visit, _, _| Box::pin(sign_in::failover_link(visit)))),
    ("", page!(|visit, _| overview::page(visit).await?)),
    ("runs", page!(|visit, _| runs::page(visit).await?)),
    ("runs/*", page!(|visit, key| run::page(visit, parse("run", key)?).await?)),
    ("runs/**", page!(|visit, _| actions::confirmation(visit)?)),
    ("runs/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
    ("jobs/*", page!(|visit, id| log::page(visit, parse("job", id)?).await?)),
    ("jobs/**", page!(|visit, _| actions::confirmation(visit)?)),
    ("jobs/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
    ("attempts/**", Get(|visit, _| Box::pin(visit.download()))),
    ("repos", page!(|visit, _| repos::list(visit).await?)),
    ("repos/**", page!(|visit, name| repos::page(visit, &parse("repository", name)?).await?)),
    ("settings/**", Get(|visit, repo| Box::pin(settings::show(visit, repo)))),
    ("settings/**", Post(|visit, form, repo| Box::pin(settings::submit(visit, repo, form)))),
    ("dispatch/**", page!(|visit, name| dispatch::form(visit, &parse("repository", name)?)?)),
    ("dispatch/**", Post(|visit, form, name| Box::pin(dispatch::send(visit, name, form)))),
    ("deliveries/*", Get(|visit, id| Box::pin(dispatch::delivery(visit, id)))),
    ("queue", page!(|visit, _| queue::page(visit).await?)),
    ("nodes", page!(|visit, _| nodes::list(visit))),
    ("nodes/*", page!(|visit, name| nodes::page(visit, name).await?)),
];

/// The pages about the cluster itself, which refuse a token that is limited to some repositories.
const CLUSTER_ROUTES: &[(&str, Handler)] = &[
    ("nodes/**", page!(|visit, _| actions::confirmation(visit)?)),
    ("nodes/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
    ("cluster", page!(|visit, _| cluster::page(visit).await?)),
];

/// Returns whether the request's first path segment belongs to the web pages. The API handles all other
/// requests.
pub fn serves(request: &Request) -> bool {
    let root = request.segments.first().map(String::as_str);
    ROUTES.iter().chain(CLUSTER_ROUTES).any(|(pattern, _)| pattern.split('/').next() == root)
}

struct Route {
    handler: &'static Handler,
    /// The part of the path that the wildcard matched.
    rest: String,
    accepts_limited_tokens: bool,
}

fn find_route(method: &Method, segments: &[String]) -> Option<Route> {
    let (root, rest) = segments.split_first()?;
    let is_match = |(pattern, handler): &&(&str, Handler)| {
        let (first, wildcard) = pattern.split_once('/').unwrap_or((pattern, ""));
        let takes_method = match handler {
            Public(own, _) => own == method,
            Get(_) => method == Method::GET,
            Post(_) => method == Method::POST,
        };
        takes_method && first == root && matches!((wildcard, rest.len()), ("", 0) | ("*", 1) | ("**", _))
    };
    let open = ROUTES.iter().find(is_match);
    let (_, handler) = open.or_else(|| CLUSTER_ROUTES.iter().find(is_match))?;
    Some(Route { handler, rest: rest.join("/"), accepts_limited_tokens: open.is_some() })
}

pub async fn answer(api: Arc<Api>, mut request: Request) -> Response {
    // Handle HEAD like GET. hyper omits the response body.
    let method = if request.method == Method::HEAD { Method::GET } else { request.method.clone() };
    let answer = match find_route(&method, &request.segments) {
        Some(Route { handler: Public(_, handler), rest, .. }) => handler(&api, &mut request, &rest).await,
        route => match sign_in::session(&api, &request).await {
            Err(problem) => Err(problem),
            Ok(None) => Ok(sign_in::redirect_to_sign_in(&request)),
            Ok(Some(session)) => {
                let mut visit = Visit::new(api, request, session).await;
                let answer = answer_signed_in(&mut visit, route).await;
                Ok(answer.unwrap_or_else(|problem| reply::error(&problem, Some(&visit.viewer()))))
            }
        },
    };
    let response = answer.unwrap_or_else(|problem| reply::error(&problem, None));
    if method == Method::GET && response.status() == StatusCode::SERVICE_UNAVAILABLE {
        return reply::with_header(response, header::REFRESH, "3");
    }
    response
}

async fn answer_signed_in(visit: &mut Visit, route: Option<Route>) -> Answer {
    if route.as_ref().is_some_and(|route| !route.accepts_limited_tokens) {
        visit.signed_in.caller.require_whole_cluster()?;
    }
    if visit.request.segments != ["cluster"] {
        visit.api.check_tokens_are_current()?;
    }
    let form = if visit.request.method == Method::POST { Some(visit.form().await?) } else { None };
    match (route, form) {
        (Some(Route { handler: Get(handler), rest, .. }), _) => handler(visit, &rest).await,
        (Some(Route { handler: Post(handler), rest, .. }), Some(form)) => handler(visit, &form, &rest).await,
        _ => Err(no_page()),
    }
}
