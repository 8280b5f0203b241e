//! Renders a run's jobs as a graph and as a timeline. Matrices and called workflows are collapsed into
//! groups.

use common::text::count;
use domain::{Job, JobForm, JobId, JobState, Timestamp};
use maud::{Markup, html};

use super::RunPage;
use crate::fragments::{job_link, job_name, job_status, node_link, outcome_status};
use crate::html::chart::{self, Phase};
use crate::html::widgets::{card, message};
use crate::html::{Status, graph};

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

    pub(super) fn graph(&self) -> Markup {
        let top = self.members(None);
        let position = |index: &u16| top.iter().position(|(id, _)| id.index == *index);
        let node = |&(id, job): &(JobId, &Job)| {
            let status = job_status(self.queries, id, job);
            let detail = match self.duration(id, job) {
                _ if is_group(job) => self.progress(id, job),
                _ if self.queries.reused_from(id).is_some() => "Reused".to_owned(),
                time if time.is_empty() => status.label().to_owned(),
                time => time,
            };
            graph::Node {
                name: job_name(job).to_owned(),
                detail,
                status,
                href: match is_group(job) {
                    true if self.is_matrix(id) => format!("#matrix-{}", id.index),
                    true => format!("#group-{}", id.index),
                    false => format!("/jobs/{id}"),
                },
                is_group: is_group(job),
                needs: job.needs.iter().filter_map(position).collect(),
            }
        };
        graph::draw(&top.iter().map(node).collect::<Vec<_>>())
    }

    pub(super) fn timeline(&self) -> Markup {
        let body = html! {
            (self.rows(None))
            p.more aria-hidden="true" {
                span.key.queued { "queued" } " " span.key.waiting { "starting" } " " span.key.running { "running" } " "
                span.key.succeeded { "succeeded" } " " span.key.failed { "failed" }
            }
        };
        card("Jobs", body)
    }

    fn rows(&self, group: Option<u16>) -> Markup {
        html! {
            ul.rows.jobs {
                @for (id, job) in self.members(group) {
                    li {
                        @if is_group(job) {
                            @let words = html! { b { (job_name(job)) } " " span.muted { (self.progress(id, job)) } };
                            details id={ "group-" (id.index) } {
                                summary.row { (self.row(id, job, words)) }
                                (self.rows(Some(id.index)))
                            }
                        } @else {
                            div.row { (self.row(id, job, html! { (job_link(id, job)) " " span.muted { (self.details(id, job)) } })) }
                        }
                    }
                }
            }
        }
    }

    fn details(&self, id: JobId, job: &Job) -> Markup {
        let view = self.job_view(id);
        html! {
            @if let Some(from) = self.queries.reused_from(id) {
                "reused from "
                @if self.queries.run(from.run).is_some() { a href={ "/runs/" (from.run) } { "attempt " (self.queries.github_run_attempt(from.run)) } }
                @else { "an expired attempt" }
            }
            @else if job.attempts > 0 {
                "on " (node_link(self.visit, self.queries, job.node))
                @if job.attempts > 1 { ", attempt " (job.attempts) }
                @if job.outcome() != job.result() { ", allowed to fail" }
            }
            @if let Some(by) = view.and_then(|job| job.approved_by.as_deref()) {
                @if job.attempts > 0 { ", " }
                "approved by " (self.queries.sender_name(by))
                @if let Some(comment) = view.and_then(|job| job.approval_comment.as_deref()) { ": " q { (comment) } }
            }
        }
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
        html! {
            (status.icon())
            span.grow {
                (words)
                @if let Some(reason) = self.reason(id).filter(|_| job.state != JobState::Open) { br; span.muted { (message(reason)) } }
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
