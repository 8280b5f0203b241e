//! Gives each run its place among those of its repository, and moves it (docs/adr/0088).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use cluster_state::{ClusterState, NumberedRun};
use domain::replay::OldRule;
use domain::{
    Capability, JobState, QueueHints, Reply, Right, Run, RunId, RunOrder, Subject, Timestamp, Urgency,
    jobs_per_turn, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Moves a run ahead of the jobs that its repository has queued. Earlier runs with a common target move with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrioritizeRun {
    pub run: RunId,
}

impl ApplyCommand for PrioritizeRun {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Run(self.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.run;
        let state = &mut *context.state;
        let run = state.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        let refusal = |found: &str| wrong_state(format!("run {id}"), found, "moving it forward");
        let Some(priority) = state.unstarted_jobs(id).map(|(_, job)| job.priority).min() else {
            return Err(refusal(if run.outcome.is_some() {
                "finished"
            } else {
                "past the start of its last job"
            }));
        };
        let lacks_targets = |(other, record): (RunId, &Run)| {
            record.outcome.is_none()
                && record.path == run.path
                && record.number < run.number
                && !state.run_orders.contains(&other)
        };
        if state.runs_of(run.repo, Bound::Unbounded).any(lacks_targets) {
            return Err(refusal("behind a run of its workflow from before the upgrade, which may deploy"));
        }
        let first = state.turns().find(|turn| turn.job.run != id && state.repo_of(turn.job.run) == run.repo);
        let bound = state.policy().wait_bound_millis(priority);
        let front = first.map_or(run.created_at, |turn| before(turn.due, bound + 1).min(run.created_at));
        let known = state.run_orders.get(&id);
        let since = known.and_then(|order| order.since).map_or(front, |since| since.min(front));
        let hints = known.map(|order| Arc::clone(&order.hints)).unwrap_or_default();
        state.put_run_order(id, RunOrder { hints, urgency: Urgency::Prioritized, since: None, started: 0 });
        advance_run(state, id, since);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Gives a new run its place. Call it after the run's jobs are added.
    pub(super) fn enter_order(&mut self, id: RunId, hints: Arc<QueueHints>) {
        let Some(run) = self.state.runs.get(&id).filter(|_| self.has(Capability::RunOrder)) else { return };
        let order = RunOrder { hints, urgency: self.state.own_urgency(id, run), since: None, started: 0 };
        let state = &mut *self.state;
        let now = state.now;
        state.put_run_order(id, order);
        if !state.run_follows(id, OldRule::ArrivalOrder) {
            let since = behind_equal_runs(state, id, now.plus_millis(first_delay_millis(state, id)));
            advance_run(state, id, since);
        } else {
            // The repository may have gone back to the old rule while a delayed deployment waits.
            advance_earlier_runs(state, id, now);
        }
    }
}

/// Counts the first placement of a job. The last one of a turn puts the rest of its run back.
pub(super) fn count_start(state: &mut ClusterState, id: RunId) {
    if !can_go_back(state, id) {
        return;
    }
    let jobs = state.runs.get(&id).map_or(0, |run| run.jobs);
    if usize::from(jobs) <= jobs_per_turn(jobs) {
        return;
    }
    state.run_orders.update(&id, |order| order.started += 1);
    let ends_turn = |order: &&RunOrder| usize::from(order.started).is_multiple_of(jobs_per_turn(jobs));
    let Some(order) = state.run_orders.get(&id).filter(ends_turn) else { return };
    let left = state.unstarted_jobs(id).count();
    if left > 0 {
        let since = state.now.plus_millis(order.next_delay_millis(left));
        delay_run(state, id, since);
    }
}

/// Ranks the jobs that a decision has added. If they are a matrix, the run counts as larger from then on.
pub(super) fn rank_decided_jobs(state: &mut ClusterState, id: RunId, added: u16) {
    if let Some(run) = state.runs.get(&id).filter(|_| added > 0 && can_go_back(state, id)) {
        let since = run.created_at.plus_millis(first_delay_millis(state, id));
        delay_run(state, id, since);
    }
    rank_jobs(state, id);
}

/// Changes the urgency of a run without targets, and lets its delay begin at `from`.
pub(super) fn set_urgency(state: &mut ClusterState, id: RunId, urgency: Urgency, from: Timestamp) {
    state.run_orders.update(&id, |order| order.urgency = urgency);
    if since_of(state, id).is_some() {
        let since = from.plus_millis(first_delay_millis(state, id));
        set_since(state, id, since);
    }
}

/// Moves a cancelled run up to the run that waits for its concurrency group, because its `always()` jobs must end first.
pub(super) fn lend_place(state: &mut ClusterState, waiting: RunId, holder: RunId) {
    let since = since_of(state, waiting).unwrap_or(state.now);
    if since_of(state, holder).is_some_and(|old| old > since) {
        advance_run(state, holder, since);
    }
}

/// After the cluster's time has gone back, leaves no run with more than its first delay.
pub(super) fn rewind_order(state: &mut ClusterState) {
    for (id, _) in state.runs.clone().iter().filter(|(_, run)| run.outcome.is_none()) {
        if let Some(since) = since_of(state, *id) {
            let latest = state.now.plus_millis(first_delay_millis(state, *id));
            advance_run(state, *id, since.min(latest));
        }
    }
}

fn before(time: Timestamp, millis: u64) -> Timestamp {
    Timestamp(time.0.saturating_sub(millis))
}

fn since_of(state: &ClusterState, id: RunId) -> Option<Timestamp> {
    state.run_orders.get(&id)?.since
}

fn first_delay_millis(state: &ClusterState, id: RunId) -> u64 {
    state.run_orders.get(&id).map_or(0, |order| order.first_delay_millis(state.unstarted_jobs(id).count()))
}

fn can_go_back(state: &ClusterState, id: RunId) -> bool {
    state
        .run_orders
        .get(&id)
        .is_some_and(|order| order.since.is_some() && order.urgency != Urgency::Prioritized)
        && !state.run_follows(id, OldRule::ArrivalOrder)
}

fn urgency_of(state: &ClusterState, id: RunId) -> Option<Urgency> {
    state.run_orders.get(&id).map(|order| order.urgency)
}

/// A new run queues behind equally urgent runs with a common target. Otherwise each push of a burst would move them all.
fn behind_equal_runs(state: &ClusterState, id: RunId, since: Timestamp) -> Timestamp {
    let previous = state.previous_with_targets(id).into_iter();
    let equal = previous.filter(|other| urgency_of(state, other.id) == urgency_of(state, id));
    let last = equal.filter_map(|other| since_of(state, other.id)).max();
    last.map_or(since, |last| since.max(last.plus_millis(state.safe_distance_millis(id))))
}

fn advance_run(state: &mut ClusterState, id: RunId, since: Timestamp) {
    set_since(state, id, since);
    advance_earlier_runs(state, id, since);
}

/// Keeps the earlier runs with a common target ahead of a run that counts from `since`.
fn advance_earlier_runs(state: &mut ClusterState, id: RunId, since: Timestamp) {
    let is_prioritized = urgency_of(state, id) == Some(Urgency::Prioritized);
    let mut limits = BTreeMap::new();
    limit_previous_runs(state, id, since, &mut limits);
    while let Some((other, limit)) = limits.pop_last() {
        let old = since_of(state, other.id);
        if is_prioritized {
            state.run_orders.update(&other.id, |order| order.urgency = Urgency::Prioritized);
        } else if old.is_none_or(|old| old <= limit) {
            continue;
        }
        let since = old.map_or(limit, |old| old.min(limit));
        set_since(state, other.id, since);
        limit_previous_runs(state, other.id, since, &mut limits);
    }
}

fn limit_previous_runs(
    state: &ClusterState,
    id: RunId,
    since: Timestamp,
    limits: &mut BTreeMap<NumberedRun, Timestamp>,
) {
    for other in state.previous_with_targets(id) {
        let ahead = before(since, state.safe_distance_millis(id));
        limits.entry(other).and_modify(|limit| *limit = ahead.min(*limit)).or_insert(ahead);
    }
}

/// Puts a run back to `since`, but not behind a later run with a common target. If those went back too, each would wait
/// for the delays of all turns before it.
fn delay_run(state: &mut ClusterState, id: RunId, since: Timestamp) {
    let limits = state.next_with_targets(id).into_iter().filter_map(|next| {
        let created_at = state.runs.get(&next.id)?.created_at;
        Some(before(since_of(state, next.id).unwrap_or(created_at), state.safe_distance_millis(next.id)))
    });
    let since = limits.fold(since, Ord::min);
    if since_of(state, id).is_some_and(|old| old < since) {
        set_since(state, id, since);
    }
}

fn set_since(state: &mut ClusterState, id: RunId, since: Timestamp) {
    let Some(order) = state.run_orders.get(&id).cloned() else { return };
    state.put_run_order(id, RunOrder { since: Some(since), ..order });
    rank_jobs(state, id);
}

/// A queued job gets a new key, and keeps its reservation.
fn rank_jobs(state: &mut ClusterState, run: RunId) {
    for (id, rank) in state.job_ranks(run) {
        let keys = state.jobs.update(&id, |job| {
            let old = job.queue_key(id);
            *job.ranks_from = rank;
            (job.state == JobState::Queued).then(|| [old, job.queue_key(id)])
        });
        if let Some([old, new]) = keys.flatten() {
            state.queue.remove(&old);
            state.queue.insert(new, ());
        }
    }
}
