//! The page of a run. Errors and failed jobs are shown at the top, and the rest in tabs.

pub(crate) mod causes;
mod failed_jobs;
mod failures;
mod grids;
mod jobs;
pub(crate) mod matrix;
mod origin;
mod rebuilds;
mod results;
mod shells;
pub(crate) mod source;
pub(crate) mod tabs;
mod times;
mod whose;

use std::collections::BTreeMap;

use api::Problem;
use api::dto::{JobView, RebuildResult, RunView};
use api::query::RunQueries;
use common::text::count;
use domain::{EventKind, Job, JobId, LogRemoval, Run, RunId, RunKey};
use maud::{Markup, html};

use crate::actions;
use crate::fragments::{self, job_name, run_label, run_status, short_commit};
use crate::html::widgets::fact;
use crate::html::{Page, Section};
use crate::visit::Visit;
use source::SourceLinks;

struct RunPage<'a> {
    visit: &'a Visit,
    queries: &'a RunQueries,
    id: RunId,
    run: &'a Run,
    view: RunView,
    source: Option<SourceLinks>,
    /// Has the direct members of all matrices.
    matrix_values: BTreeMap<JobId, matrix::Values>,
}

pub(super) async fn page(visit: &Visit, key: RunKey) -> Result<Page, Problem> {
    let (id, queries) = visit.runs().resolve_run(key).await?;
    let queries =
        &queries.runs(&visit.api).find_catching_up(id.into(), |queries| queries.run(id).is_some()).await?;
    let queries = &queries.runs(&visit.api).for_reviews(Some(id)).await;
    let queries = &queries.runs(&visit.api).for_comparisons(&[id]).await;
    let missing = || Problem::not_found("run", &format!("{id}; {}", visit.api.describe_retention()));
    let run = queries.run(id).ok_or_else(missing)?;
    let page = RunPage::load(visit, queries, id, run).await;
    let new_hosts = crate::network_record::new_hosts_notice(visit, queries, id).await;
    let (failures, summaries, artifacts) =
        futures::join!(page.failures(), page.summaries(), page.artifacts());
    let artifacts = artifacts?;

    let body = html! {
        div.run-top {
            div { (page.heading()) (page.origin()) }
            div.actions { (artifacts.report_button) (actions::run_buttons(visit, queries, id, run)) }
            div #attempts { (page.attempts()) }
            div #notices { (page.notices()) }
            div #failures { (failures?) }
        }
        div #new-hosts { (new_hosts) }
        div #rebuilds { (page.rebuilds()) }
        div #inputs { (page.inputs()) }
        (tabs::panels([
            html! { (page.job_list()) div #annotations { (page.annotations()) } div #summaries { (summaries) } },
            page.tests(),
            artifacts.table,
            page.times(),
            html! { (page.facts()) (page.actions_used()) },
        ], artifacts.count))
    };

    let title = format!("{} · {}", run_status(queries, id, run).label(), run_label(queries, id, run));
    Ok(Page {
        is_live: run.outcome.is_none()
            || page.view.rebuilds.iter().any(|one| one.result == RebuildResult::Pending),
        assets: crate::html::assets::LOG_STYLE,
        ..Page::new(Section::Runs, title, body)
    })
}

/// Says in one line whose failure a run's is. Returns None if no job has run and failed. Reads the failed jobs' logs.
pub(crate) async fn whose_failure(visit: &Visit, queries: &RunQueries, id: RunId) -> Option<Markup> {
    let page = Box::pin(RunPage::load(visit, queries, id, queries.run(id)?)).await;
    let answer = page.whose_failure().await?;
    Some(html! { span.whose-line.(answer.tone) { (answer.words) } })
}

fn read_matrix_values(queries: &RunQueries, run: RunId) -> BTreeMap<JobId, matrix::Values> {
    let members = queries.jobs_of(run).filter(|(_, job)| job.group.is_some());
    members.map(|(id, _)| (id, queries.matrix_values(id))).filter(|(_, values)| !values.is_empty()).collect()
}

impl<'a> RunPage<'a> {
    async fn load(visit: &'a Visit, queries: &'a RunQueries, id: RunId, run: &'a Run) -> Self {
        Self {
            visit,
            queries,
            id,
            run,
            view: queries.full_run_view(&visit.api, id, run).await,
            source: SourceLinks::from_state(queries, run),
            matrix_values: read_matrix_values(queries, id),
        }
    }

    fn job_view(&self, job: JobId) -> Option<&JobView> {
        self.view.jobs.get(usize::from(job.index))
    }

    /// Returns a job and the groups around it, innermost first.
    fn job_and_groups(&self, job: JobId) -> impl Iterator<Item = JobId> {
        std::iter::successors(Some(job), |id| Some(JobId { index: self.queries.job(*id)?.group?, ..*id }))
    }

    /// Returns the matrix values of a job, or of the job that calls its workflow.
    fn values_of(&self, job: JobId) -> &matrix::Values {
        static NONE: matrix::Values = BTreeMap::new();
        self.job_and_groups(job).find_map(|id| self.matrix_values.get(&id)).unwrap_or(&NONE)
    }

    fn matrix_of(&self, job: JobId) -> Option<JobId> {
        self.job_and_groups(job).skip_while(|id| !self.matrix_values.contains_key(id)).nth(1)
    }

    fn reason(&self, job: JobId) -> Option<&str> {
        self.job_view(job)?.reason.as_deref()
    }

    fn run_button(&self, verb: &str, label: &str) -> Markup {
        actions::button(self.queries, self.id, &format!("/runs/{}/{verb}", self.id), label)
    }

    fn job_button(&self, job: JobId, verb: &str, label: &str) -> Markup {
        actions::button(self.queries, self.id, &format!("/jobs/{job}/{verb}"), label)
    }

    fn review_notice(&self, id: JobId, job: &Job) -> Markup {
        let queries = self.queries;
        let name = job.environment.as_deref().unwrap_or_default();
        let view_in = |repo| Some(queries.environment_view(repo, queries.environment(repo, name)?));
        let reviewers = self.run.repo.and_then(view_in).map(|view| view.reviewers).unwrap_or_default();
        let [may_approve, may_reject] =
            [true, false].map(|approve| queries.check_reviewer(id, approve).is_ok());
        html! {
            p.notice.held {
                span {
                    b { (job_name(job)) } " needs approval"
                    @if !name.is_empty() && name != job_name(job) { " for the environment " b { (name) } }
                    "."
                    @if queries.is_risky_repeat(id) { " It may have run before the restore, and a newer commit may be deployed." }
                    @if !self.view.inputs.is_empty() { " Check its " a href="#inputs" { "inputs" } " first." }
                    @if !reviewers.is_empty() { " Reviewers: " (reviewers.join(", ")) "." }
                    @if let Some(why) = queries.missing_approver(id, false) { " " (crate::html::text::capitalized(&why)) "." }
                    @else if may_reject && !may_approve { " You started this run, so somebody else must approve it." }
                }
                span.actions {
                    @if may_approve { a.button.primary href={ "/jobs/" (id) "/approve" } { "Approve or reject" } }
                    @else if may_reject { (self.job_button(id, "reject", "Reject")) }
                }
            }
        }
    }

    fn heading(&self) -> Markup {
        let Self { queries, id, run, .. } = *self;
        html! {
            p.crumbs.muted { (fragments::run_crumbs(queries, run)) }
            h1 {
                (run_status(queries, id, run).icon()) " " (fragments::run_title(run))
                " " span.muted { (fragments::run_number(queries, id, run)) }
            }
        }
    }

    fn facts(&self) -> Markup {
        let Self { queries, run, .. } = *self;
        let commit = html! { code { (short_commit(&run.event.commit)) } };
        html! {
            dl.card.facts {
                (fact("Name in commands", html! { code { (self.view.repo.as_deref().unwrap_or_default()) "#" (run.number) } }))
                @if run.event.kind == EventKind::Schedule { (fact("Schedule", html! { code { (run.event.title) } })) }
                @if let Some(job) = &self.view.snapshot_of { (fact("Builds a snapshot for", html! { a href={ "/jobs/" (job) } { "a job of this run" } })) }
                @if let Some(job) = &self.view.rebuild_of { (fact("Rebuild of", html! { a href={ "/jobs/" (job) } { "a job of this run" } })) }
                @if let Some(jobs) = self.repeated_jobs() { (fact("Ran again", jobs)) }
                @if !run.path.is_empty() { (fact("Workflow file", self.workflow_file())) }
                @if let Some((pull, source)) = self.view.pull_request.as_ref().zip(self.source.as_ref()) {
                    (fact("On the forge", html! { a href={ (source.pull_requests) (pull.number) } { "Pull request #" (pull.number) } }))
                }
                @if let Some(trial) = &*run.event.trial { (fact("Changes on top of", html! { code { (short_commit(&trial.base)) } })) }
                @else if let Some(source) = &self.source { (fact("Commit", html! { a href=(source.commit) { (commit) } })) }
                @else if !run.event.commit.is_empty() { (fact("Commit", commit)) }
                @if let Some(merge) = &*run.event.merge { (fact("Built merge", html! { code { (short_commit(&merge.commit)) } })) }
                @if run.repo.is_some() { (fact("Trust level", run.event.trust().to_string())) }
                @if let Some(by) = &self.view.approved_by { (fact("Approved by", queries.sender_name(by))) }
            }
        }
    }

    fn notices(&self) -> Markup {
        let queries = self.queries;
        let view = &self.view;
        let reviews = queries
            .jobs_of(self.id)
            .filter(|(id, _)| queries.hold_reason(*id) == Some(cluster_state::HoldReason::Review));
        let removals =
            queries.jobs_of(self.id).filter_map(|(id, job)| queries.log_removal(job.attempt_id(id)));
        let deleted_logs = removals.filter(|removal| *removal == LogRemoval::Deleted).count();
        html! {
            @if deleted_logs > 0 { p.notice.cancelled { "A maintainer has deleted the logs of " (count(deleted_logs, "job")) "." } }
            @if let Some(error) = &view.error { div.notice.failed { div { h2 { "This workflow cannot run" } pre { (error) } } } }
            (self.newer_run_notice())
            @for (id, job) in queries.jobs_of(self.id).filter(|(id, job)| queries.is_rejected_job(*id) && !jobs::is_group(job)) {
                p.notice.cancelled { span { b { (job_name(job)) " was rejected: " } (self.reason(id).unwrap_or_default()) } }
            }
            @if view.failing && !queries.is_rejected_run(self.id) { p.notice.failed { "A job has failed, so this run can no longer succeed." } }
            @if view.warm_up.is_some() { p.notice.running { "This is a warm-up. It stores a snapshot of the set-up for new branches and pull requests, and reports no result." } }
            @if let Some(rollback) = &view.rollback {
                p.notice.running { span {
                    "This is a rollback of " (rollback.environment) " to " a href={ "/jobs/" (rollback.to) } { "an earlier deployment" }
                    @if !rollback.reason.is_empty() { ": “" (rollback.reason) "”" } ". It changes no status."
                } }
            }
            @if view.trial { p.notice.running { "This is a trial of a working tree. It sends no statuses and saves no caches." } }
            @if view.shadow { p.notice.running { "This run is in shadow. It skips deployments, and counts only for the comparison with the forge." } }
            @if view.needs_approval {
                @let why = match queries.approval_cause(self.id) {
                    None | Some(domain::ApprovalCause::Fork) => "This run comes from a fork and needs approval.".to_owned(),
                    Some(cause) => format!("This run needs approval, because {}.", cause.as_str()),
                };
                p.notice.held { (why) (self.run_button("approve", "Approve")) }
            }
            @if let Some(by) = &view.paused_by {
                p.notice.held { "Paused by " (queries.sender_name(by)) "." (self.run_button("resume", "Resume")) }
            }
            @if view.cancel_requested && view.outcome.is_none() { p.notice.cancelled { "This run is being cancelled." } }
            @for (id, job) in reviews.filter(|(_, job)| job.state == domain::JobState::Held) { (self.review_notice(id, job)) }
            (self.shell_notices())
            @for job in &view.jobs {
                @if let Some(attempt) = job.flaky_attempt {
                    p.notice.held { span {
                        "Job " (job.key) " was retried, because only known flaky tests failed in "
                        a href={ "/jobs/" (job.id) "?attempt=" (attempt) } { "attempt " (attempt) } "."
                    } }
                }
                @if let Some(overrun) = job.overrun {
                    p.notice.held { span { "Job " a href={ "/jobs/" (job.id) } { (job.key) } " is " (overrun.describe()) "." } }
                }
            }
            @for warning in &view.warnings { p.notice.held { (warning) } }
        }
    }
}
