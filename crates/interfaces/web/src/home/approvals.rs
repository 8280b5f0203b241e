//! What waits for the visitor's approval, with the warnings that are cheap enough for every refresh.

use api::Problem;
use api::operations::deployments::warnings_about_checks;
use api::query::RunQueries;
use common::text::shorten;
use domain::{JobId, RunId};
use maud::{Markup, html};

use super::MAX_ROWS;
use crate::deployments::record_values;
use crate::fragments::{cause, job_name, run_label, run_title, short_commit};
use crate::html::Status;
use crate::html::text::capitalized;
use crate::html::widgets::{card, omitted_count};
use crate::visit::Visit;

/// A run without a job waits as a whole.
pub(super) async fn list(visit: &Visit, queries: &RunQueries, all: &[(RunId, Option<JobId>)]) -> Markup {
    let mut rows = Vec::new();
    for &(run, job) in all.iter().take(MAX_ROWS) {
        let found = match job {
            Some(job) => Box::pin(warnings(visit, queries, job)).await,
            None => Ok(html! {}),
        };
        let found =
            found.unwrap_or_else(|problem| html! { div { "Its warnings are unknown: " (problem.detail) } });
        rows.extend(row(visit, queries, run, job, &found));
    }
    let body = html! { ul.rows { @for row in rows { (row) } } (omitted_count(all.len(), MAX_ROWS)) };
    html! { @if !all.is_empty() { (card("Waiting for your approval", body)) } }
}

async fn warnings(visit: &Visit, queries: &RunQueries, id: JobId) -> Result<Markup, Problem> {
    let Some((job, run)) = queries.job(id).zip(queries.run(id.run)) else { return Ok(html! {}) };
    let Some((repo, environment)) = run.repo.zip(job.environment.as_deref()) else { return Ok(html! {}) };
    let runs = visit.runs();
    let checks = warnings_about_checks(&runs, id, run).await?;
    let current = runs.current_deployments(repo, &[environment]).await?.pop();
    let mut later = current.filter(|one| queries.is_deploying_job(id) && one.commit != run.event.commit);
    later = later.filter(|one| run.rollback.is_none() || one.finished_at > Some(run.created_at.0));
    if let Some(deployed) = later.as_ref().and_then(|one| one.job.parse::<JobId>().ok()) {
        // Either may be a rollback, which is a new attempt of an old run.
        let first = runs.find_available(&[deployed.run]).await.first_run_id(deployed.run);
        later = later.filter(|_| first > queries.first_run_id(id.run));
    }
    Ok(html! {
        @if let Some(worst) = checks.first() { div.error[worst.is_serious] { (capitalized(&worst.message)) "." } }
        @if let Some(later) = later { div.error { "This may go back to older code: the later commit " code { (short_commit(&later.commit)) } " is deployed." } }
    })
}

fn row(
    visit: &Visit,
    queries: &RunQueries,
    id: RunId,
    job: Option<JobId>,
    warnings: &Markup,
) -> Option<Markup> {
    let run = queries.run(id)?;
    let record = job.map(|job| queries.deployment_record(job));
    let what = match job.and_then(|job| queries.job(job)).zip(record.as_ref()) {
        Some((job, record)) => match job.environment.as_deref() {
            Some(environment)
                if job.group.is_none()
                    && job_name(job).to_lowercase().contains(&environment.to_lowercase()) =>
            {
                format!("deploy to {environment}")
            }
            Some(environment) => format!("{} to {environment}", record.full_name),
            None => record.full_name.clone(),
        },
        None => run.name.to_string(),
    };
    let label = run_label(queries, id, run);
    Some(html! {
        li.row {
            (Status::Held.icon())
            div.grow {
                a.name href={ "/runs/" (id) } { (run_title(run)) }
                (warnings)
                div.muted {
                    (label) " · " b { (shorten(&what, 100)) } " · " (cause(queries, run))
                    @if let Some(pull) = run.event.pull_request() { " · #" (pull.number) }
                    @if let Some(tag) = run.event.git_ref.strip_prefix("refs/tags/") { " · tag " (shorten(tag, 100)) }
                    " · " code { (short_commit(record.as_ref().and_then(|it| it.commit.as_deref()).unwrap_or(&run.event.commit))) } " · " (visit.time(run.created_at.0))
                }
                @if let Some(record) = &record { (record_values(record)) }
            }
            a.button href=(job.map_or_else(|| format!("/runs/{id}"), |job| format!("/jobs/{job}/approve"))) aria-label={ "Review " (label) } { "Review" }
        }
    })
}
