//! Reads the test results of attempts, and compares them between runs (docs/adr/0043).

mod added_workflows;
mod evidence;
mod history;
mod messages;
mod one_test;
mod statistics;
mod stored;

use diagnosis::FailedTests;
use domain::{AttemptId, Outcome};

pub(crate) use self::history::{Base, MAX_COMPARED};
use self::history::{History, JobAttempt};
use self::stored::read;
use crate::dto::{FailedTestView, FailureKindView};
use crate::query::RunQueries;
use crate::services::Api;
pub use added_workflows::AddedWorkflows;
pub use messages::stable_text;
pub use one_test::{TestHistory, TestOutcome, TestResult};
pub(crate) use statistics::statistics;

const MAX_LISTED_TESTS: usize = 100;

/// How an attempt has failed. A kept attempt's record does not say so yet.
#[derive(Clone, Copy)]
pub struct JobFailure {
    pub outcome: Outcome,
    /// The index of the step that failed it.
    pub step: Option<usize>,
}

#[derive(Default)]
pub struct FailedTestList {
    /// Those that also fail on the base branch come last.
    pub tests: Vec<FailedTestView>,
    pub has_more: bool,
    /// Whether a later step has failed the job for another reason.
    pub are_earlier: bool,
    /// The log line with the message of the first test, or else of the first one in the log.
    pub log_line: Option<u64>,
    /// The kind of the job's failure, unless the tests explain it.
    pub job_kind: Option<FailureKindView>,
}

/// Returns an attempt's failed tests with their history. Its reports take precedence over what was found in its log.
pub async fn failed_tests(
    api: &Api,
    queries: &RunQueries,
    id: AttemptId,
    in_log: FailedTests,
    failure: Option<JobFailure>,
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
    // The log may name fewer tests than a report that is out of reach.
    let has_more = has_more || reported.is_some_and(|summary| summary.failed as usize > tests.len());
    let are_earlier = is_from_reports && reported.is_some_and(|summary| summary.first_failed.is_empty());
    // Reported tests explain the failure even if their blob is out of reach.
    let has_tests = !tests.is_empty() || reported.is_some();
    let unexplained =
        failure.filter(|failure| !has_tests || are_earlier || failure.outcome != Outcome::Failed);
    let job_kind = Box::pin(classify(api, queries, id, &mut tests, is_from_reports, unexplained)).await;
    tests.sort_by_key(|test| test.base.as_ref().is_some_and(|base| base.failing_since.is_some()));
    let log_line = tests.first().and_then(|test| test.log_line).or(first_in_log);
    FailedTestList { tests, has_more, are_earlier, log_line, job_kind }
}

/// Sets the kinds of the tests, and returns that of `failure`.
async fn classify(
    api: &Api,
    queries: &RunQueries,
    id: AttemptId,
    tests: &mut [FailedTestView],
    is_from_reports: bool,
    failure: Option<JobFailure>,
) -> Option<FailureKindView> {
    if tests.is_empty() && failure.is_none() {
        return None;
    }
    let run = queries.run(id.job.run)?;
    let own = JobAttempt { id, run, key: &queries.job(id.job)?.key, attempt: queries.attempt(id)? };
    // An ad hoc job has no change and no history.
    if run.repo.is_none() {
        return (own.attempt.outcome == Some(Outcome::Lost)).then(FailureKindView::for_lost_attempt);
    }
    let base = Base::find(queries, run);
    // The search has its own timeout, after which it still returns the runs in memory.
    let others = queries.runs(api).runs_to_compare(id.job.run, run).await;
    let mut history = History::select(own, &base, &others);
    history.find_added_workflow(api).await;
    if !tests.is_empty() {
        history.read_outcomes(&others.queries.storage(api)).await;
    }
    for test in tests {
        history.classify_test(test, is_from_reports);
    }
    failure.map(|failure| history.classify_job(failure.step))
}
