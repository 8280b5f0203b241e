//! Follows one test through a repository's latest runs.
//!
//! Attempts list only their failed, flaky and slowest tests. So a job counts as running the test once it has listed it.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{TestOutcomes, TestedCode, test_fingerprint};
use domain::{AttemptId, Outcome, RepoId, Run, RunId, TestFingerprint, TestResults};
use futures::future::join_all;
use replication::ClusterStorage;
use tokio::time::{Instant, timeout_at};

use super::history::{JobAttempt, MAX_COMPARED};
use super::statistics::{MAX_READS, SEARCHED_RUNS, TIMEOUT, counted_attempts, counted_runs, last_reports};
use super::stored::read;
use crate::query::{Queries, RunQueries, RunSearch};
use crate::services::Api;

pub struct TestHistory {
    pub queries: RunQueries,
    /// How many runs were searched.
    pub runs: usize,
    /// Newest first.
    pub results: Vec<TestResult>,
    /// How many attempts have failed tests whose names could not be read.
    pub unread: usize,
}

pub struct TestResult {
    pub attempt: AttemptId,
    /// A rerun of an old commit belongs where its first run is.
    pub first_run: RunId,
    /// False if the workflow's last finished run on the same ref lacks the job, which may have been renamed.
    pub has_current_job: bool,
    pub outcome: TestOutcome,
    /// Only the newest [`TestHistory::DETAILED`] failures have one.
    pub message: String,
    /// Known if the result is among the newest, and the test among the attempt's slowest.
    pub millis: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TestOutcome {
    Failed,
    /// It failed, and has also passed on the same code.
    Flaked,
    /// It passed, was skipped, or did not exist.
    NotFailed,
}

impl TestHistory {
    /// This many of the newest failures, and as many other results, are read in full.
    pub const DETAILED: usize = 30;

    pub async fn find(api: &Api, queries: &Queries, repo: RepoId, name: &str) -> Self {
        let newest = queries.runs(api).search_available(&[RunSearch::in_repo(repo, SEARCHED_RUNS)]).await;
        let runs = counted_runs(&newest);
        let mut attempts = counted_attempts(&newest.queries, &runs);
        attempts.retain(|one| one.attempt.outcome.is_some_and(|outcome| outcome != Outcome::Cancelled));
        attempts.sort_by_key(|one| std::cmp::Reverse((one.run.number, one.id.number)));
        let mut search = TestSearch {
            name,
            test: test_fingerprint(name, None),
            storage: newest.queries.storage(api),
            deadline: Instant::now() + TIMEOUT,
            blobs: BTreeMap::new(),
        };
        let mut wanted = search.unlisted(&attempts);
        wanted.truncate(MAX_READS);
        wanted.extend(last_reports(&attempts).into_iter().take(MAX_READS));
        search.read(wanted).await;
        let outcomes = search.outcomes(&attempts);
        search.read(detailed(&outcomes)).await;
        let current = current_jobs(&newest.queries, &runs);
        let results = outcomes.iter().map(|(one, outcome)| TestResult {
            attempt: one.id,
            first_run: newest.queries.first_run_id(one.id.job.run),
            has_current_job: current
                .get(&(&*one.run.path, one.run.event.git_ref.as_str()))
                .is_none_or(|keys| one.run.outcome.is_none() || keys.contains(one.key)),
            outcome: *outcome,
            message: search.message(one.id).unwrap_or_default(),
            millis: search.millis(one.id),
        });
        Self {
            queries: newest.queries.clone(),
            runs: runs.len(),
            results: results.collect(),
            unread: search.unlisted(&attempts).len(),
        }
    }
}

/// Returns the keys of the jobs in the last finished run of each workflow and ref.
fn current_jobs<'a>(
    queries: &'a RunQueries,
    newest_first: &[(RunId, &'a Run)],
) -> BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>> {
    let mut jobs = BTreeMap::new();
    for &(id, run) in newest_first {
        if run.outcome.is_some() && run.rerun_of.is_none() && run.jobs > 0 {
            let keys = || queries.jobs_of(id).map(|(_, job)| &*job.key).collect();
            jobs.entry((&*run.path, run.event.git_ref.as_str())).or_insert_with(keys);
        }
    }
    jobs
}

fn detailed<'a>(outcomes: &[(JobAttempt<'a>, TestOutcome)]) -> Vec<JobAttempt<'a>> {
    let (failures, others): (Vec<_>, Vec<_>) =
        outcomes.iter().copied().partition(|(_, outcome)| *outcome != TestOutcome::NotFailed);
    let both = [failures, others].into_iter().flat_map(|all| all.into_iter().take(TestHistory::DETAILED));
    both.map(|(one, _)| one).collect()
}

struct TestSearch<'a> {
    name: &'a str,
    test: TestFingerprint,
    storage: ClusterStorage,
    deadline: Instant,
    blobs: BTreeMap<AttemptId, TestResults>,
}

impl<'a> TestSearch<'a> {
    async fn read(&mut self, mut wanted: Vec<JobAttempt<'a>>) {
        let mut seen = BTreeSet::from_iter(self.blobs.keys().copied());
        wanted.retain(|one| seen.insert(one.id));
        let mut reads = Vec::new();
        for one in &wanted {
            reads.push(timeout_at(self.deadline, read(&self.storage, one.attempt)));
        }
        let results = join_all(reads).await;
        self.blobs
            .extend(wanted.iter().zip(results).filter_map(|(one, read)| Some((one.id, read.ok()?.ok()?))));
    }

    fn outcomes_in(&self, one: &JobAttempt<'a>) -> Option<TestOutcomes<'a>> {
        let from_blob =
            self.blobs.get(&one.id).map(|results| TestOutcomes::from_results(one.attempt, results));
        from_blob.or_else(|| TestOutcomes::from_record(one.attempt))
    }

    /// Returns the attempts whose failed tests are only in a blob that was not read.
    fn unlisted(&self, attempts: &[JobAttempt<'a>]) -> Vec<JobAttempt<'a>> {
        attempts.iter().copied().filter(|one| self.outcomes_in(one).is_none()).collect()
    }

    /// Leaves out the attempts that say nothing about the test, as after a compiler's error.
    fn outcomes(&self, attempts: &[JobAttempt<'a>]) -> Vec<(JobAttempt<'a>, TestOutcome)> {
        let was_retried =
            |own: &TestOutcomes<'_>| own.flaky_among(&[]).iter().any(|it| it.name == self.test.name);
        let mut all = Vec::from_iter(attempts.iter().filter_map(|one| Some((*one, self.outcomes_in(one)?))));
        // For each job, whether it has the test's name from reports.
        let mut jobs = BTreeMap::new();
        for (one, own) in &all {
            if own.failure_of(self.test).is_some() || was_retried(own) || self.millis(one.id).is_some() {
                let is_from_reports = one.attempt.test_summary().is_some_and(|tests| tests.is_from_reports);
                jobs.entry((&one.run.path, one.key)).or_insert(is_from_reports);
            }
        }
        all.retain(|(one, _)| jobs.contains_key(&(&one.run.path, one.key)));
        let mut by_code = BTreeMap::<_, Vec<_>>::new();
        for (one, own) in &all {
            by_code.entry((one.key, TestedCode::from_run(one.run))).or_default().push(own);
        }
        let mut outcomes = Vec::new();
        for (one, own) in &all {
            let mut same_code = by_code[&(one.key, TestedCode::from_run(one.run))].iter().take(MAX_COMPARED);
            let outcome = match own.failure_of(self.test) {
                Some(test) if same_code.any(|other| other.has_passed(test, one.attempt)) => {
                    TestOutcome::Flaked
                }
                Some(_) => TestOutcome::Failed,
                None if was_retried(own) => TestOutcome::Flaked,
                None if own.is_complete(jobs[&(&one.run.path, one.key)]) => TestOutcome::NotFailed,
                None => continue,
            };
            outcomes.push((*one, outcome));
        }
        outcomes
    }

    fn millis(&self, attempt: AttemptId) -> Option<u32> {
        self.blobs
            .get(&attempt)?
            .slowest
            .iter()
            .find(|(name, _)| name == self.name)
            .map(|(_, millis)| *millis)
    }

    fn message(&self, attempt: AttemptId) -> Option<String> {
        Some(self.blobs.get(&attempt)?.failed.iter().find(|test| test.name == self.name)?.message.clone())
    }
}
