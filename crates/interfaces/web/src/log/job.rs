//! The parts of a job's page around the log: heading, attempt buttons, and the list of the run's other jobs.

use api::dto::WhyView;
use api::dto::network_records::NetworkRecordView;
use api::query::RunQueries;
use cluster_state::RerunScope;
use common::text::{one_line, shorten};
use domain::{Attempt, AttemptId, Job, JobForm, JobId, Run};
use maud::{Markup, html};

use crate::deletion::{self, Part};
use crate::fragments::{
    self, job_link, job_name, job_status, node_link, outcome_status, run_label, run_link,
};
use crate::html::widgets::{empty, menu};
use crate::html::{Page, Section, Status, assets};
use crate::run::tabs;
use crate::visit::Visit;
use crate::{actions, network_record, usage, why};

/// Maximum number of jobs in the list beside the log.
const MAX_NEIGHBOURS: usize = 100;

pub(super) struct JobPage<'a> {
    pub(super) visit: &'a Visit,
    pub(super) queries: &'a RunQueries,
    pub(super) run: &'a Run,
    pub(super) job: &'a Job,
    /// The attempt to show. Its number is 0 if the job has no attempts.
    pub(super) shown: AttemptId,
    /// Why the job is waiting. `None` unless the job is queued and the visitor is signed in.
    pub(super) why: Option<WhyView>,
    /// None if the job has no attempts.
    pub(super) network: Option<NetworkRecordView>,
    /// Says whose failure it is. None until the log has been read, and if the attempt has not failed.
    pub(super) kind: Option<String>,
}

impl JobPage<'_> {
    pub(super) fn attempt(&self) -> Option<&Attempt> {
        self.queries.attempt(self.shown)
    }

    /// Returns the job's status and reason. If the page shows an earlier attempt, returns that attempt's
    /// instead.
    fn status_and_reason(&self) -> (Status, Option<String>) {
        let Self { queries, job, shown, .. } = *self;
        match self.attempt().filter(|_| shown.number < job.attempts) {
            Some(Attempt { outcome: Some(outcome), reason, .. }) => {
                (outcome_status(*outcome), Some(reason.to_string()))
            }
            _ => {
                let reason = match &self.why {
                    Some(why) => why.job.reason.clone(),
                    None => queries.job_view_builder(queries.cluster_time())(shown.job, job).reason,
                };
                (job_status(queries, shown.job, job), reason)
            }
        }
    }

    pub(super) fn render(&self, log: Markup, is_live: bool) -> Page {
        let Self { visit, queries, run, job, shown, .. } = *self;
        let (status, reason) = self.status_and_reason();
        let scope = RerunScope::Job(shown.job.index);
        let can_rerun = run.outcome.is_some() && queries.jobs_to_rerun(shown.job.run, scope).is_ok();
        let has_finished_log =
            job.outcome().is_some() && job.attempts > 0 && queries.log_removal(shown).is_none();
        let may_approve = queries.needs_review(shown.job) && queries.check_reviewer(shown.job, true).is_ok();
        let has_ended = self.attempt().is_some_and(|attempt| attempt.outcome.is_some());
        let body = html! {
            p.crumbs.muted {
                (fragments::run_crumbs(queries, run)) " / "
                a href={ "/runs/" (shown.job.run) } { (fragments::run_title(run)) }
                " " (fragments::run_number(queries, shown.job.run, run))
            }
            div.heading {
                h1 { (status.icon()) " " (shorten(job_name(job), 120)) }
                span #status role="status" { (status.pill()) }
                span.muted { (self.facts()) }
                div.actions {
                    (self.attempts())
                    @if may_approve { a.button.primary href={ "/jobs/" (shown.job) "/approve" } { "Approve or reject" } }
                    @if can_rerun { (actions::button(queries, shown.job.run, &format!("/jobs/{}/rerun", shown.job), "Rerun job")) }
                    @if has_finished_log { (menu("More for this job", deletion::button(queries, shown.job.run, &Part::Log(shown.job), "Delete log"))) }
                }
            }
            @if let Some(reason) = reason { p #reason .notice.(status.class()) { span { (self.cause()) (reason) @if let Some(kind) = &self.kind { br; (kind) } } } }
            @if status == Status::Failed { @for warning in queries.warnings(shown.job.run) { p.notice.held { (warning) } } }
            @if let Some(why) = &self.why { (why::cards(visit, why)) }
            (tabs::links_to(shown.job.run))
            div #job { section.card.log aria-label="Log" { (log) } (self.neighbours()) }
            @if let Some(record) = self.network.as_ref().filter(|_| has_ended) { (network_record::card(record)) }
            @if let Some(attempt) = self.attempt() { (usage::charts(attempt)) }
        };
        let title =
            format!("{} · {} · {}", status.label(), job_name(job), run_label(queries, shown.job.run, run));
        Page { is_live, assets: assets::LOG, ..Page::new(Section::Runs, title, body) }
    }

    /// Names the failed test or the error of the job's last attempt.
    fn cause(&self) -> Markup {
        let cause =
            self.queries.test_or_error(self.shown.job).filter(|_| self.shown.number == self.job.attempts);
        html! { @if let Some(cause) = cause { b { (shorten(&one_line(&cause), 300)) } br; } }
    }

    fn facts(&self) -> Markup {
        html! {
            @if let Some(from) = self.queries.reused_from(self.shown.job) {
                "reused from " (run_link(self.queries, from.run)) " "
            }
            @if let Some(attempt) = self.attempt() {
                @if self.why.is_some() { "last attempt " }
                "on " (node_link(self.visit, self.queries, attempt.node)) " · started " (self.visit.time(attempt.placed_at.0))
                " · " (self.visit.elapsed(attempt.placed_at, attempt.finished_at))
            }
        }
    }

    fn attempts(&self) -> Markup {
        html! {
            @if self.job.attempts > 1 {
                @for (id, attempt) in self.queries.attempts_of(self.shown.job) {
                    a.button href={ "?attempt=" (id.number) } aria-current=[(*id == self.shown).then_some("page")] {
                        (attempt.outcome.map_or(Status::Running, outcome_status).icon()) " Attempt " (id.number)
                    }
                }
            }
        }
    }

    fn neighbours(&self) -> Markup {
        let here = self.shown.job;
        let mut jobs = Vec::from_iter(self.queries.jobs_of(here.run));
        jobs.retain(|(_, job)| !matches!(job.form, JobForm::Group { .. }));
        // Sort each job at the position of its outermost group, as on the run's page.
        let group_of = |index: &u16| self.queries.job(JobId { index: *index, ..here })?.group;
        jobs.sort_by_cached_key(|(id, _)| std::iter::successors(Some(id.index), group_of).last());
        let first =
            jobs.iter().position(|(id, _)| *id == here).unwrap_or(0).saturating_sub(MAX_NEIGHBOURS / 2);
        html! {
            nav aria-label="Jobs of this run" {
                a.muted href={ "/runs/" (here.run) } { "← All jobs" }
                @for (id, job) in jobs.into_iter().skip(first).take(MAX_NEIGHBOURS) {
                    a href={ "/jobs/" (id) } aria-current=[(id == here).then_some("page")] {
                        (job_status(self.queries, id, job).icon()) span { (shorten(job_name(job), 80)) }
                    }
                }
            }
        }
    }

    /// Renders the placeholder that explains why a job without attempts has no log.
    pub(super) fn without_log(&self) -> Markup {
        let id = self.shown.job;
        html! {
            @if matches!(self.job.form, JobForm::Group { .. }) {
                (empty("This is a group of jobs. Each has its own log."))
                @for (id, job) in self.queries.group_members(id) {
                    div.row { (job_status(self.queries, id, job).icon()) (job_link(id, job)) }
                }
            } @else if self.job.outcome().is_some() {
                (empty("This job did not run, so it has no log."))
            } @else {
                (empty("The log appears when the job starts."))
            }
        }
    }
}
