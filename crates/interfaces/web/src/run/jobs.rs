//! Lists a run's jobs, each with a bar for its time. Matrices and called workflows are groups that fold.

use common::text::{count, shorten};
use domain::{Attempt, Job, JobForm, JobId, JobState, Timestamp};
use maud::{Markup, html};

use super::RunPage;
use crate::fragments::{job_link, job_name, job_status, outcome_status};
use crate::html::Status;
use crate::html::chart::{self, Phase};
use crate::html::widgets::{empty, message};

/// A group with more jobs begins folded, unless it is a grid.
const MAX_OPEN_ROWS: usize = 8;
const MAX_NEEDS_CHARS: usize = 60;

pub(super) fn is_group(job: &Job) -> bool {
    matches!(job.form, JobForm::Group { .. })
}

impl RunPage<'_> {
    /// Returns the direct members of a group, or the top-level jobs if `group` is `None`.
    pub(super) fn members(&self, group: Option<u16>) -> Vec<(JobId, &Job)> {
        self.queries.jobs_of(self.id).filter(|(_, job)| job.group == group).collect()
    }

    /// Expands a group recursively into the jobs that actually run. Any other job is returned as it is.
    pub(super) fn leaves<'a>(&'a self, id: JobId, job: &'a Job) -> Vec<(JobId, &'a Job)> {
        if !is_group(job) {
            return vec![(id, job)];
        }
        self.members(Some(id.index)).into_iter().flat_map(|(id, job)| self.leaves(id, job)).collect()
    }

    pub(super) fn progress(&self, id: JobId, group: &Job) -> String {
        let outcomes: Vec<_> = self.leaves(id, group).iter().map(|(_, job)| job.result()).collect();
        let all = count(outcomes.len(), "job");
        let done = outcomes.iter().flatten().count();
        match outcomes.iter().flatten().filter(|outcome| outcome.is_failure()).count() {
            0 if done == outcomes.len() => all,
            0 => format!("{done} of {all} done"),
            rejected if self.queries.is_rejected_job(id) => format!("{rejected} of {all} rejected"),
            failed => format!("{failed} of {all} failed"),
        }
    }

    /// Formats the time from the job's first placement to its end. Empty if the job was never placed or was
    /// reused.
    pub(super) fn duration(&self, id: JobId, job: &Job) -> String {
        let leaves =
            self.leaves(id, job).into_iter().filter(|(id, _)| self.queries.reused_from(*id).is_none());
        let first = leaves
            .filter_map(|(job, _)| self.queries.attempts_of(job).next())
            .map(|(_, attempt)| attempt.placed_at)
            .min();
        self.visit.elapsed(first.unwrap_or(Timestamp(0)), job.finished_at)
    }

    pub(super) fn job_list(&self) -> Markup {
        html! {
            section.card aria-label="Jobs" {
                @if self.run.jobs == 0 { (empty("This run has no jobs.")) } @else { (self.rows(None)) }
            }
        }
    }

    fn rows(&self, group: Option<u16>) -> Markup {
        html! {
            ul.rows.jobs {
                @for (id, job) in self.members(group) {
                    li {
                        @if is_group(job) {
                            @let details = self.details(id, job);
                            @let words = html! { b { (job_name(job)) } " " span.muted { (self.progress(id, job)) @if !details.0.is_empty() { " · " (details) } } };
                            @let grid = self.grid(id, job);
                            details id={ "group-" (id.index) } open[grid.is_some() || self.leaves(id, job).len() <= MAX_OPEN_ROWS] {
                                summary.row { (self.row(id, job, words)) }
                                @if let Some(grid) = grid {
                                    (grid)
                                    details { summary.more { "Show as a list" } (self.rows(Some(id.index))) }
                                } @else { (self.rows(Some(id.index))) }
                            }
                        } @else {
                            div.row { (self.row(id, job, html! { (job_link(id, job)) " " span.muted { (self.details(id, job)) } })) }
                        }
                    }
                }
            }
        }
    }

    /// Says what a job comes after, and what is unusual about it.
    fn details(&self, id: JobId, job: &Job) -> Markup {
        let view = self.job_view(id);
        let reused_from = self.queries.reused_from(id);
        let needs = job.needs.iter().filter_map(|index| self.queries.job(JobId { index: *index, ..id }));
        let needs = Vec::from_iter(needs.map(job_name)).join(", ");

        let mut parts = Vec::new();
        // The reason of a job that still waits names its needs.
        if !needs.is_empty() && !matches!(job.state, JobState::Waiting(_)) {
            parts.push(html! { "after " (shorten(&needs, MAX_NEEDS_CHARS)) });
        }
        if let Some(from) = reused_from {
            parts.push(html! {
                "reused from "
                @if self.queries.run(from.run).is_some() { a href={ "/runs/" (from.run) } { "attempt " (self.queries.github_run_attempt(from.run)) } }
                @else { "an expired attempt" }
            });
        } else if job.attempts > 1 {
            parts.push(html! { "tried " (job.attempts) " times" });
        }
        if job.outcome() != job.result() {
            parts.push(html! { "allowed to fail" });
        }
        if let Some(by) = view.and_then(|job| job.approved_by.as_deref()) {
            parts.push(html! {
                "approved by " (self.queries.sender_name(by))
                @if let Some(comment) = view.and_then(|job| job.approval_comment.as_deref()) { ": " q { (comment) } }
            });
        }
        if let Some(url) = self.queries.attempt(job.attempt_id(id)).and_then(Attempt::environment_url) {
            parts.push(html! { a href=(url) rel="noreferrer" { (shorten(url, 80)) } });
        }

        html! { @for (index, part) in parts.iter().enumerate() { @if index > 0 { " · " } (part) } }
    }

    fn row(&self, id: JobId, job: &Job, words: Markup) -> Markup {
        let whole = self.run.created_at.0..self.visit.end_or_now(self.run.finished_at);
        let status = job_status(self.queries, id, job);
        let mut phases: Vec<_> =
            self.leaves(id, job).into_iter().flat_map(|(id, job)| self.phases(id, job)).collect();
        if is_group(job)
            && let Some(start) = phases.iter().map(|phase| phase.time.start).min()
        {
            phases = vec![Phase {
                name: "total",
                colour: status,
                time: start..self.visit.end_or_now(job.finished_at),
            }];
        }

        // The notice above the list says who must approve, and has the button.
        let reason = if self.queries.needs_review(id) { Some("waits for approval") } else { self.reason(id) };
        html! {
            (status.icon())
            span.grow {
                (words)
                @if let Some(reason) = reason.filter(|_| job.state != JobState::Open) { br; span.muted { (message(reason)) } }
            }
            (chart::timeline(&whole, &phases))
            span.end { (self.duration(id, job)) }
        }
    }

    fn phases(&self, id: JobId, job: &Job) -> Vec<Phase> {
        let mut phases = Vec::new();
        if self.queries.reused_from(id).is_some() {
            return phases;
        }
        if job.queued_at.0 != 0 && job.state != JobState::Held {
            let end = if job.placed_at >= job.queued_at { job.placed_at } else { job.finished_at };
            phases.push(Phase {
                name: "queued",
                colour: Status::Queued,
                time: job.queued_at.0..self.visit.end_or_now(end),
            });
        }
        for (_, attempt) in self.queries.attempts_of(id) {
            let end = self.visit.end_or_now(attempt.finished_at);
            let start = if attempt.started_at.0 == 0 { end } else { attempt.started_at.0 };
            phases.push(Phase {
                name: "starting",
                colour: Status::Waiting,
                time: attempt.placed_at.0..start,
            });
            phases.push(Phase {
                name: "running",
                colour: attempt.outcome.map_or(Status::Running, outcome_status),
                time: start..end,
            });
        }
        phases
    }
}
