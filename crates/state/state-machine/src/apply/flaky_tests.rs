//! Records the tests that have both failed and passed on the same code.

use std::collections::BTreeSet;
use std::ops::Bound;

use cluster_state::{ClusterState, TestOutcomes, TestedCode};
use domain::{AttemptId, Capability, Flake, JobId, RepoId};

/// Limits the chain of reruns that is searched for the same code, and the repository's newest runs.
const SEARCHED_RUNS: usize = 32;

/// Compares an attempt that has just ended with the others of the same job and code.
pub(super) fn record_flakes(state: &mut ClusterState, id: AttemptId) {
    if !state.release.has(Capability::FailureKinds) {
        return;
    }
    let Some(repo) = state.repo_of(id.job.run).filter(|repo| state.repos.contains(repo)) else { return };
    for flake in find_flakes(state, repo, id) {
        insert_flake(state, repo, flake);
    }
}

fn find_flakes(state: &ClusterState, repo: RepoId, id: AttemptId) -> Vec<Flake> {
    let outcomes = |id: AttemptId| {
        let attempt = state.attempts.get(&id).filter(|attempt| attempt.outcome.is_some())?;
        TestOutcomes::from_record(attempt).filter(|_| state.is_test_evidence(id))
    };
    let Some(own) = outcomes(id) else { return Vec::new() };
    let mut found = Vec::new();
    for job in jobs_with_same_code(state, repo, id.job, own.attempt.test_summary().is_some()) {
        for (other_id, _) in state.attempts_of(job) {
            let Some(other) = outcomes(*other_id) else { continue };
            for test in own.flaky_among(&[&other]) {
                found.extend(state.flake_record(id, test));
            }
            for test in other.flaky_among(&[&own]) {
                found.extend(state.flake_record(*other_id, test));
            }
        }
    }
    found
}

/// Includes the job itself. Most jobs have no tests and are no reruns, and those cost no search.
fn jobs_with_same_code(state: &ClusterState, repo: RepoId, id: JobId, has_tests: bool) -> Vec<JobId> {
    let Some((run, job)) = state.runs.get(&id.run).zip(state.jobs.get(&id)) else { return Vec::new() };
    let repeated = std::iter::successors(run.rerun_of, |id| state.runs.get(id)?.rerun_of);
    let mut runs = BTreeSet::from_iter(repeated.take(SEARCHED_RUNS));
    if has_tests {
        runs.extend(state.runs_of([repo], Bound::Unbounded).take(SEARCHED_RUNS).map(|(id, _)| id));
    }
    runs.remove(&id.run);
    let code = TestedCode::from_run(run);
    runs.retain(|id| state.runs.get(id).is_some_and(|other| TestedCode::from_run(other) == code));
    let same = runs.into_iter().filter_map(|run| state.jobs_of(run).find(|(_, other)| other.key == job.key));
    same.map(|(id, _)| id).chain([id]).collect()
}

fn insert_flake(state: &mut ClusterState, repo: RepoId, flake: Flake) {
    let mut flakes = state.flakes_of(repo, flake.test).to_vec();
    match flakes.iter().position(|known| Flake { at: flake.at, ..*known } == flake) {
        Some(index) if flakes[index].at >= flake.at => return,
        Some(index) => flakes[index] = flake,
        None => flakes.push(flake),
    }
    flakes.sort_by_key(|flake| flake.at);
    let newest = &flakes[flakes.len().saturating_sub(Flake::MAX_PER_TEST)..];
    if state.flaky_tests.insert((repo, flake.test.name), newest.to_vec()).is_none() {
        evict_oldest_test(state, repo);
    }
}

fn evict_oldest_test(state: &mut ClusterState, repo: RepoId) {
    let tests = state.flaky_tests.range((repo, 0)..=(repo, u64::MAX));
    let ages = Vec::from_iter(tests.map(|(key, flakes)| (flakes.last().map(|flake| flake.at), *key)));
    if ages.len() > Flake::MAX_TESTS_PER_REPO
        && let Some((_, oldest)) = ages.iter().min()
    {
        state.flaky_tests.remove(oldest);
    }
}
