//! The top of a failed run's page: whose failure it is, and each cause once, with its jobs.

use std::collections::{BTreeMap, BTreeSet};

use api::Problem;
use api::dto::{FailedTestView, FailureKindView};
use api::test_results::stable_text;
use common::text::{count, shorten};
use maud::{Markup, html};

use super::RunPage;
use super::causes::{self, Cause, Symptom};
use super::failed_jobs::{FailedJob, is_unstarted_deployment};
use super::jobs::is_group;
use super::matrix::shared_values;
use super::whose::{self, Kind};
use crate::fragments::{job_link, job_name, short_ref};
use crate::test_history;
use crate::visit::query_param;

/// Further causes are folded, unless one is the main cause of a job.
const OPEN_CAUSES: usize = 5;
const MAX_FOLDED_CAUSES: usize = 200;
/// Further jobs and tests of a cause are folded.
const OPEN_NAMES: usize = 3;
/// An excerpt has this many lines if other causes need room on the first screen.
const SHORT_EXCERPT_LINES: usize = 4;

impl RunPage<'_> {
    pub(super) async fn whose_failure(&self) -> Option<whose::Answer> {
        let all = self.failed_jobs();
        let failures = Failures { page: self, jobs: self.read_failures(&all).await };
        failures.answer(all.len())
    }

    pub(super) async fn failures(&self) -> Result<Markup, Problem> {
        let all = self.failed_jobs();
        let skipped =
            query_param::<usize>(&self.visit.request, "failures")?.filter(|at| *at < all.len()).unwrap_or(0);
        if all.is_empty() {
            return Ok(html! {});
        }
        let failures = Failures { page: self, jobs: self.read_failures(&all[skipped..]).await };
        let causes = causes::group(failures.symptoms());
        let end = skipped + failures.jobs.len();
        let is_partial = failures.jobs.len() < all.len();
        let answer = failures.answer(all.len());
        let total = self.queries.jobs_of(self.id).filter(|(_, job)| !is_group(job)).count().max(all.len());
        Ok(html! {
            section.card.failed.one-kind[failures.kinds().len() == 1] aria-label="Failed jobs" {
                @if let Some(answer) = answer { h2 #whose .whose.(answer.tone) { (answer.words) } }
                @if all.len() > 1 || causes.len() > 1 {
                    p.tally {
                        (all.len()) " of " (count(total, "job")) " failed"
                        @if is_partial { ". This page shows failed jobs " (skipped + 1) " to " (end) }
                        ", with " (count(causes.len(), "cause")) ". "
                        @if skipped > 0 { a href="?failures=0" { "Show the first failed jobs" } " " }
                        @if end < all.len() { a href={ "?failures=" (end) } { "Show the next failed jobs" } }
                    }
                }
                (failures.list(causes))
                (failures.further_trouble())
                @for (id, job) in self.queries.jobs_of(self.id).filter(|(id, _)| self.queries.is_failed_gate(*id) && all.iter().all(|(cause, _)| cause != id)) {
                    p.more { (job_link(id, job)) " has failed too, because it checks the results of these jobs." }
                }
            }
        })
    }
}

struct Failures<'a> {
    page: &'a RunPage<'a>,
    jobs: Vec<FailedJob<'a>>,
}

impl Failures<'_> {
    /// `failed_jobs` also counts those that were not read. Returns None for an ad hoc job, and if no failed job has
    /// run.
    fn answer(&self, failed_jobs: usize) -> Option<whose::Answer> {
        if self.page.run.repo.is_none() || self.jobs.iter().all(|failed| failed.job.attempts == 0) {
            return None;
        }
        let mut kinds = self.kinds();
        if self.jobs.len() < failed_jobs || self.jobs.iter().any(FailedJob::is_partly_classified) {
            kinds.insert(Kind::Unknown);
        }
        Some(whose::answer(&kinds, short_ref(self.page.run.event.compared_ref())))
    }

    fn kinds(&self) -> BTreeSet<Kind> {
        self.symptoms().iter().map(|symptom| self.kind(symptom)).collect()
    }

    fn symptoms(&self) -> Vec<Symptom<'_>> {
        let mut all = Vec::new();
        for (job, failed) in self.jobs.iter().enumerate() {
            let matrix = self.page.values_of(failed.id);
            all.extend(failed.error.as_deref().map(|message| Symptom { job, test: None, message, matrix }));
            if !failed.excerpt.tests.are_earlier {
                for (index, test) in failed.excerpt.tests.tests.iter().enumerate() {
                    all.push(Symptom {
                        job,
                        test: Some((&test.name, index)),
                        message: &test.message,
                        matrix,
                    });
                }
            }
        }
        // A cause is sorted and quoted by its first symptom.
        all.sort_by_key(|symptom| self.kind(symptom));
        all
    }

    fn test(&self, symptom: &Symptom<'_>) -> Option<&FailedTestView> {
        self.jobs[symptom.job].excerpt.tests.tests.get(symptom.test?.1)
    }

    fn kind_view(&self, symptom: &Symptom<'_>) -> Option<&FailureKindView> {
        self.test(symptom).map_or(&self.jobs[symptom.job].kind, |test| &test.kind).as_ref()
    }

    fn kind(&self, symptom: &Symptom<'_>) -> Kind {
        Kind::from_view(self.kind_view(symptom))
    }

    fn list(&self, causes: Vec<Cause<'_>>) -> Markup {
        let lines = if causes.len() == 1 { usize::MAX } else { SHORT_EXCERPT_LINES };
        // The many tests of one job must not push another job's only cause out of sight.
        let mut explained = BTreeSet::new();
        let (mut open, mut folded): (Vec<_>, Vec<_>) = causes.into_iter().partition(|cause| {
            let before = explained.len();
            explained.extend(cause.jobs());
            explained.len() > before
        });
        open.extend(folded.drain(..OPEN_CAUSES.saturating_sub(open.len()).min(folded.len())));
        let is_cut =
            folded.len() > MAX_FOLDED_CAUSES || self.jobs.iter().any(|job| job.excerpt.tests.has_more);
        html! {
            ul.rows { @for cause in &open { (self.cause(cause, lines)) } }
            @if !folded.is_empty() {
                details {
                    summary.more { (count(folded.len(), "more cause")) " in the same jobs" }
                    ul.rows { @for cause in folded.iter().take(MAX_FOLDED_CAUSES) { (self.cause(cause, lines)) } }
                }
            }
            @if is_cut { p.more { "More tests have failed than this page lists. The logs and reports have all of them." } }
        }
    }

    fn cause(&self, cause: &Cause<'_>, lines: usize) -> Markup {
        let first = &cause.symptoms[0];
        let failed = &self.jobs[first.job];
        let page = self.page;
        let can_rerun =
            cause.jobs().len() == 1 && page.run.outcome.is_some() && !page.queries.is_side_run(page.id);
        let wordings =
            Vec::from_iter(cause.other_wordings().into_iter().map(|text| html! { pre { (text) } }));
        html! {
            li.cause {
                div.cause-head {
                    div { (self.jobs_of(cause)) }
                    div.actions {
                        @if failed.job.attempts > 0 { a.button href={ "/jobs/" (failed.id) } { "Open log" } }
                        @if can_rerun { (page.job_button(failed.id, "rerun", "Rerun job")) }
                    }
                }
                (self.kind_labels(cause))
                @if first.test.is_some() {
                    (self.tests(cause))
                } @else if is_unstarted_deployment(failed.job) {
                    div.failure-kind { "Not deployed: " (page.reason(failed.id).unwrap_or_default()) }
                } @else {
                    div.muted { (page.reason(failed.id).unwrap_or_default()) }
                    @if failed.lacks_log { div { "The log is gone or could not be read in time, so the error is not known." } }
                    (failed.excerpt.draw(lines))
                    (self.other_contexts(cause))
                    (self.earlier_tests(cause))
                }
                @if !wordings.is_empty() { div.muted { "With other matrix values:" } (fold(&wordings, "more message")) }
            }
        }
    }

    /// The tests share their message, but each has its own details.
    fn tests(&self, cause: &Cause<'_>) -> Markup {
        let mut all = Vec::new();
        for symptom in cause.tests() {
            let Some(test) = self.test(symptom) else { continue };
            let output = if all.is_empty() { test_output(test) } else { test_details(test) };
            all.push(html! { div.failed-test { (self.test_name(&self.jobs[symptom.job], test)) (output) } });
        }
        fold(&all, "more failed test")
    }

    /// A general error, such as "Build failed", may follow different faults.
    fn other_contexts(&self, cause: &Cause<'_>) -> Markup {
        let mut seen = BTreeSet::new();
        let all = cause
            .symptoms
            .iter()
            .map(|one| &self.jobs[one.job])
            .map(|job| (job, job.excerpt.text_before_error()));
        let distinct = all.filter(|(_, text)| seen.insert(stable_text(text)));
        let others = Vec::from_iter(distinct.skip(1).filter(|(_, text)| !text.is_empty()));
        html! {
            @if !others.is_empty() {
                details.failed-test open[others.len() == 1] {
                    summary.muted { "Other jobs printed different lines before this error" }
                    @for (failed, text) in &others { a href=(failed.excerpt.page) { (job_name(failed.job)) } pre { (text) } }
                }
            }
        }
    }

    /// Names what else went wrong in the jobs. Only a job's first failed step has a cause and a kind.
    fn further_trouble(&self) -> Markup {
        let mut by_trouble = BTreeMap::<_, Vec<_>>::new();
        for failed in &self.jobs {
            let link = |query: &str| html! { a.name href={ (failed.excerpt.page) (query) } { (job_name(failed.job)) } " " };
            for (number, name) in &failed.excerpt.later_steps {
                by_trouble
                    .entry(format!("The step “{name}” failed too"))
                    .or_default()
                    .push(link(&format!("&step={number}")));
            }
            if failed.has_other_trouble && failed.excerpt.later_steps.is_empty() {
                by_trouble
                    .entry("More than the tests may have failed".to_owned())
                    .or_default()
                    .push(link(""));
            }
        }
        html! { @for (trouble, jobs) in &by_trouble { div.more { (trouble) ", in " (fold(jobs, "more job")) } } }
    }

    fn jobs_of(&self, cause: &Cause<'_>) -> Markup {
        let mut jobs = Vec::from_iter(cause.jobs().into_iter().map(|index| &self.jobs[index]));
        jobs.sort_by_key(|failed| failed.id);
        let links = html! {
            @for (index, failed) in jobs.iter().enumerate() {
                @if index > 0 { ", " }
                a.name href={ "/jobs/" (failed.id) } { (shorten(job_name(failed.job), 120)) }
            }
        };
        html! {
            @if jobs.len() > OPEN_NAMES { details { summary { (self.describe_jobs(&jobs)) } (links) } }
            @else if jobs.len() > 1 { (self.describe_jobs(&jobs)) ": " (links) }
            @else { (links) }
        }
    }

    /// Says what the jobs have in common, such as "All 15 jobs of test with db: mysql".
    fn describe_jobs(&self, jobs: &[&FailedJob<'_>]) -> Markup {
        let page = self.page;
        let matrices = BTreeSet::from_iter(jobs.iter().map(|failed| page.matrix_of(failed.id)));
        let members = matrices.iter().flatten().flat_map(|id| page.queries.group_members(*id));
        let all = Vec::from_iter(members.map(|(id, _)| page.values_of(id)));
        let shared =
            shared_values(&Vec::from_iter(jobs.iter().map(|failed| page.values_of(failed.id))), &all);
        let alike =
            all.iter().filter(|member| shared.iter().all(|(key, value)| member.get(*key) == Some(*value)));
        let are_members = jobs.iter().all(|failed| page.matrix_values.contains_key(&failed.id));
        let only_matrix =
            matrices.first().filter(|_| matrices.len() == 1).and_then(|id| page.queries.job((*id)?));
        html! {
            b {
                @if are_members && alike.count() == jobs.len() { "All " }
                (count(jobs.len(), "job"))
                @if let Some(matrix) = only_matrix { " of " (job_name(matrix)) }
            }
            @if !shared.is_empty() { " with" }
            @for (key, value) in &shared { " " span.tag { (key) ": " (shorten(value, 60)) } }
        }
    }

    /// One cause can be new in one job, and old in another.
    fn kind_labels(&self, cause: &Cause<'_>) -> Markup {
        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        for symptom in &cause.symptoms {
            by_kind.entry(self.kind(symptom)).or_default().push(symptom);
        }
        let has_many_tests = cause.tests().len() > 1;
        html! {
            @for symptoms in by_kind.values() {
                @if let Some(kind) = self.kind_view(symptoms[0]) {
                    div.failure-kind data-kind=(kind.name) {
                        (self.test(symptoms[0]).and_then(FailedTestView::describe_history).unwrap_or_else(|| kind.description.clone()))
                        @if by_kind.len() > 1 {
                            @let names = BTreeSet::from_iter(symptoms.iter().map(|one| match one.test {
                                Some((name, _)) if has_many_tests => name,
                                _ => job_name(self.jobs[one.job].job),
                            }));
                            span { " (" (shorten(&Vec::from_iter(names).join(", "), 200)) ")" }
                        }
                    }
                }
            }
        }
    }

    /// Lists the tests that failed in a step that was allowed to.
    fn earlier_tests(&self, cause: &Cause<'_>) -> Markup {
        let mut tests = BTreeMap::new();
        for failed in cause.jobs().into_iter().map(|index| &self.jobs[index]) {
            for test in failed.excerpt.tests.tests.iter().filter(|_| failed.excerpt.tests.are_earlier) {
                tests.entry(&test.name).or_insert((failed, test));
            }
        }
        html! {
            @if !tests.is_empty() {
                details {
                    summary.muted { (count(tests.len(), "failed test")) " in earlier steps" }
                    @for (failed, test) in tests.values() {
                        div.failed-test {
                            (self.test_name(failed, test))
                            div.muted { (test.describe_history().unwrap_or_default()) }
                            (test_output(test))
                        }
                    }
                }
            }
        }
    }

    fn test_name(&self, failed: &FailedJob<'_>, test: &FailedTestView) -> Markup {
        let source = || self.page.source.as_ref()?.line(test.path.as_ref()?, test.line);
        html! {
            div {
                a.name href={ (failed.excerpt.page) @if let Some(line) = test.log_line { "&line=" (line) } } { (test.name) }
                span.muted {
                    @if let Some(location) = test.location() {
                        " · " @if let Some(href) = source() { a href=(href) { code { (location) } } } @else { code { (location) } }
                    }
                    @if let Some(repo) = &self.page.view.repo { " · " a href=(test_history::url(repo, &test.name)) { "History" } }
                }
            }
        }
    }
}

fn test_output(test: &FailedTestView) -> Markup {
    html! { @if !test.message.is_empty() { pre { (test.message) } } (test_details(test)) }
}

fn test_details(test: &FailedTestView) -> Markup {
    let printed = Vec::from_iter(test.output.iter().map(|line| line.text.as_str())).join("\n");
    let details = if test.details.is_empty() { &printed } else { &test.details };
    html! {
        @if !details.is_empty() && *details != test.message {
            details open[test.message.is_empty()] { summary.muted { "Details" } pre { (details) } }
        }
    }
}

fn fold(items: &[Markup], noun: &str) -> Markup {
    let (open, folded) = items.split_at(items.len().min(OPEN_NAMES));
    html! {
        @for item in open { (item) }
        @if !folded.is_empty() { details { summary.muted { (count(folded.len(), noun)) } @for item in folded { (item) } } }
    }
}
