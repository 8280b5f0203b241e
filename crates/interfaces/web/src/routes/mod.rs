//! The paths of the pages, and their handlers.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use api::request::Request;
use api::{Answer, Api, Code};
use domain::{Right, Subject};
use futures::future::BoxFuture;
use warp::http::{Method, StatusCode, header};
use warp::reply::Response;

use crate::account::{self, mail, terminal, tokens};
use crate::deployments::review::{self, Decision};
use crate::forms::Fields;
use crate::html::Viewer;
use crate::reply::{self, no_page};
use crate::visit::{Form, Visit, parse};
use crate::{
    actions, compare, deletion, deployments, dispatch, enable, feeds, find, home, login, manual, migrate,
    nodes, queue, repos, settings, sign_in, usage,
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

// These follow the macro, which they use.
mod admin;
mod results;
mod search;

/// Who may open a route's page.
#[derive(Clone, Copy)]
enum Access {
    /// Anyone who can see the repository, which may be public.
    Repo,
    /// Anyone who is signed in. The page shows repositories and their runs only through `Queries`, `Runs` or the API.
    Session,
    Right(Right, Subject),
}

/// In a route's pattern, `*` matches one segment, and `**` one or more. The first match wins.
const ROUTES: [&[RouteGroup]; 4] = [
    results::ROUTES,
    search::ROUTES,
    &[(Access::Repo, REPO_ROUTES), (Access::Session, SESSION_ROUTES)],
    admin::ROUTES,
];

type RouteGroup = (Access, &'static [(&'static str, Handler)]);

const REPO_ROUTES: &[(&str, Handler)] = &[
    ("repos/**", page!(|visit, name| repos::default_branch::page(visit, name).await?)),
    ("branches/**", page!(|visit, name| repos::refs::branches(visit, name).await?)),
    ("pulls/**", page!(|visit, name| repos::refs::pull_requests(visit, name).await?)),
    ("tests/**", page!(|visit, name| repos::tests(visit, name).await?)),
    ("commit/**", page!(|visit, path| repos::commit::page(visit, path).await?)),
    ("pull/**", page!(|visit, path| repos::commit::pull_request(visit, path).await?)),
];

const SESSION_ROUTES: &[(&str, Handler)] = &[
    ("assets/*", Public(Method::GET, |_, request, name| Box::pin(async { reply::asset(request, name) }))),
    ("sign-in", Public(Method::GET, |api, request, _| Box::pin(sign_in::page(api, request)))),
    ("sign-in", Public(Method::POST, |api, request, _| Box::pin(sign_in::with_token(api, request)))),
    ("sign-in/*", Public(Method::GET, |api, request, code| Box::pin(sign_in::with_link(api, request, code)))),
    ("login/*", Public(Method::GET, |api, request, name| Box::pin(login::begin(api, request, name)))),
    (
        "login/*/callback",
        Public(Method::GET, |api, request, name| Box::pin(login::finish(api, request, name))),
    ),
    ("badges/**", Public(Method::GET, |api, request, file| Box::pin(feeds::badge(api, request, file)))),
    ("cctray.xml", Public(Method::GET, |api, request, _| Box::pin(feeds::cctray(api, request)))),
    ("sign-out", Post(|visit, _, _| Box::pin(sign_in::sign_out(visit)))),
    ("spare-link", Post(|visit, _, _| Box::pin(sign_in::failover_link(visit)))),
    ("", page!(|visit, _| home::page(visit).await?)),
    ("runs/*/delete", page!(|visit, id| deletion::dialog(visit, parse("run", id)?).await?)),
    ("runs/*/delete", Post(|visit, form, id| Box::pin(deletion::submit(visit, id, form)))),
    ("runs/**", page!(|visit, _| actions::confirmation(visit).await?)),
    ("runs/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
    ("jobs/*/approve", page!(|visit, id| review::page(visit, id, Decision::Approve).await?)),
    ("jobs/*/approve", Post(|visit, form, id| Box::pin(review::submit(visit, id, Decision::Approve, form)))),
    ("jobs/*/rerun", page!(|visit, id| review::page(visit, id, Decision::DeployAgain).await?)),
    (
        "jobs/*/rerun",
        Post(|visit, form, id| Box::pin(review::submit(visit, id, Decision::DeployAgain, form))),
    ),
    ("jobs/*/rollback", page!(|visit, id| review::page(visit, id, Decision::RollBack).await?)),
    (
        "jobs/*/rollback",
        Post(|visit, form, id| Box::pin(review::submit(visit, id, Decision::RollBack, form))),
    ),
    ("jobs/**", page!(|visit, _| actions::confirmation(visit).await?)),
    ("jobs/**", Post(|visit, form, _| Box::pin(actions::perform(visit, form)))),
    ("compare/*", page!(|visit, key| compare::page(visit, parse("run", key)?).await?)),
    ("find", page!(|visit, _| find::page(visit).await?)),
    ("repos", page!(|visit, _| repos::list::page(visit).await?)),
    ("enable", page!(|visit, _| enable::page(visit, None).await)),
    ("enable", Post(|visit, form, _| Box::pin(enable::submit(visit, form)))),
    ("migrate", page!(|visit, _| migrate::page(visit).await?)),
    ("migrate", Post(|visit, form, _| Box::pin(migrate::submit(visit, form)))),
    ("settings/**", page!(|visit, owner| settings::page(visit, owner).await?)),
    ("settings/**", Post(|visit, form, owner| Box::pin(settings::submit(visit, owner, form)))),
    (
        "dispatch/**",
        page!(|visit, name| dispatch::form(
            visit,
            &parse("repository", name)?,
            crate::forms::Fields::STORED
        )?),
    ),
    ("dispatch/**", Post(|visit, form, name| Box::pin(dispatch::send(visit, name, form)))),
    ("deliveries/*", Get(|visit, id| Box::pin(dispatch::delivery(visit, id)))),
    ("deployments/**", page!(|visit, name| deployments::page(visit, name).await?)),
    ("manual", Get(|visit, _| Box::pin(async { manual::answer(visit, "") }))),
    ("manual/**", Get(|visit, path| Box::pin(async { manual::answer(visit, path) }))),
    ("usage", page!(|visit, _| usage::page(visit).await?)),
    ("usage.csv", Get(|visit, _| Box::pin(visit.download()))),
    ("queue", page!(|visit, _| queue::page(visit).await?)),
    ("nodes", page!(|visit, _| nodes::list(visit).await?)),
    ("nodes/*", page!(|visit, name| nodes::page(visit, name).await?)),
    ("account", page!(|visit, _| account::page(visit).await?)),
    ("account/mail", page!(|visit, _| mail::dialog(visit, Fields::STORED).await?)),
    ("account/mail", Post(|visit, form, _| Box::pin(mail::save(visit, form)))),
    ("account/login", page!(|visit, _| terminal::dialog(visit, Fields::STORED)?)),
    ("account/login", Post(|visit, form, _| Box::pin(terminal::confirm(visit, form)))),
    ("account/tokens/new", page!(|visit, _| tokens::dialog(visit, Fields::STORED))),
    ("account/tokens/new", Post(|visit, form, _| Box::pin(tokens::create(visit, form)))),
    ("account/tokens/*/revoke", page!(|visit, id| tokens::revoke_dialog(visit, id).await?)),
    ("account/tokens/*/revoke", Post(|visit, form, id| Box::pin(tokens::revoke(visit, id, form)))),
];

fn all_routes() -> impl Iterator<Item = (Access, &'static str, &'static Handler)> {
    ROUTES
        .into_iter()
        .flatten()
        .copied()
        .flat_map(|(access, routes)| routes.iter().map(move |(pattern, handler)| (access, *pattern, handler)))
}

/// Returns whether the request's first path segment belongs to the web pages. The API handles all other
/// requests.
pub fn serves(request: &Request) -> bool {
    static ROOTS: LazyLock<BTreeSet<&str>> =
        LazyLock::new(|| all_routes().filter_map(|(_, pattern, _)| pattern.split('/').next()).collect());
    request.segments.first().is_some_and(|root| ROOTS.contains(root.as_str()))
}

/// Returns the page for a path that neither the pages nor the API have.
#[must_use]
pub fn not_found() -> Response {
    reply::error(&no_page(), &Viewer::Unknown)
}

struct Route {
    handler: &'static Handler,
    /// The part of the path that the wildcard matched.
    rest: String,
    access: Access,
}

/// Returns what the pattern's wildcard matched, or None if the path does not match.
fn match_path(pattern: &str, segments: &[String]) -> Option<String> {
    let mut segments = segments.iter();
    let mut matched = "";
    for part in pattern.split('/') {
        match part {
            "**" => return (segments.len() > 0).then(|| segments.as_slice().join("/")),
            "*" => matched = segments.next()?,
            _ if segments.next()? == part => {}
            _ => return None,
        }
    }
    segments.next().is_none().then(|| matched.to_owned())
}

fn find_route(method: &Method, segments: &[String]) -> Option<Route> {
    let takes_method = |handler: &Handler| match handler {
        Public(own, _) => own == method,
        Get(_) => method == Method::GET,
        Post(_) => method == Method::POST,
    };
    all_routes().filter(|(_, _, handler)| takes_method(handler)).find_map(|(access, pattern, handler)| {
        Some(Route { handler, rest: match_path(pattern, segments)?, access })
    })
}

pub async fn answer(api: Arc<Api>, mut request: Request) -> Response {
    // Handle HEAD like GET. hyper omits the response body.
    let method = if request.method == Method::HEAD { Method::GET } else { request.method.clone() };
    let answer = match find_route(&method, &request.segments) {
        Some(Route { handler: Public(_, handler), rest, .. }) => handler(&api, &mut request, &rest).await,
        route => match sign_in::session(&api, &request).await {
            Err(problem) => Err(problem),
            Ok(None) => Ok(answer_anonymous(api, request, route).await),
            Ok(Some(session)) => {
                let mut visit = Visit::new(api, request, Some(session)).await;
                let answer = answer_visit(&mut visit, route).await;
                Ok(answer.unwrap_or_else(|problem| reply::error(&problem, &visit.viewer())))
            }
        },
    };
    let response = answer.unwrap_or_else(|problem| reply::error(&problem, &Viewer::Unknown));
    if method == Method::GET && response.status() == StatusCode::SERVICE_UNAVAILABLE {
        return reply::with_header(response, header::REFRESH, "3");
    }
    response
}

/// Shows a public repository's page. Sends all other requests to the sign-in page, so that a hidden repository looks
/// like a missing one.
async fn answer_anonymous(api: Arc<Api>, request: Request, route: Option<Route>) -> Response {
    let is_about_repo = matches!(route, Some(Route { access: Access::Repo, .. }));
    if !is_about_repo || !api.queries(None).has_public_repos() {
        return sign_in::redirect_to_sign_in(&request);
    }
    let mut visit = Visit::new(api, request, None).await;
    answer_visit(&mut visit, route).await.unwrap_or_else(|problem| match problem.code {
        Code::Invalid | Code::Unauthorized | Code::Forbidden | Code::NotFound | Code::NoRoute => {
            sign_in::redirect_to_sign_in(&visit.request)
        }
        _ => reply::error(&problem, &visit.viewer()),
    })
}

async fn answer_visit(visit: &mut Visit, route: Option<Route>) -> Answer {
    if let Some(Route { access: Access::Right(right, subject), .. }) = route {
        visit.require(right, subject)?;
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
