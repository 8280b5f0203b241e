//! The pages on which a maintainer deletes a run, logs or an artifact.

use std::collections::BTreeSet;

use api::operations::deletion::{DeleteArtifact, DeleteLogs, DeleteRun};
use api::query::RunQueries;
use api::{Answer, Problem};
use domain::{Job, JobId, Outcome, Right, RunId};
use maud::{Markup, html};

use crate::forms::{Fields, FormPage, Submit};
use crate::fragments::{job_name, repo_name, run_label, run_link};
use crate::html::{Page, Section};
use crate::reply;
use crate::visit::{Form, Visit, parse, query_param, url};

/// What to delete of a run.
pub(super) enum Part {
    Whole,
    /// The dialog offers each log, and all of them.
    Logs,
    Log(JobId),
    Artifact(String),
}

impl Part {
    fn from_query(visit: &Visit) -> Result<Self, Problem> {
        Ok(match visit.query("part") {
            "logs" => Self::Logs,
            "log" => Self::Log(parse("job", visit.query("job"))?),
            "artifact" => Self::Artifact(query_param(&visit.request, "name")?.unwrap_or_default()),
            _ => Self::Whole,
        })
    }
}

/// Renders a link to the confirmation, for maintainers only.
pub(super) fn button(queries: &RunQueries, run: RunId, part: &Part, label: &str) -> Markup {
    let path = format!("/runs/{run}/delete");
    let href = match part {
        Part::Whole => path,
        Part::Logs => url(&path, [("part", "logs")]),
        Part::Log(job) => url(&path, [("part", "log"), ("job", &job.to_string())]),
        Part::Artifact(name) => url(&path, [("part", "artifact"), ("name", name)]),
    };
    html! { @if queries.has_right_for_run(Right::Admin, run) { a.button href=(href) data-dialog { (label) } } }
}

pub(super) fn jobs_with_logs(queries: &RunQueries, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
    queries.jobs_of(run).filter(move |(id, job)| {
        job.outcome().is_some() && job.attempts > 0 && queries.log_removal(job.attempt_id(*id)).is_none()
    })
}

pub(super) async fn dialog(visit: &Visit, id: RunId) -> Result<Page, Problem> {
    let queries = visit.runs().find(id.into()).await?;
    let label = run_label(&queries, id, queries.run(id).ok_or_else(|| Problem::not_found("run", &id))?);
    queries.require_for_run(Right::Admin, id)?;
    let (title, body, button) = match Part::from_query(visit)? {
        Part::Whole => {
            let others = queries
                .runs_deleted_with(id)
                .into_iter()
                .filter(|run| *run != id && !queries.is_side_run(*run));
            let others = html! { @for run in others { li { (run_link(&queries, run)) } } };
            let jobs = queries.runs_deleted_with(id).into_iter().flat_map(|run| queries.jobs_of(run));
            let deployed = jobs.filter(|(_, job)| job.outcome() == Some(Outcome::Succeeded));
            let environments =
                BTreeSet::from_iter(deployed.filter_map(|(_, job)| job.environment.as_deref()));
            let body = html! {
                p { "The run is deleted with its logs and artifacts." }
                @for name in environments {
                    p { "It has deployed to " strong { (name) } ". That environment's history loses this deployment, even if it is the current one." }
                }
                @if !others.0.is_empty() { p { "So are its other attempts:" } ul { (others) } }
            };
            (format!("Delete {label}?"), body, "Delete run")
        }
        Part::Logs => {
            let body = html! {
                p { "The run stays. A job loses the logs of all its attempts, with their annotations, summaries, failed tests and contacted hosts." }
                ul.rows.card {
                    @for (id, job) in jobs_with_logs(&queries, id) {
                        li.row {
                            b.grow { (job_name(job)) }
                            button name="job" value=(id) aria-label={ "Delete this log: " (job_name(job)) } { "Delete this log" }
                        }
                    }
                }
            };
            (format!("Delete logs of {label}?"), body, "Delete all logs")
        }
        Part::Log(job) => {
            let name = job_name(queries.job(job).ok_or_else(|| Problem::not_found("job", &job))?);
            let body = html! { p { "The logs of all its attempts are deleted, with their annotations, summaries, failed tests and contacted hosts." } };
            (format!("Delete the log of {name} in {label}?"), body, "Delete log")
        }
        Part::Artifact(name) => {
            let what = if name.is_empty() { "the kept files" } else { &name };
            (
                format!("Delete {what} of {label}?"),
                html! { p { "Reruns that have reused it lose it too." } },
                "Delete artifact",
            )
        }
    };
    let body = html! { (body) p.notice.held { "This cannot be undone. If a password has leaked, change it too: somebody may have read it." } };
    let back = &format!("/runs/{id}");
    Ok(FormPage { section: Some(Section::Runs), title, body, submit: Submit::Danger(button), back }
        .render(visit, Fields::STORED))
}

pub(super) async fn submit(visit: &Visit, id: &str, form: &Form) -> Answer {
    let id: RunId = parse("run", id)?;
    let queries = visit.runs().find(id.into()).await?;
    let run = id.to_string();
    let mut next = format!("/runs/{id}");
    match Part::from_query(visit)? {
        Part::Logs => visit.post(DeleteLogs { run, job: form.optional("job") }, form, &()).await?,
        Part::Whole => {
            next = url(
                "/runs",
                queries.run(id).and_then(|run| repo_name(&queries, run)).map(|repo| ("repo", repo)),
            );
            visit.post(DeleteRun { run }, form, &()).await?
        }
        Part::Log(job) => {
            next = format!("/jobs/{job}");
            visit.post(DeleteLogs { run, job: Some(job.to_string()) }, form, &()).await?
        }
        Part::Artifact(name) => visit.post(DeleteArtifact { run, name: Some(name) }, form, &()).await?,
    };
    Ok(reply::redirect(&next))
}
