//! The failed jobs at the top of a run's page, with their failed tests and the lines that explain them.

use api::dto::{FailedTestView, FailureKindView};
use api::test_results::FailedTestList;
use common::text::count;
use domain::{Job, JobForm, JobId};
use futures::future::join_all;
use maud::{Markup, html};

use super::RunPage;
use crate::fragments::{self, job_link};
use crate::html::widgets::omitted_count;
use crate::log::{self, Excerpt};

/// Maximum number of failed jobs listed at the top. The first `MAX_EXCERPTS` of them get a log excerpt.
const MAX_FAILURES: usize = 10;
const MAX_EXCERPTS: usize = 3;
/// Further failed tests of a job are folded.
const SHOWN_TESTS: usize = 5;

impl RunPage<'_> {
    /// Renders the retries for flaky tests. Then renders the failed jobs, earliest first, because the first failure
    /// often causes the others.
    pub(super) async fn failures(&self) -> Markup {
        let has_failed = |job: &Job| job.result().is_some_and(domain::Outcome::is_failure);
        let is_kept =
            |id: JobId| self.view.jobs.get(usize::from(id.index)).is_some_and(|job| job.kept_until.is_some());
        let only_through_members = |id: JobId, job: &Job| {
            matches!(job.form, JobForm::Group { .. })
                && self.queries.group_members(id).any(|(_, job)| has_failed(job))
        };
        let mut failed: Vec<_> = self.queries.jobs_of(self.id).collect();
        failed.retain(|(id, job)| is_kept(*id) || has_failed(job) && !only_through_members(*id, job));
        failed.sort_by_key(|(_, job)| job.finished_at);
        let mut shown = Vec::new();
        for (at, (id, job)) in failed.iter().take(MAX_FAILURES).enumerate() {
            shown.push(self.failure(*id, job, at < MAX_EXCERPTS && job.attempts > 0));
        }
        let shown = join_all(shown).await;
        html! {
            @for job in &self.view.jobs {
                @if let Some(attempt) = job.flaky_attempt {
                    p.notice.held {
                        "Job " (job.key) " was retried, because only known flaky tests failed in "
                        a href={ "/jobs/" (job.id) "?attempt=" (attempt) } { "attempt " (attempt) } "."
                    }
                }
            }
            @if !shown.is_empty() {
                section.card.failed aria-label="Failed jobs" { ul.rows { @for one in shown { (one) } } (omitted_count(failed.len(), MAX_FAILURES)) }
            }
        }
    }

    async fn failure(&self, id: JobId, job: &Job, quotes_log: bool) -> Markup {
        let excerpt = if quotes_log {
            log::excerpt(self.visit, self.queries, job.attempt_id(id)).await
        } else {
            Excerpt::default()
        };
        let kind = match job.outcome() {
            Some(domain::Outcome::Lost) => Some(FailureKindView::for_lost_attempt()),
            _ if job.attempts == 0 => Some(FailureKindView::for_unstarted_job()),
            _ => excerpt.tests.job_kind.clone(),
        };
        html! {
            li {
                div.row {
                    (fragments::job_status(self.queries, id, job).icon())
                    div.grow {
                        (job_link(id, job))
                        div.muted { (self.reason(id).unwrap_or_default()) }
                        @if let Some(kind) = &kind { (kind_label(Some(kind), &kind.description)) }
                    }
                    div.actions {
                        @if job.attempts > 0 { a.button href={ "/jobs/" (id) } { "Open log" } }
                        @if self.run.outcome.is_some() && !self.queries.is_side_run(self.id) { (self.job_button(id, "rerun", "Rerun job")) }
                    }
                }
                @if excerpt.tests.are_earlier { (excerpt.lines) (self.failed_tests(&excerpt)) }
                @else { (self.failed_tests(&excerpt)) (excerpt.lines) }
            }
        }
    }

    fn failed_tests(&self, excerpt: &Excerpt) -> Markup {
        let FailedTestList { tests, has_more, are_earlier, .. } = &excerpt.tests;
        let (first, others) = tests.split_at(if *are_earlier { 0 } else { tests.len().min(SHOWN_TESTS) });
        let noun = if *are_earlier { "failed test" } else { "more failed test" };
        let list = |tests: &[FailedTestView]| {
            html! {
                ul.failed-tests aria-label="Failed tests" { @for test in tests { (self.failed_test(excerpt, test)) } }
            }
        };
        html! {
            @if !first.is_empty() { (list(first)) }
            @if !others.is_empty() {
                details.more-tests {
                    summary { @if *has_more { "At least " } (count(others.len(), noun)) @if *are_earlier { " in earlier steps" } }
                    (list(others))
                }
            }
        }
    }

    fn failed_test(&self, Excerpt { page, .. }: &Excerpt, test: &FailedTestView) -> Markup {
        let href = || self.source.as_ref()?.line(test.path.as_ref()?, test.line);
        html! {
            li {
                a.name href={ (page) @if let Some(line) = test.log_line { "&line=" (line) } } { (test.name) }
                @if let Some(location) = test.location() {
                    @let location = html! { code { (location) } };
                    " " span.muted {
                        @if let Some(href) = href() { a href=(href) { (location) } }
                        @else { (location) }
                    }
                }
                @if let Some(history) = test.describe_history() { " " (kind_label(test.kind.as_ref(), &history)) }
                @if !test.message.is_empty() { pre { (test.message) } }
                @if !test.details.is_empty() && test.details != test.message {
                    details { summary.muted { "Details" } pre { (test.details) } }
                }
            }
        }
    }
}

/// The label is red if the change is at fault, amber if something else is, and grey if that is unknown.
fn kind_label(kind: Option<&FailureKindView>, text: &str) -> Markup {
    html! { div.failure-kind data-kind=[kind.map(|kind| &kind.name)] { (text) } }
}
