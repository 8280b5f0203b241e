//! How a branch stands, for programs that cannot sign in: badges, and `cctray.xml` for build monitors.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use domain::{ClusterState, Outcome, RepoId, RepoName, Right, Run, RunId};
use maud::{Markup, PreEscaped, html};
use pages::badge::{self, xml_text};
use pages::text::rfc3339;
use warp::http::{StatusCode, header};

use super::parts::{repo_name, status_of};
use super::visit::{parse, value_of};
use super::{no_page, reply, sign_in};
use crate::api::request::Request;
use crate::api::{Answer, Api, Code, Problem, auth, now, scan};

/// How one workflow stands on one branch.
struct Standing {
    newest: (RunId, Run),
    /// The newest run that succeeded or failed.
    decided: Option<(RunId, Run)>,
    is_building: bool,
}

/// By repository and path, for `branch` or else the default branch. Cost: O(runs).
fn standings(
    state: &ClusterState,
    only: Option<RepoId>,
    branch: &str,
) -> BTreeMap<(RepoId, Arc<str>), Standing> {
    let mut all = BTreeMap::new();
    for (id, run) in state.runs.iter().rev() {
        let Some(repo) = run.repo.filter(|repo| only.is_none_or(|only| only == *repo)) else { continue };
        let counts = match branch {
            "" => is_current(state, repo, run),
            branch => {
                run.event.git_ref == branch || run.event.git_ref.strip_prefix("refs/heads/") == Some(branch)
            }
        };
        if !counts || !run.event.counts_for_ref() || !state.repos.contains(&repo) {
            continue;
        }
        let new = || Standing { newest: (*id, run.clone()), decided: None, is_building: false };
        let standing = all.entry((repo, Arc::clone(&run.path))).or_insert_with(new);
        match run.outcome {
            None => standing.is_building = true,
            Some(Outcome::Cancelled | Outcome::Skipped) => {}
            // The rerun of an old commit says nothing about the branch.
            Some(_) if standing.decided.as_ref().is_some_and(|(_, known)| known.delivery >= run.delivery) => {
            }
            Some(_) => standing.decided = Some((*id, run.clone())),
        }
    }
    all
}

/// Whether a run is of the default branch, and of a workflow that was not deleted since.
fn is_current(state: &ClusterState, repo: RepoId, run: &Run) -> bool {
    state.triggers.get(&repo).is_some_and(|triggers| {
        // The first release did not list workflows.
        let exists =
            triggers.workflows.is_empty() || triggers.workflows.iter().any(|one| *one.path == *run.path);
        exists && triggers.git_ref == run.event.git_ref
    })
}

/// Accepts a session, a bearer token, or a token as the password of Basic authentication.
async fn may_read(api: &Api, request: &Request) -> Result<bool, Problem> {
    api.trusts_its_tokens()?;
    if sign_in::session(api, request).await.is_ok_and(|session| session.is_some()) {
        return Ok(true);
    }
    let basic = request.header("authorization").and_then(|value| value.strip_prefix("Basic "));
    let basic = basic.and_then(|text| String::from_utf8(STANDARD.decode(text).ok()?).ok());
    let state = api.store.state();
    Ok(match basic.as_ref().and_then(|text| text.split_once(':')) {
        Some((_, password)) => auth::check_secret(&state, password, Right::Read, "feed", now()).is_ok(),
        None => auth::check(&state, request, Right::Read, "feed", now()).is_ok(),
    })
}

pub(super) async fn badge(api: &Api, request: &Request, file: &str) -> Answer {
    let name: RepoName = parse("repository", file.strip_suffix(".svg").ok_or_else(no_page)?)?;
    let state = api.store.state();
    let repo = state.find_repo(&name);
    let is_allowed = repo.is_some_and(|(_, repo)| *repo.public_badges) || may_read(api, request).await?;
    // Strangers do not learn which repositories exist.
    let missing =
        || Problem::new(Code::NotFound, format!("{name} does not exist, or its badges are private"));
    let (repo, _) = repo.filter(|_| is_allowed).ok_or_else(missing)?;
    let (workflow, branch) =
        (value_of(&request.query, "workflow"), value_of(&request.query, "branch").to_owned());
    let all = scan(&state, move |state| standings(state, Some(repo), &branch)).await?;
    let is_wanted = |run: &&Run| {
        ["", &run.name, &run.path, run.path.rsplit('/').next().unwrap_or_default()].contains(&workflow)
    };
    let runs = all.values().filter_map(|one| Some(&one.decided.as_ref()?.1)).filter(is_wanted);
    let worst = runs.max_by_key(|run| run.outcome != Some(Outcome::Succeeded));
    let label = worst.filter(|_| !workflow.is_empty()).map_or("build", |run| &run.name);
    Ok(reply::text("image/svg+xml", badge::draw(label, worst.and_then(|run| run.outcome).map(status_of))))
}

pub(super) async fn cctray(api: &Api, request: &Request) -> Answer {
    if !may_read(api, request).await? {
        let refusal = reply::text("text/plain", "send an API token as the password\n".to_owned());
        let refusal = reply::with(refusal, header::WWW_AUTHENTICATE, "Basic realm=\"troupe\"");
        return Ok(reply::with_status(refusal, StatusCode::UNAUTHORIZED));
    }
    let (state, branch) = (api.store.state(), value_of(&request.query, "branch").to_owned());
    let all = scan(&state, move |state| standings(state, None, &branch)).await?;
    let base = api.http.base_url(request.header("host").unwrap_or_default());
    let document = html! {
        (PreEscaped(r#"<?xml version="1.0" encoding="UTF-8"?>"#))
        Projects { @for standing in all.values() { (project(&state, &base, standing)) } }
    };
    Ok(reply::text("application/xml", document.into_string()))
}

fn project(state: &ClusterState, base: &str, standing: &Standing) -> Markup {
    let (id, run) = standing.decided.as_ref().unwrap_or(&standing.newest);
    let status = match run.outcome {
        Some(Outcome::Succeeded) => "Success",
        Some(outcome) if outcome.is_failure() => "Failure",
        _ => "Unknown",
    };
    html! {
        Project name={ (repo_name(state, run).unwrap_or_default()) " :: " (xml_text(&run.name)) }
            activity=(if standing.is_building { "Building" } else { "Sleeping" })
            lastBuildStatus=(status) lastBuildLabel=(run.number)
            lastBuildTime=(rfc3339(run.finished_at.max(run.created_at).0)) webUrl={ (base) "/runs/" (id) } {}
    }
}
