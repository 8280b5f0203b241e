//! The status of a branch, for programs that cannot sign in: badges, and `cctray.xml` for build monitors.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::auth::Caller;
use api::query::{Queries, RunList};
use api::request::Request;
use api::{Answer, Api, Code, Problem};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common::text::rfc3339;
use domain::{Outcome, RepoId, RepoName, Run, RunId};
use maud::{Markup, PreEscaped, html};
use warp::http::{StatusCode, header};

use crate::fragments::{repo_name, run_status};
use crate::html::Status;
use crate::html::badge::{self, xml_text};
use crate::reply::{self, no_page};
use crate::sign_in;
use crate::visit::{form_value, parse};

/// The status of one workflow on one branch.
struct WorkflowStatus {
    newest: (RunId, Run),
    /// The newest run that succeeded or failed.
    last_result: Option<(RunId, Run)>,
    is_building: bool,
}

/// Returns the status of each workflow on `branch`, keyed by repository and workflow path. An empty `branch`
/// means the default branch. Cost: O(runs).
fn workflow_statuses(runs: &RunList, branch: &str) -> BTreeMap<(RepoId, Arc<str>), WorkflowStatus> {
    let queries = &runs.queries;
    let mut all = BTreeMap::new();
    for (id, run) in runs.iter() {
        let Some(repo) = run.repo else { continue };
        let counts = match branch {
            "" => is_default_branch_workflow(queries, repo, run),
            branch => {
                run.event.git_ref == branch || run.event.git_ref.strip_prefix("refs/heads/") == Some(branch)
            }
        };
        if !counts || !run.event.counts_for_ref() || queries.repo(repo).is_none() {
            continue;
        }
        let new = || WorkflowStatus { newest: (id, run.clone()), last_result: None, is_building: false };
        let workflow = all.entry((repo, Arc::clone(&run.path))).or_insert_with(new);
        match run.outcome {
            None => workflow.is_building = true,
            Some(Outcome::Cancelled | Outcome::Skipped) => {}
            // Prefer the run with the latest delivery: a rerun of an old commit must not change the status.
            Some(_)
                if workflow.last_result.as_ref().is_some_and(|(_, known)| known.delivery >= run.delivery) => {
            }
            Some(_) => workflow.last_result = Some((id, run.clone())),
        }
    }
    all
}

/// Returns whether a run is for the default branch, and its workflow file still exists there.
fn is_default_branch_workflow(queries: &Queries, repo: RepoId, run: &Run) -> bool {
    queries.triggers(repo).is_some_and(|triggers| {
        // An empty list means "unknown", because release 0.1 did not record workflows.
        let exists =
            triggers.workflows.is_empty() || triggers.workflows.iter().any(|one| *one.path == *run.path);
        exists && triggers.git_ref == run.event.git_ref
    })
}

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
    if !queries.find_repo(&name).is_some_and(|(_, repo)| *repo.public_badges) {
        queries = api.queries(Some(&authenticate(api, request).await?.unwrap_or_else(Caller::anonymous)));
    }
    // Use one error for both cases, so that anonymous users cannot tell which repositories exist.
    let missing =
        || Problem::new(Code::NotFound, format!("{name} does not exist, or its badges are private"));
    let (repo, _) = queries.find_repo(&name).ok_or_else(missing)?;
    let (workflow, branch) =
        (form_value(&request.query, "workflow"), form_value(&request.query, "branch").to_owned());
    let runs = queries.runs(api).branch_results(Some(repo), &branch).await?;
    let queries = runs.queries.clone();
    let all = queries.scan(move |_| workflow_statuses(&runs, &branch)).await?;
    let runs = all.values().filter_map(|one| one.last_result.as_ref());
    let runs = runs.filter(|(_, run)| workflow.is_empty() || run.is_of_workflow(workflow));
    let runs = runs.map(|(id, run)| (run, run_status(&queries, *id, run)));
    let worst = runs.max_by_key(|(_, status)| (status.is_failure(), *status != Status::Succeeded));
    let label = worst.filter(|_| !workflow.is_empty()).map_or("build", |(run, _)| &run.name);
    Ok(reply::text("image/svg+xml", badge::draw(label, worst.map(|(_, status)| status))))
}

pub(super) async fn cctray(api: &Api, request: &Request) -> Answer {
    let Some(caller) = authenticate(api, request).await? else {
        let refusal = reply::text("text/plain", "send an API token as the password\n".to_owned());
        let refusal = reply::with_header(refusal, header::WWW_AUTHENTICATE, "Basic realm=\"troupe\"");
        return Ok(reply::with_status(refusal, StatusCode::UNAUTHORIZED));
    };
    let (queries, branch) = (api.queries(Some(&caller)), form_value(&request.query, "branch").to_owned());
    let runs = queries.runs(api).branch_results(None, &branch).await?;
    let queries = runs.queries.clone();
    let all = queries.scan(move |_| workflow_statuses(&runs, &branch)).await?;
    let base = api.http.base_url(request.header("host").unwrap_or_default());
    let document = html! {
        (PreEscaped(r#"<?xml version="1.0" encoding="UTF-8"?>"#))
        Projects { @for workflow in all.values() { (project(&queries, &base, workflow)) } }
    };
    Ok(reply::text("application/xml", document.into_string()))
}

fn project(queries: &Queries, base: &str, workflow: &WorkflowStatus) -> Markup {
    let (id, run) = workflow.last_result.as_ref().unwrap_or(&workflow.newest);
    let status = match run.outcome {
        Some(Outcome::Succeeded) => "Success",
        Some(outcome) if outcome.is_failure() => "Failure",
        _ => "Unknown",
    };
    html! {
        Project name={ (repo_name(queries, run).unwrap_or_default()) " :: " (xml_text(&run.name)) }
            activity=(if workflow.is_building { "Building" } else { "Sleeping" })
            lastBuildStatus=(status) lastBuildLabel=(run.number)
            lastBuildTime=(rfc3339(run.finished_at.max(run.created_at).0)) webUrl={ (base) "/runs/" (id) } {}
    }
}
