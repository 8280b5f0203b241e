//! The invariants of commits' verdicts.

use std::collections::BTreeSet;

use super::{Check, violation};
use crate::ClusterState;

/// V-1: a result is stored once, and only for a finished run that has left the state.
pub(super) fn stored_results_are_final(state: &ClusterState) -> Check {
    let mut seen = BTreeSet::new();
    for result in state.commits.iter().flat_map(|(_, record)| &record.results) {
        if result.outcome.is_none() || state.runs.contains(&result.id) || !seen.insert(result.id) {
            return violation(
                "V-1",
                format!("the result of run {} is stored too early, or twice", result.id),
            );
        }
    }
    Ok(())
}

/// V-2: a run whose failure was reported early is open, and can no longer succeed.
pub(super) fn failing_runs_cannot_succeed(state: &ClusterState) -> Check {
    for (id, ()) in state.failing_runs.iter() {
        if state.runs.get(id).is_none_or(|run| run.outcome.is_some()) || state.can_still_succeed(*id) {
            return violation("V-2", format!("run {id} counts as failing, but has ended or can succeed"));
        }
    }
    Ok(())
}
