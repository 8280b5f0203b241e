//! Reads the test results of attempts, and compares them between runs (docs/adr/0043).

mod history;
mod statistics;

use std::collections::BTreeSet;
use std::io;

use diagnosis::FailedTests;
use domain::{Attempt, AttemptId, EventKind, Outcome, Run, TestResults, TestSummary};
use futures::TryStreamExt;
use replication::ClusterStorage;
use storage::blobs::Source as _;

use crate::dto::FailedTestView;
use crate::query::RunQueries;
use crate::services::Api;
pub(crate) use statistics::statistics;

const MAX_LISTED_TESTS: usize = 100;
/// The limits of the lists keep a blob far below this.
const MAX_RESULTS_BYTES: usize = 16 << 20;

#[derive(Default)]
pub struct FailedTestList {
    /// Those that also fail on the base branch come last.
    pub tests: Vec<FailedTestView>,
    pub has_more: bool,
    /// Whether a later step has failed the job for another reason.
    pub are_earlier: bool,
    /// The log line with the message of the first test, or else of the first one in the log.
    pub log_line: Option<u64>,
}

/// Returns an attempt's failed tests with their history. Its reports take precedence over what was found in its log.
pub async fn failed_tests(
    api: &Api,
    queries: &RunQueries,
    id: AttemptId,
    in_log: FailedTests,
) -> FailedTestList {
    let Some(attempt) = queries.attempt(id) else { return FailedTestList::default() };
    let first_in_log = in_log.tests.first().map(|test| test.log_line);
    let reported = attempt.test_summary().filter(|summary| summary.is_from_reports && summary.failed > 0);
    let results = if reported.is_some() { read(&queries.storage(api), attempt).await.ok() } else { None };
    let (mut tests, has_more, is_from_reports): (Vec<_>, _, _) = match reported.zip(results) {
        Some((summary, results)) => {
            let listed = results.failed.into_iter().take(MAX_LISTED_TESTS);
            (listed.map(FailedTestView::from).collect(), summary.failed as usize > MAX_LISTED_TESTS, true)
        }
        None => (in_log.tests.into_iter().map(FailedTestView::from).collect(), in_log.has_more, false),
    };
    history::add(api, queries, id, is_from_reports, &mut tests).await;
    tests.sort_by_key(|test| test.base.as_ref().is_some_and(|base| base.failing_since.is_some()));
    let are_earlier = is_from_reports && reported.is_some_and(|summary| summary.first_failed.is_empty());
    let log_line = tests.first().and_then(|test| test.log_line).or(first_in_log);
    FailedTestList { tests, has_more, are_earlier, log_line }
}

async fn read(storage: &ClusterStorage, attempt: &Attempt) -> io::Result<TestResults> {
    let blob = attempt.test_results().ok_or(io::ErrorKind::NotFound)?;
    let pieces: Vec<_> = storage.read(blob, 0..blob.size).await?.try_collect().await?;
    Ok(codec::decode(&pieces.concat(), MAX_RESULTS_BYTES)?)
}

/// Returns what runs must have in common to run the same tests on the same code.
fn same_work(run: &Run) -> (&str, &'static str, &str) {
    let event = &run.event;
    let inputs = if event.kind == EventKind::WorkflowDispatch { &event.payload } else { "" };
    (event.ref_and_commit().1, event.kind.as_str(), inputs)
}

/// What a finished attempt says about single tests.
struct Verdicts<'a> {
    attempt: &'a Attempt,
    failed: BTreeSet<String>,
    flaky: Vec<String>,
}

impl<'a> Verdicts<'a> {
    /// Returns whether [`Self::read`] needs a blob.
    fn are_stored(attempt: &Attempt) -> bool {
        attempt.test_summary().is_some_and(|summary| summary.failed > 0 || summary.flaky > 0)
    }

    async fn read(storage: &ClusterStorage, attempt: &'a Attempt) -> io::Result<Self> {
        let results =
            if Self::are_stored(attempt) { read(storage, attempt).await? } else { TestResults::default() };
        Ok(Self {
            attempt,
            failed: results.failed.into_iter().map(|test| test.name).collect(),
            flaky: results.flaky,
        })
    }

    /// Returns None if that is unknown, as after a compiler's error. A log and a report may name one test
    /// differently, so `is_from_reports` says where the name is from.
    fn has_failed(&self, name: &str, is_from_reports: bool) -> Option<bool> {
        let is_listed = self.failed.contains(name);
        let is_complete = |summary: &TestSummary| {
            let is_cut = !summary.is_from_reports && self.failed.len() >= MAX_LISTED_TESTS;
            summary.is_from_reports == is_from_reports
                && self.failed.len() == summary.failed as usize
                && !is_cut
        };
        let is_known = match self.attempt.test_summary().filter(|summary| summary.failed > 0) {
            Some(summary) => is_listed || is_complete(summary),
            None => self.attempt.outcome == Some(Outcome::Succeeded),
        };
        is_known.then_some(is_listed)
    }

    /// Returns whether a test that failed in `other`, on the same commit, has passed here. A runner may stop at its
    /// first failure, so a failed attempt proves that only if it ran as many tests.
    fn has_passed(&self, name: &str, other: &Attempt) -> bool {
        let counts = |attempt: &Attempt| {
            let summary = attempt.test_summary().filter(|summary| summary.is_from_reports)?;
            Some((summary.total(), summary.skipped))
        };
        let ran_all = counts(other).is_some() && counts(self.attempt) == counts(other);
        let has_no_failure = self.attempt.test_summary().is_none_or(|summary| summary.failed == 0);
        match has_no_failure {
            true => ran_all || self.attempt.outcome == Some(Outcome::Succeeded),
            false => ran_all && self.has_failed(name, true) == Some(false),
        }
    }
}
