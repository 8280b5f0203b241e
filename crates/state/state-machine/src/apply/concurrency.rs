//! Concurrency groups: one run or job of a group runs at a time, and the others wait or are cancelled.
//!
//! Follows GitHub's rules in "Control the concurrency of workflows and jobs".

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Concurrency, ConcurrencyGroup, EventKind, GroupMember, JobId, JobState, LogIndex, Run, RunId};

use super::{ApplyContext, truncate_reason};

/// The assumed maximum clock skew between nodes. Run ids contain the time of the node that created them, so
/// searches by run id allow for this much error.
const MAX_CLOCK_SKEW_MILLIS: u64 = 60_000;

/// Returns whether the job would deadlock by joining this concurrency group. That happens if the group's
/// members wait, directly or indirectly, for the job's run or for a group that contains the job. Only
/// joining can close such a cycle, so no other check is needed.
fn would_wait_for_itself(state: &ClusterState, id: JobId, group: &ConcurrencyGroup) -> bool {
    let mut around = BTreeSet::from([GroupMember { run: id.run, job: None }]);
    let mut inner = state.jobs.get(&id).and_then(|job| job.group);
    while let Some(index) = inner {
        around.insert(GroupMember { run: id.run, job: Some(index) });
        inner = state.jobs.get(&JobId { index, ..id }).and_then(|job| job.group);
    }
    let mut open: Vec<_> = std::iter::once(group.holder).chain(group.waiting.iter().copied()).collect();
    let mut seen = BTreeSet::new();
    while let Some(next) = open.pop() {
        if around.contains(&next) {
            return true;
        }
        if seen.insert(next) {
            add_blockers(state, next, &mut open);
        }
    }
    false
}

/// Adds to `found` the runs and jobs that `claimant`, or any job inside it, is waiting for.
fn add_blockers(state: &ClusterState, claimant: GroupMember, found: &mut Vec<GroupMember>) {
    let is_within = |other: &GroupMember| match (claimant.job, other.job) {
        _ if other.run != claimant.run => false,
        (None, _) => true,
        (Some(outer), Some(mut inner)) => loop {
            if inner == outer {
                break true;
            }
            match state.jobs.get(&JobId { run: claimant.run, index: inner }).and_then(|job| job.group) {
                Some(group) => inner = group,
                None => break false,
            }
        },
        (Some(_), None) => false,
    };
    for (_, group) in state.groups.iter() {
        if let Some(place) = group.waiting.iter().position(is_within) {
            found.push(group.holder);
            found.extend(group.waiting.iter().take(place));
        }
    }
    add_matrix_blocker(state, claimant, found);
}

/// Adds the matrix member that `claimant` is waiting for, if `max-parallel` is 1. A job can hold a
/// concurrency group and still wait for its matrix. With a higher limit, any member's end unblocks the
/// job, so none is added.
fn add_matrix_blocker(state: &ClusterState, claimant: GroupMember, found: &mut Vec<GroupMember>) {
    let Some((id, job)) = claimant.job.and_then(|index| {
        let id = JobId { run: claimant.run, index };
        Some((id, state.jobs.get(&id)?))
    }) else {
        return;
    };
    if job.state == JobState::Held
        && let [other] = state.blocking_matrix_members(id, job).as_slice()
    {
        found.push(GroupMember { run: other.run, job: Some(other.index) });
    }
}

/// Returns the log index at which the run's delivery was accepted. Returns None for reruns and trials, and for
/// deliveries accepted under release 0.1.
fn delivery_index(state: &ClusterState, run: &Run) -> Option<LogIndex> {
    let delivery =
        state.deliveries.get(&run.delivery.filter(|_| run.rerun_of.is_none() && !run.event.is_trial())?)?;
    Some(*delivery.accepted).filter(|index| *index > 0)
}

/// Returns whether `one` and `other` are runs of the same ref, and `one` comes from the later delivery.
fn is_from_later_delivery(state: &ClusterState, one: GroupMember, other: GroupMember) -> bool {
    let run = |claimant: GroupMember| state.runs.get(&claimant.run).filter(|_| claimant.job.is_none());
    let (Some(one), Some(other)) = (run(one), run(other)) else { return false };
    one.event.git_ref == other.event.git_ref
        && delivery_index(state, one) > delivery_index(state, other)
        && delivery_index(state, other).is_some()
}

/// Finds a run that supersedes this run in their concurrency group: a run of the same ref that comes from
/// a later delivery but was created first.
pub(crate) fn superseded_by(state: &ClusterState, id: RunId) -> Option<RunId> {
    let run = state.runs.get(&id)?;
    let of = run.concurrency.as_deref().filter(|of| !of.queue_all)?;
    let accepted = delivery_index(state, run)?;
    let own = GroupMember { run: id, job: None };
    let group = state.groups.get(&state.group_id(id, of));
    let waiting = group.iter().flat_map(|group| group.waiting.iter());
    if let Some(newer) = waiting.copied().find(|other| is_from_later_delivery(state, *other, own)) {
        return Some(newer.run);
    }
    // Without `cancel-in-progress`, only pushes and pull requests are skipped. Other runs, such as manual
    // dispatches, still wait for their turn.
    if !of.cancel_in_progress && !matches!(run.event.kind, EventKind::Push | EventKind::PullRequest) {
        return None;
    }
    if let Some(newer) =
        group.map(|group| group.holder).filter(|other| is_from_later_delivery(state, *other, own))
    {
        return Some(newer.run);
    }
    // An unapproved run never joined the group, so it supersedes nothing.
    let had_turn = |other: &RunId| {
        !state.unapproved.contains(other) && (state.approved.contains(other) || !state.approved.contains(&id))
    };
    let is_same = |other: &Run| {
        let group = other.concurrency.as_deref().map(|other| other.group.to_lowercase());
        group == Some(of.group.to_lowercase())
            && state.isolates_shadow(&other.event) == state.isolates_shadow(&run.event)
            && (other.repo, &other.path, &other.event.git_ref) == (run.repo, &run.path, &run.event.git_ref)
    };
    // Search from the newest run back to the time of the delivery. Run ids come from different nodes'
    // clocks, so allow for clock skew.
    let since = state.deliveries.get(&run.delivery?)?.accepted_at;
    let recent = |other: &Run| other.created_at.plus_millis(MAX_CLOCK_SKEW_MILLIS) >= since;
    let mut since = state.runs.iter().rev().take_while(|(_, other)| recent(other));
    since
        .find(|(id, other)| is_same(other) && delivery_index(state, other) > Some(accepted) && had_turn(id))
        .map(|(id, _)| *id)
}

impl ApplyContext<'_> {
    /// Adds a new run to its concurrency group, where it starts or waits. Cancels the run instead if a later
    /// run supersedes it.
    pub(super) fn join_run_group(&mut self, run: RunId) {
        if let Some(newer) = superseded_by(self.state, run) {
            self.cancel_jobs(run, true, &self.superseded_reason(newer));
            return;
        }
        let of = self.state.runs.get(&run).and_then(|run| run.concurrency.clone());
        if let Some(of) = of {
            self.join_group(GroupMember { run, job: None }, &of);
        }
    }

    /// Adds a job that is otherwise ready to its concurrency group. Returns whether the job may begin now.
    pub(super) fn join_job_group(&mut self, id: JobId) -> bool {
        let of = self.state.jobs.get(&id).and_then(|job| job.concurrency.clone());
        of.is_none_or(|of| self.join_group(GroupMember { run: id.run, job: Some(id.index) }, &of))
    }

    fn join_group(&mut self, claimant: GroupMember, of: &Concurrency) -> bool {
        let id = self.state.group_id(claimant.run, of);
        let Some(group) = self.state.groups.get(&id).cloned() else {
            self.state.groups.insert(id, ConcurrencyGroup { holder: claimant, waiting: Arc::new([]) });
            return true;
        };
        if group.holder == claimant {
            return true;
        }
        if group.waiting.contains(&claimant) {
            return false;
        }
        let is_cycle = claimant.job.is_some_and(|index| {
            would_wait_for_itself(self.state, JobId { run: claimant.run, index }, &group)
        });
        if let Some(index) = claimant.job
            && !of.cancel_in_progress
            && is_cycle
        {
            let reason = format!("it would wait for itself in the concurrency group {:?}", of.group);
            self.state.reasons.insert(JobId { run: claimant.run, index }, truncate_reason(&reason));
            self.cancel_group_member(claimant, true, "");
            return false;
        }
        // Join the waiting list before cancelling others, so that this run or job is the next holder.
        let mut waiting = group.waiting.to_vec();
        let later = waiting.iter().position(|other| is_from_later_delivery(self.state, *other, claimant));
        waiting.insert(later.unwrap_or(waiting.len()), claimant);
        self.state.groups.update(&id, |group| group.waiting = waiting.into());
        let why = self.superseded_reason(claimant.run);
        if !of.queue_all {
            for earlier in group.waiting.iter() {
                self.cancel_group_member(*earlier, true, &why);
            }
        }
        if of.cancel_in_progress {
            super::run_order::lend_place(self.state, claimant.run, group.holder.run);
            // Let the holder's jobs with `survives_cancel` finish, unless waiting for them would deadlock.
            self.cancel_group_member(group.holder, is_cycle, &why);
        }
        self.state.groups.get(&id).is_some_and(|group| group.holder == claimant)
    }

    /// Builds the cancellation reason for runs and jobs that a newer run supersedes in their concurrency
    /// group.
    pub(super) fn superseded_reason(&self, newer: RunId) -> String {
        let number = self.state.runs.get(&newer).map_or(0, |run| run.number);
        format!("run {number} ({newer}) took its place in its concurrency group")
    }

    fn cancel_group_member(&mut self, claimant: GroupMember, force: bool, why: &str) {
        let GroupMember { run, job } = claimant;
        match job {
            Some(index) => self.cancel_job(JobId { run, index }, why),
            None => self.cancel_jobs(run, force, why),
        }
        self.runs_to_settle.push(run);
    }

    /// Removes a run or job from its concurrency group. If it held the group, the first waiter becomes the
    /// holder.
    pub(super) fn leave_group(&mut self, claimant: GroupMember, of: &Concurrency) {
        let id = self.state.group_id(claimant.run, of);
        let Some(group) = self.state.groups.get(&id) else { return };
        if group.holder != claimant {
            let waiting = group.waiting.iter().copied().filter(|other| *other != claimant).collect();
            self.state.groups.update(&id, |group| group.waiting = waiting);
            return;
        }
        let Some((next, rest)) = group.waiting.split_first() else {
            self.state.groups.remove(&id);
            return;
        };
        let next = ConcurrencyGroup { holder: *next, waiting: rest.into() };
        self.runs_to_settle.push(next.holder.run);
        self.state.groups.insert(id, next);
    }
}
