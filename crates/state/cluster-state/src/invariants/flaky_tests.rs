//! The invariants of flaky tests and their retries.

use std::collections::BTreeMap;

use domain::{AttemptId, Flake};

use super::{Check, violation};
use crate::ClusterState;

/// K-1: the flakes of each test and the flaky tests of each repository stay within their limits.
pub(super) fn flakes_are_bounded(state: &ClusterState) -> Check {
    let mut counts = BTreeMap::<_, usize>::new();
    for ((repo, _), flakes) in state.flaky_tests.iter() {
        let tests = counts.entry(*repo).or_default();
        *tests += 1;
        if *tests > Flake::MAX_TESTS_PER_REPO || !(1..=Flake::MAX_PER_TEST).contains(&flakes.len()) {
            return violation("K-1", format!("flaky test {tests} of {repo} has {} flakes", flakes.len()));
        }
    }
    Ok(())
}

/// K-2: no attempt with a mark was retried for flaky tests.
pub(super) fn retried_jobs_are_repeatable(state: &ClusterState) -> Check {
    for (id, job) in state.jobs.iter() {
        let retried = state.flaky_attempt(*id, job).map(|number| AttemptId { job: *id, number });
        if retried.and_then(|id| state.attempts.get(&id)).is_some_and(|attempt| attempt.mark.is_some()) {
            return violation("K-2", format!("job {id} was retried after its mark"));
        }
    }
    Ok(())
}
