//! The status of a branch, for programs that cannot sign in: badges, and `cctray.xml` for build monitors.

use api::auth::Caller;
use api::query::WorkflowStatus;
use api::request::Request;
use api::{Answer, Api, Code, Problem};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster_state::options::PUBLIC_BADGES;
use common::text::rfc3339;
use domain::{RefResult, RefVerdict, RepoName, RunId, Timestamp};
use maud::{Markup, PreEscaped, html};
use warp::http::{StatusCode, header};

use crate::html::Status;
use crate::html::badge::{self, xml_text};
use crate::reply::{self, no_page};
use crate::sign_in;
use crate::visit::{form_value, parse};

/// Accepts a session, a bearer token, or a token as the password of Basic authentication.
async fn authenticate(api: &Api, request: &Request) -> Result<Option<Caller>, Problem> {
    api.check_tokens_are_current()?;
    if let Ok(Some(session)) = sign_in::session(api, request).await {
        return Ok(Some(session.caller));
    }
    let basic = request.header("authorization").and_then(|value| value.strip_prefix("Basic "));
    let basic = basic.and_then(|text| String::from_utf8(STANDARD.decode(text).ok()?).ok());
    Ok(match basic.as_ref().and_then(|text| text.split_once(':')) {
        Some((_, password)) => api.authenticate_secret(password, request.address, "feed").await.ok(),
        None => api.authenticate(request, "feed").await.ok(),
    })
}

pub(super) async fn badge(api: &Api, request: &Request, file: &str) -> Answer {
    let name: RepoName = parse("repository", file.strip_suffix(".svg").ok_or_else(no_page)?)?;
    let mut queries = api.queries(None);
    if !queries.find_repo(&name).is_some_and(|(_, repo)| PUBLIC_BADGES.get(repo)) {
        queries = api.queries(Some(&authenticate(api, request).await?.unwrap_or_else(Caller::anonymous)));
    }
    // Use one error for both cases, so that anonymous users cannot tell which repositories exist.
    let missing =
        || Problem::new(Code::NotFound, format!("{name} does not exist, or its badges are private"));
    let (repo, _) = queries.find_repo(&name).ok_or_else(missing)?;
    let workflow = form_value(&request.query, "workflow");
    let verdicts =
        queries.runs(api).badge_verdicts(repo, form_value(&request.query, "branch"), workflow).await?;
    let worst = verdicts.iter().max_by_key(|one| (one.is_red(), one.result != RefResult::Passed));
    let label = worst.filter(|_| !workflow.is_empty()).map_or("build", |one| &one.workflow);
    Ok(reply::text("image/svg+xml", badge::draw(label, worst.map(badge_status))))
}

fn badge_status(verdict: &RefVerdict) -> Status {
    match verdict.result {
        RefResult::Passed => Status::Succeeded,
        RefResult::PassedInPart => Status::Partial,
        RefResult::Failed | RefResult::Invalid => Status::Failed,
    }
}

pub(super) async fn cctray(api: &Api, request: &Request) -> Answer {
    let Some(caller) = authenticate(api, request).await? else {
        let refusal = reply::text("text/plain", "send an API token as the password\n".to_owned());
        let refusal = reply::with_header(refusal, header::WWW_AUTHENTICATE, "Basic realm=\"troupe\"");
        return Ok(reply::with_status(refusal, StatusCode::UNAUTHORIZED));
    };
    let queries = api.queries(Some(&caller));
    let all = queries.runs(api).workflow_statuses(None, form_value(&request.query, "branch")).await?;
    let public_url = Some(api.public_url()).filter(|url| !url.is_empty());
    let base = public_url.unwrap_or_else(|| api.http.own_url(request.header("host").unwrap_or_default()));
    let projects =
        all.iter().filter_map(|((repo, _), status)| project(&queries.repo(*repo)?.name, &base, status));
    let document = html! {
        (PreEscaped(r#"<?xml version="1.0" encoding="UTF-8"?>"#))
        Projects { @for one in projects { (one) } }
    };
    Ok(reply::text("application/xml", document.into_string()))
}

fn project(repo: &RepoName, base: &str, workflow: &WorkflowStatus) -> Option<Markup> {
    let render = |status: &str, name: &str, id: RunId, number: u64, at: Timestamp| {
        html! {
            Project name={ (repo) " :: " (xml_text(name)) }
                activity=(if workflow.is_building { "Building" } else { "Sleeping" })
                lastBuildStatus=(status) lastBuildLabel=(number)
                lastBuildTime=(rfc3339(at.0)) webUrl={ (base) "/runs/" (id) } {}
        }
    };
    if let Some(verdict) = &workflow.verdict {
        let status = if verdict.is_red() { "Failure" } else { "Success" };
        return Some(render(status, &verdict.workflow, verdict.run, verdict.number, verdict.at));
    }
    let (id, run) = workflow.newest_run.as_ref()?;
    Some(render("Unknown", &run.name, *id, run.number, run.finished_at.max(run.created_at)))
}
