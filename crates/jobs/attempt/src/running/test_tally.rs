//! Counts the tests of an attempt, and keeps the few that are of interest later. Pure.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use cluster_state::test_fingerprint;
use common::text::shorten;
use diagnosis::{FailedTests, FailureTrace, TestCase, TestStatus};
use domain::{Outcome, StepResult, TestFailure, TestFingerprints, TestResults, TestSummary, Timestamp};

use super::failure_excerpt::TestTexts;

const MAX_NAMES: usize = 1000;
/// Further failures keep only their name.
const MAX_DETAILED: usize = 100;
const MAX_SLOWEST: usize = 20;
/// The first failed test's name is in the state of every node.
const MAX_SUMMARY_CHARS: usize = 120;
/// The time of a report is rounded up, so it can be after the end of the step that wrote it.
const REPORT_TIME_SLACK_MS: u64 = 50;

#[derive(Default)]
pub struct Tally {
    summary: TestSummary,
    results: TestResults,
    slowest: BinaryHeap<Reverse<(u32, String)>>,
    /// When the latest report with a failure was written.
    last_failure_at: Option<Timestamp>,
    /// Whether a later step has failed the job with an error of its own.
    has_other_cause: bool,
    fingerprints: TestFingerprints,
    /// One for each failed test in `fingerprints`.
    traces: Vec<FailureTrace>,
    /// Whether tests may have failed that are not counted.
    is_incomplete: bool,
    /// The messages and then the output of the failed tests in the log, which `results` leaves out.
    logged_messages: Vec<String>,
}

impl Tally {
    pub fn add(&mut self, case: TestCase, written_at: Timestamp) {
        let TestCase { name, status, millis, message, location, details } = case;
        if status == TestStatus::Failed && self.traces.len() < TestFingerprints::MAX_TESTS {
            let file = location.as_ref().map_or("", |(file, _)| file.as_str());
            self.traces.push(FailureTrace::new(&name, [file, message.as_str(), details.as_str()]));
        }
        let Self { summary, results, slowest, last_failure_at, fingerprints, .. } = self;
        let list = match status {
            TestStatus::Failed => Some(&mut fingerprints.failed),
            TestStatus::Flaky => Some(&mut fingerprints.flaky),
            TestStatus::Passed | TestStatus::Skipped => None,
        };
        if let Some(list) = list.filter(|list| list.len() < TestFingerprints::MAX_TESTS) {
            list.push(test_fingerprint(&name, Some(message.as_str())));
        }
        summary.is_from_reports = true;
        let is_slow = slowest.len() < MAX_SLOWEST || slowest.peek().is_some_and(|least| least.0.0 < millis);
        if is_slow && millis > 0 {
            slowest.push(Reverse((millis, name.clone())));
            if slowest.len() > MAX_SLOWEST {
                slowest.pop();
            }
        }
        let count = match status {
            TestStatus::Passed => &mut summary.passed,
            TestStatus::Skipped => &mut summary.skipped,
            TestStatus::Flaky => {
                results.flaky.extend((results.flaky.len() < MAX_NAMES).then_some(name));
                &mut summary.flaky
            }
            TestStatus::Failed => {
                *last_failure_at = Some(written_at).max(*last_failure_at);
                match results.failed.len() {
                    0..MAX_DETAILED => results.failed.push(TestFailure { name, message, location, details }),
                    MAX_DETAILED..MAX_NAMES => {
                        results.failed.push(TestFailure { name, ..TestFailure::default() })
                    }
                    _ => {}
                }
                &mut summary.failed
            }
        };
        *count = count.saturating_add(1);
    }

    pub(super) fn has_failure_since(&self, start: Timestamp) -> bool {
        self.last_failure_at >= Some(start)
    }

    /// Replaces the reports by the tests in the failed step's log, if it has any. Keeps only their names, because the
    /// log has the rest.
    pub(super) fn take_cause_from_log(&mut self, found: FailedTests) {
        if found.tests.is_empty() {
            self.has_other_cause = true;
            return;
        }
        let failed = found.tests.iter().map(|test| test_fingerprint(&test.name, Some(test.message.as_str())));
        let fingerprints = TestFingerprints { failed: failed.collect(), ..TestFingerprints::default() };
        let traces = Vec::from_iter(found.tests.iter().map(|test| {
            let file = test.location.as_ref().map_or("", |(file, _)| file.as_str());
            let output = test.output.iter().map(|line| line.text.as_str());
            FailureTrace::new(&test.name, output.chain([file, test.message.as_str()]))
        }));
        let is_incomplete = found.has_more || self.summary.failed > 0;
        let output = found.tests.iter().flat_map(|test| &test.output).map(|line| &line.text);
        let logged_messages = found.tests.iter().map(|test| &test.message).chain(output).cloned().collect();
        let named =
            found.tests.into_iter().map(|test| TestFailure { name: test.name, ..TestFailure::default() });
        let results = TestResults { failed: named.collect(), ..TestResults::default() };
        let summary = TestSummary { failed: results.failed.len() as u32, ..TestSummary::default() };
        *self = Self {
            summary,
            results,
            fingerprints,
            traces,
            is_incomplete,
            logged_messages,
            ..Self::default()
        };
    }

    pub(super) fn texts(&self) -> TestTexts<'_> {
        let failed = &self.results.failed;
        let messages = self.logged_messages.iter().chain(failed.iter().map(|test| &test.message));
        TestTexts {
            names: failed.iter().map(|test| test.name.as_str()).collect(),
            messages: messages
                .map(String::as_str)
                .chain(failed.iter().flat_map(|test| test.details.lines()))
                .collect(),
            are_cause: !failed.is_empty() && !self.has_other_cause,
        }
    }

    /// Returns whether tests have failed, and are few enough to get fingerprints.
    pub(super) fn lists_failures(&self) -> bool {
        (1..=TestFingerprints::MAX_TESTS).contains(&(self.summary.failed as usize))
    }

    pub(super) fn compare_with_change(&mut self, changed_files: &[String]) {
        let tests = self.fingerprints.failed.iter().zip(&self.traces);
        let near = tests.filter(|(_, trace)| changed_files.iter().any(|file| trace.points_to(file)));
        self.fingerprints.near_change = Some(near.map(|(test, _)| test.name).collect());
    }

    /// Returns None if no test has failed or was flaky. `has_other_trouble` is what the steps do not show, such as an
    /// unreadable report.
    pub fn fingerprints(
        &self,
        steps: &[StepResult],
        has_other_trouble: bool,
    ) -> Option<Box<TestFingerprints>> {
        let is_cut = self.summary.failed as usize > TestFingerprints::MAX_TESTS;
        self.summary.has_failed_or_flaky().then(|| {
            Box::new(TestFingerprints {
                failed: if is_cut { Vec::new() } else { self.fingerprints.failed.clone() },
                flaky: self.fingerprints.flaky.clone(),
                are_only_cause: !is_cut && !has_other_trouble && self.explains_failed_steps(steps),
                near_change: self.fingerprints.near_change.clone(),
            })
        })
    }

    /// Returns whether only one step has failed, and the failed tests come from it.
    fn explains_failed_steps(&self, steps: &[StepResult]) -> bool {
        let failed =
            Vec::from_iter(steps.iter().filter(|step| step.outcome.is_some_and(Outcome::is_failure)));
        let [step] = failed[..] else { return false };
        let during_step = step.started_at..=step.finished_at.plus_millis(REPORT_TIME_SLACK_MS);
        let are_of_step =
            !self.summary.is_from_reports || self.last_failure_at.is_some_and(|at| during_step.contains(&at));
        let has_exited = step.outcome == Some(Outcome::Failed) && step.signal.is_none();
        are_of_step && has_exited && !self.has_other_cause && !self.is_incomplete
    }

    /// Returns None if there was no test.
    pub fn finish(self) -> Option<(TestSummary, TestResults)> {
        let Self { mut summary, mut results, slowest, has_other_cause, .. } = self;
        let slowest = slowest.into_sorted_vec().into_iter();
        results.slowest = slowest.map(|Reverse((millis, name))| (name, millis)).collect();
        let first = results.failed.first().filter(|_| !has_other_cause);
        summary.first_failed = first.map(|test| shorten(&test.name, MAX_SUMMARY_CHARS)).unwrap_or_default();
        (summary.total() > 0).then_some((summary, results))
    }
}
