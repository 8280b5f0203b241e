//! The invariants of the replicated state, numbered as in docs/internals/invariants.md. Unit tests, the
//! simulation and the chaos tests check them.

mod flaky_tests;
mod jobs;
mod nodes;
mod queue;
mod storage;
mod tables;
mod teams;
mod verdicts;
mod workers;

use std::hash::Hash;

use domain::JobId;
use table::Table;

use crate::ClusterState;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invariant {number} is broken: {found}")]
pub struct Violation {
    /// The number in docs/internals/invariants.md.
    pub number: &'static str,
    pub found: String,
}

type Check = Result<(), Violation>;

fn violation(number: &'static str, found: impl Into<String>) -> Check {
    Err(Violation { number, found: found.into() })
}

fn is_held(state: &ClusterState, id: &JobId) -> bool {
    state.jobs.get(id).is_some_and(|job| state.held.contains(&(job.node, *id)))
}

/// Calls `check(key, old record, new record)` for each record that was changed or removed. Cost: O(changes).
fn check_changes<K: Ord + Clone + Hash, V: Clone + Hash + PartialEq>(
    before: &Table<K, V>,
    after: &Table<K, V>,
    check: impl Fn(&K, &V, Option<&V>) -> Check,
) -> Check {
    let mut result = Ok(());
    after.changes_since(before, |key, old, new| {
        if let Some(old) = old.filter(|_| result.is_ok()) {
            result = check(key, old, new);
        }
    });
    result
}

/// Checks all invariants that concern a single state. Returns the first violation. Cost: O(state).
pub fn check_state(state: &ClusterState) -> Check {
    jobs::queue_is_the_queued_jobs(state)?;
    jobs::held_is_the_placed_and_running_jobs(state)?;
    jobs::at_most_one_open_attempt(state)?;
    jobs::no_job_before_its_needs(state)?;
    jobs::cancelled_runs_stop_their_jobs(state)?;
    jobs::open_job_counts_match(state)?;
    jobs::finished_runs_are_finished(state)?;
    nodes::nothing_is_held_by_a_lost_node(state)?;
    nodes::drain_records_are_consistent(state)?;
    tables::tables_agree(state)?;
    flaky_tests::flakes_are_bounded(state)?;
    flaky_tests::retried_jobs_are_repeatable(state)?;
    tables::records_have_their_owner(state)?;
    tables::ref_histories_are_bounded(state)?;
    nodes::member_names_are_unique(state)?;
    jobs::paused_runs_queue_no_jobs(state)?;
    jobs::undecided_is_the_deciding_jobs(state)?;
    jobs::concurrency_members_are_unfinished(state)?;
    jobs::waiting_jobs_are_held(state)?;
    jobs::risky_repeats_have_an_approval(state)?;
    jobs::shadows_queue_no_deployments(state)?;
    jobs::warm_ups_stand_alone(state)?;
    jobs::reused_jobs_need_only_reused_jobs(state)?;
    tables::notifications_belong_to_rules(state)?;
    verdicts::stored_results_are_final(state)?;
    verdicts::failing_runs_cannot_succeed(state)?;
    tables::ref_verdicts_are_consistent(state)?;
    queue::tally_matches_recount(state)?;
    queue::reservations_are_usable(state)?;
    queue::runs_keep_their_places(state)?;
    queue::devices_have_one_job(state)?;
    queue::listed_jobs_need_a_guard(state)?;
    teams::people_and_links_are_consistent(state)?;
    workers::workers_have_no_duties_of_peers(state)?;
    workers::machines_match_workers(state)?;
    storage::copies_match_used_blobs(state)?;
    storage::output_belongs_to_attempts(state)?;
    storage::open_logs_have_a_follower(state)?;
    storage::provenance_follows_ended_attempts(state)?;
    tables::pending_deliveries_are_those_not_expanded(state)
}

/// Checks all invariants that concern a change from one state to the next. Returns the first violation.
pub fn check_step(before: &ClusterState, after: &ClusterState) -> Check {
    jobs::finished_never_changes(before, after)?;
    jobs::fences_only_grow(before, after)?;
    nodes::capacity_is_never_exceeded(before, after)?;
    nodes::jobs_stay_on_their_machine(before, after)?;
    queue::limits_are_never_exceeded(before, after)?;
    tables::time_never_goes_back(before, after)?;
    jobs::lost_deployments_end(before, after)?;
    storage::sealed_logs_never_shrink(before, after)?;
    teams::audit_records_never_change(before, after)?;
    nodes::removal_is_permanent(before, after)
}
