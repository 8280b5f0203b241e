//! The page of a run. What went wrong comes first.

mod jobs;
mod results;
mod source;

use domain::{ClusterState, Job, JobForm, JobId, RerunScope, Right, Run, RunId};
use futures::future::join_all;
use maud::{Markup, html};
use pages::widgets::{fact, more};
use pages::{Page, Section};

use super::log;
use super::parts::{
    self, job_link, job_name, person, run_label, run_link, run_status, short_commit, short_ref,
};
use super::visit::{Visit, url};
use crate::api::Problem;
use crate::api::dto::RunView;
use source::Source;

/// Failed jobs that are listed at the top, and those of them whose logs are quoted.
const FAILURES: usize = 10;
const EXCERPTS: usize = 3;

struct RunPage<'a> {
    visit: &'a Visit,
    state: &'a ClusterState,
    id: RunId,
    run: &'a Run,
    view: RunView,
    source: Option<Source>,
}

pub(super) async fn page(visit: &Visit, id: RunId) -> Result<Page, Problem> {
    let state = &*visit.state_with(|state| state.runs.contains(&id)).await?;
    let missing = || {
        Problem::not_found(
            "run",
            &format!("{id}; finished runs are kept for {} hours", visit.api.queue.retention_hours),
        )
    };
    let run = state.runs.get(&id).ok_or_else(missing)?;
    let page = RunPage {
        visit,
        state,
        id,
        run,
        view: RunView::full(state, id, run),
        source: Source::of(state, run),
    };
    let (failures, summaries, artifacts) =
        futures::join!(page.failures(), page.summaries(), page.artifacts());
    let body = html! {
        (page.heading()) (page.facts())
        div #notices { (page.notices()) }
        div #failures { (failures) }
        @if run.jobs > 1 { div #graph.card { (page.graph()) } }
        @if run.jobs > 0 { (page.timeline()) }
        div #annotations { (page.annotations()) }
        div #summaries { (summaries) }
        div #artifacts { (artifacts?) }
        (page.actions_used())
    };
    let title = format!("{} · {} {}", run_status(state, id, run).label(), run_label(state, run), run.name);
    Ok(Page {
        is_live: run.outcome.is_none(),
        assets: pages::assets::LOG_STYLE,
        ..Page::new(Section::Runs, title, body)
    })
}

impl RunPage<'_> {
    fn reason(&self, job: JobId) -> Option<&str> {
        self.view.jobs.get(usize::from(job.index))?.reason.as_deref()
    }

    /// A link to a confirmation, for those who may act.
    fn button(&self, path: &str, label: &str) -> Markup {
        html! { @if self.visit.may(Right::Submit) { a.button href=(path) { (label) } } }
    }

    fn run_button(&self, verb: &str, label: &str) -> Markup {
        self.button(&format!("/runs/{}/{verb}", self.id), label)
    }

    fn heading(&self) -> Markup {
        let Self { state, id, run, .. } = *self;
        html! {
            p.crumbs.muted {
                @if let Some(repo) = self.view.repo.as_deref() {
                    a href={ "/repos/" (repo) } { (repo) } " / "
                    a href=(url("/runs", [("repo", repo), ("workflow", &run.path)])) { (if run.name.trim().is_empty() { "Runs" } else { &run.name }) }
                } @else { a href="/runs" { "Runs" } }
            }
            div.heading {
                h1 { (run_status(state, id, run).icon()) " " (parts::run_title(run)) " " span.muted { "#" (run.number) } }
                div.actions {
                    @if run.outcome.is_none() {
                        @if self.view.paused_at.is_none() { (self.run_button("pause", "Pause")) }
                        (self.run_button("cancel", "Cancel run"))
                    } @else if run.jobs > 0 {
                        @if state.jobs_to_rerun(id, RerunScope::Failed).is_ok() { (self.run_button("rerun-failed", "Rerun failed jobs")) }
                        (self.run_button("rerun", "Rerun all jobs"))
                    }
                }
            }
        }
    }

    fn facts(&self) -> Markup {
        let Self { visit, state, id, run, .. } = *self;
        let commit = html! { code { (short_commit(&run.event.commit)) } };
        html! {
            dl.card.facts {
                (fact("Status", html! { span #status role="status" { (run_status(state, id, run).pill()) } }))
                (fact("Trigger", parts::cause(state, run)))
                @if let Some(of) = run.rerun_of { (fact("Rerun of", run_link(state, of))) }
                @if !run.event.git_ref.is_empty() { (fact("Branch or tag", html! { span.tag { (short_ref(&run.event.git_ref)) } })) }
                @if let Some(source) = &self.source { (fact("Commit", html! { a href=(source.commit) { (commit) } })) }
                @else if !run.event.commit.is_empty() { (fact("Commit", commit)) }
                @if let Some(merge) = &*run.event.merge { (fact("Built merge", html! { code { (short_commit(&merge.commit)) } })) }
                @if run.repo.is_some() { (fact("Trust level", run.event.trust().to_string())) }
                (fact("Started", visit.time(run.created_at.0)))
                (fact("Duration", visit.elapsed(run.created_at, run.finished_at)))
                @if let Some(by) = &self.view.approved_by { (fact("Approved by", person(state, by))) }
            }
        }
    }

    fn notices(&self) -> Markup {
        let (state, view) = (self.state, &self.view);
        let reviews = state.jobs_of(self.id).filter(|(id, _)| state.hold(*id) == Some(domain::Hold::Review));
        html! {
            @if let Some(error) = &view.error { div.notice.failed { div { h2 { "This workflow cannot run" } pre { (error) } } } }
            @if view.needs_approval {
                p.notice.held { "This run comes from a fork and needs approval." (self.run_button("approve", "Approve")) }
            }
            @if let Some(by) = &view.paused_by {
                p.notice.held { "Paused by " (person(state, by)) "." (self.run_button("resume", "Resume")) }
            }
            @if view.cancel_requested && view.outcome.is_none() { p.notice.cancelled { "This run is being cancelled." } }
            @for (id, job) in reviews.filter(|(_, job)| job.state == domain::JobState::Held) {
                p.notice.held {
                    span { b { (job_name(job)) } " needs approval for the environment " b { (job.environment.as_deref().unwrap_or_default()) } "." }
                    span.actions {
                        (self.button(&format!("/jobs/{id}/approve"), "Approve")) (self.button(&format!("/jobs/{id}/reject"), "Reject"))
                    }
                }
            }
            @for warning in &view.warnings { p.notice.held { (warning) } }
        }
    }

    /// The first failure comes first, because the others often follow from it.
    async fn failures(&self) -> Markup {
        let has_failed = |job: &Job| job.result().is_some_and(domain::Outcome::is_failure);
        let only_through_members = |id: JobId, job: &Job| {
            matches!(job.form, JobForm::Group { .. })
                && self.state.members(id.run, id.index).any(|(_, job)| has_failed(job))
        };
        let mut failed: Vec<_> = self.state.jobs_of(self.id).collect();
        failed.retain(|(id, job)| has_failed(job) && !only_through_members(*id, job));
        failed.sort_by_key(|(_, job)| job.finished_at);
        let mut shown = Vec::new();
        for (at, (id, job)) in failed.iter().take(FAILURES).enumerate() {
            shown.push(self.failure(*id, job, at < EXCERPTS && job.attempts > 0));
        }
        let shown = join_all(shown).await;
        html! {
            @if !shown.is_empty() {
                section.card.failed aria-label="Failed jobs" { ul.rows { @for one in shown { (one) } } (more(failed.len(), FAILURES)) }
            }
        }
    }

    async fn failure(&self, id: JobId, job: &Job, quotes_log: bool) -> Markup {
        let excerpt = if quotes_log {
            log::excerpt(self.visit, job.attempt_id(id)).await
        } else {
            html! {}
        };
        html! {
            li {
                div.row {
                    (parts::job_status(self.state, id, job).icon())
                    div.grow { (job_link(id, job)) div.muted { (self.reason(id).unwrap_or_default()) } }
                    div.actions {
                        @if job.attempts > 0 { a.button href={ "/jobs/" (id) } { "Open log" } }
                        @if self.run.outcome.is_some() { (self.button(&format!("/jobs/{id}/rerun"), "Rerun job")) }
                    }
                }
                (excerpt)
            }
        }
    }
}
