//! Finds the flakiest and slowest tests of a repository, and the times of its workflows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::{TestOutcomes, TestedCode, test_fingerprint};
use domain::{Outcome, RepoId, Run, RunId, TestResults, TestSummary, TrustLevel};
use futures::future::join_all;
use replication::ClusterStorage;
use tokio::time::{Instant, timeout_at};

use super::history::{JobAttempt, groups_that_may_show_flakes};
use super::stored::read;
use crate::dto::{FlakyTestView, RepoTestsView, SlowTestView, WorkflowTimesView};
use crate::query::{Queries, RunList, RunQueries, RunSearch};
use crate::services::Api;

/// How many of a repository's latest runs are compared.
pub(super) const SEARCHED_RUNS: usize = cluster_state::RUNS_IN_MEMORY;
const MAX_LISTED: usize = 20;
const MAX_TIMES: usize = 40;
/// Limits the blobs that are read for the flaky tests, and those for the slow ones.
pub(super) const MAX_READS: usize = 50;
/// A page waits for this, and a node with results may be down.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn statistics(api: &Api, queries: &Queries, repo: RepoId) -> RepoTestsView {
    let newest = queries.runs(api).search_available(&[RunSearch::in_repo(repo, SEARCHED_RUNS)]).await;
    let queries = &newest.queries;
    let storage = &queries.storage(api);
    let runs = counted_runs(&newest);
    let attempts = counted_attempts(queries, &runs);
    let deadline = Instant::now() + TIMEOUT;
    let ((flaky, unread), (slowest, more_unread)) =
        futures::join!(flaky(storage, &attempts, deadline), slowest(storage, &attempts, deadline));
    RepoTestsView {
        repo: queries.repo(repo).map(|repo| repo.name.to_string()).unwrap_or_default(),
        runs: runs.len() as u32,
        flaky,
        slowest,
        workflows: times(queries, &runs),
        unread: (unread + more_unread) as u32,
    }
}

/// Outsiders must not be able to put text on the repository's pages.
pub(super) fn counted_runs(all: &RunList) -> Vec<(RunId, &Run)> {
    all.iter().filter(|(_, run)| run.event.trust() >= TrustLevel::Branch && run.event.is_real()).collect()
}

pub(super) fn counted_attempts<'a>(
    queries: &'a RunQueries,
    runs: &[(RunId, &'a Run)],
) -> Vec<JobAttempt<'a>> {
    let mut attempts = Vec::new();
    for &(id, run) in runs {
        for (job, record) in queries.jobs_of(id) {
            let counted = queries.attempts_of(job).filter(|(id, _)| queries.is_test_evidence(**id));
            attempts.extend(counted.map(|(id, attempt)| JobAttempt {
                id: *id,
                run,
                key: &record.key,
                attempt,
            }));
        }
    }
    attempts
}

/// Returns each job's last attempt with a test report.
pub(super) fn last_reports<'a>(newest_first: &[JobAttempt<'a>]) -> Vec<JobAttempt<'a>> {
    let mut seen = BTreeSet::new();
    let has_report =
        |one: &&JobAttempt<'_>| one.attempt.test_summary().is_some_and(|summary| summary.is_from_reports);
    newest_first
        .iter()
        .filter(has_report)
        .filter(|one| seen.insert((&one.run.path, one.key)))
        .copied()
        .collect()
}

/// Also returns how many results could not be read.
async fn flaky(
    storage: &ClusterStorage,
    newest_first: &[JobAttempt<'_>],
    deadline: Instant,
) -> (Vec<FlakyTestView>, usize) {
    let mut on_commit = BTreeMap::<_, Vec<_>>::new();
    for one in newest_first {
        on_commit.entry((one.key, TestedCode::from_run(one.run))).or_default().push(*one);
    }
    let groups = groups_that_may_show_flakes(on_commit.into_values());
    let mut found = BTreeMap::<String, (JobAttempt<'_>, BTreeSet<&str>)>::new();
    let mut reads = 0;
    let mut unread = 0;
    for group in groups {
        let stored = group.iter().filter(|one| has_listed_tests(one)).count();
        reads += stored;
        if reads > MAX_READS {
            unread += stored;
            continue;
        }
        let all = join_all(group.iter().map(|one| timeout_at(deadline, read_lists(storage, one)))).await;
        let all = Vec::from_iter(group.iter().zip(all).filter_map(|(one, read)| Some((one, read.ok()??))));
        unread += group.len() - all.len();
        let outcomes =
            Vec::from_iter(all.iter().map(|(one, results)| TestOutcomes::from_results(one.attempt, results)));
        let others = Vec::from_iter(&outcomes);
        for ((one, results), own) in all.iter().zip(&outcomes) {
            let hashes = BTreeSet::from_iter(own.flaky_among(&others).into_iter().map(|test| test.name));
            let names = results.failed.iter().map(|test| &test.name).chain(&results.flaky);
            for name in names.filter(|name| hashes.contains(&test_fingerprint(name, None).name)) {
                let (_, commits) = found.entry(name.clone()).or_insert_with(|| (**one, BTreeSet::new()));
                commits.insert(&one.run.event.commit);
            }
        }
    }
    let view = |(name, (last, commits)): (String, (JobAttempt<'_>, BTreeSet<&str>))| FlakyTestView {
        name,
        commits: commits.len() as u32,
        job: last.key.to_owned(),
        run: last.id.job.run.to_string(),
    };
    let mut all = Vec::from_iter(found.into_iter().map(view));
    all.sort_by_key(|test| Reverse(test.commits));
    all.truncate(MAX_LISTED);
    (all, unread)
}

fn has_listed_tests(one: &JobAttempt<'_>) -> bool {
    one.attempt.test_summary().is_some_and(TestSummary::has_failed_or_flaky)
}

/// Reads the blob only if it lists failed or flaky tests.
async fn read_lists(storage: &ClusterStorage, one: &JobAttempt<'_>) -> Option<TestResults> {
    if has_listed_tests(one) { read(storage, one.attempt).await.ok() } else { Some(TestResults::default()) }
}

/// Also returns how many results could not be read.
async fn slowest(
    storage: &ClusterStorage,
    newest_first: &[JobAttempt<'_>],
    deadline: Instant,
) -> (Vec<SlowTestView>, usize) {
    let last = last_reports(newest_first);
    let results =
        join_all(last.iter().take(MAX_READS).map(|one| timeout_at(deadline, read(storage, one.attempt))))
            .await;
    let mut all = Vec::new();
    let mut unread = last.len();
    for (one, results) in last.iter().zip(results) {
        let Ok(Ok(results)) = results else { continue };
        unread -= 1;
        all.extend(results.slowest.into_iter().map(|(name, millis)| SlowTestView {
            name,
            millis,
            job: one.key.to_owned(),
        }));
    }
    all.sort_by_key(|test| Reverse(test.millis));
    // The members of a matrix run the same tests.
    let mut names = BTreeSet::new();
    all.retain(|test| names.insert(test.name.clone()));
    all.truncate(MAX_LISTED);
    (all, unread)
}

/// The wait for a reviewer is not the time of the workflow.
fn times(queries: &RunQueries, newest_first: &[(RunId, &Run)]) -> Vec<WorkflowTimesView> {
    let mut by_path = BTreeMap::<&str, Vec<u64>>::new();
    for (id, run) in newest_first.iter().rev() {
        if run.outcome == Some(Outcome::Succeeded) && run.rerun_of.is_none() {
            let end = queries.end_before_reviews(*id).unwrap_or(run.finished_at);
            by_path.entry(&run.path).or_default().push(end.millis_since(run.created_at));
        }
    }
    let view = |(path, all): (&str, Vec<u64>)| {
        let millis = all[all.len().saturating_sub(MAX_TIMES)..].to_vec();
        let (older, newer) = millis.split_at(if millis.len() < 4 { 0 } else { millis.len() / 2 });
        let median_millis = upper_median(newer).unwrap_or(0);
        let earlier_median_millis = upper_median(older);
        WorkflowTimesView { path: path.to_owned(), millis, median_millis, earlier_median_millis }
    };
    by_path.into_iter().map(view).collect()
}

fn upper_median(all: &[u64]) -> Option<u64> {
    let mut sorted = all.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}
