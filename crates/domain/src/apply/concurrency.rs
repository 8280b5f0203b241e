//! Concurrency groups: one run or job of a group runs at a time, and the others wait or are cancelled.
//!
//! Follows GitHub's rules in "Control the concurrency of workflows and jobs".

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ApplyContext, truncate_reason};
use crate::{
    ClusterState, Concurrency, ConcurrencyGroup, EventKind, GroupId, GroupMember, JobId, JobState, LogIndex,
    RepoId, Run, RunId,
};

/// Maximum clock difference between nodes, in milliseconds. It matters where runs are searched in the order
/// of their ids.
const MAX_CLOCK_SKEW_MILLIS: u64 = 60_000;

impl ClusterState {
    /// The key of a concurrency group in the state.
    pub(crate) fn group_id(&self, run: RunId, of: &Concurrency) -> GroupId {
        let repo = self.runs.get(&run).and_then(|run| run.repo).unwrap_or(RepoId(0));
        (repo, of.group.to_lowercase().into())
    }

    /// Whether a run waits for another one in its concurrency group.
    pub(crate) fn waits_in_concurrency_group(&self, run: RunId) -> bool {
        let of = self.runs.get(&run).and_then(|run| run.concurrency.as_deref());
        let group = of.and_then(|of| self.groups.get(&self.group_id(run, of)));
        group.is_some_and(|group| group.holder != GroupMember { run, job: None })
    }
}

impl ClusterState {
    /// Whether a job would wait for itself if it joined this group. This happens if the group waits for the
    /// job's own run, for a group that contains the job, or for others that wait for those. Only a newcomer
    /// can close such a cycle, so this is checked only when a job joins.
    fn would_wait_for_itself(&self, id: JobId, group: &ConcurrencyGroup) -> bool {
        let mut around = BTreeSet::from([GroupMember { run: id.run, job: None }]);
        let mut inner = self.jobs.get(&id).and_then(|job| job.group);
        while let Some(index) = inner {
            around.insert(GroupMember { run: id.run, job: Some(index) });
            inner = self.jobs.get(&JobId { index, ..id }).and_then(|job| job.group);
        }
        let mut open: Vec<_> = std::iter::once(group.holder).chain(group.waiting.iter().copied()).collect();
        let mut seen = BTreeSet::new();
        while let Some(next) = open.pop() {
            if around.contains(&next) {
                return true;
            }
            if seen.insert(next) {
                self.add_blockers(next, &mut open);
            }
        }
        false
    }

    /// Adds everything that a claimant waits for, either itself or through its jobs.
    fn add_blockers(&self, claimant: GroupMember, found: &mut Vec<GroupMember>) {
        let is_within = |other: &GroupMember| match (claimant.job, other.job) {
            _ if other.run != claimant.run => false,
            (None, _) => true,
            (Some(outer), Some(mut inner)) => loop {
                if inner == outer {
                    break true;
                }
                match self.jobs.get(&JobId { run: claimant.run, index: inner }).and_then(|job| job.group) {
                    Some(group) => inner = group,
                    None => break false,
                }
            },
            (Some(_), None) => false,
        };
        for (_, group) in self.groups.iter() {
            if let Some(place) = group.waiting.iter().position(is_within) {
                found.push(group.holder);
                found.extend(group.waiting.iter().take(place));
            }
        }
        self.add_matrix_blocker(claimant, found);
    }

    /// A job may hold the concurrency group and still wait for another member of its matrix. If
    /// the matrix runs one member at a time, that member is added. If it runs several, the job waits for
    /// whichever ends first, so no single one is added.
    fn add_matrix_blocker(&self, claimant: GroupMember, found: &mut Vec<GroupMember>) {
        let Some((id, job)) = claimant.job.and_then(|index| {
            let id = JobId { run: claimant.run, index };
            Some((id, self.jobs.get(&id)?))
        }) else {
            return;
        };
        if job.state == JobState::Held
            && let [other] = self.blocking_matrix_members(id, job).as_slice()
        {
            found.push(GroupMember { run: other.run, job: Some(other.index) });
        }
    }
}

/// A delivery that cannot be expanded for a while becomes a run after later deliveries did. Its place in a
/// concurrency group still follows the order in which the deliveries were accepted.
impl ClusterState {
    /// The log index at which the run's delivery was accepted. None for reruns, and for deliveries of the
    /// first release.
    fn delivery_index(&self, run: &Run) -> Option<LogIndex> {
        let delivery = self.deliveries.get(&run.delivery.filter(|_| run.rerun_of.is_none())?)?;
        Some(*delivery.accepted).filter(|index| *index > 0)
    }

    /// Whether `one` comes from a later delivery than `other`, for the same ref.
    fn is_later(&self, one: GroupMember, other: GroupMember) -> bool {
        let run = |claimant: GroupMember| self.runs.get(&claimant.run).filter(|_| claimant.job.is_none());
        let (Some(one), Some(other)) = (run(one), run(other)) else { return false };
        one.event.git_ref == other.event.git_ref
            && self.delivery_index(one) > self.delivery_index(other)
            && self.delivery_index(other).is_some()
    }

    /// Finds a run that has taken this run's place in their concurrency group. It comes from a later delivery
    /// of the same ref, but was created first.
    pub(crate) fn superseded_by(&self, id: RunId) -> Option<RunId> {
        let run = self.runs.get(&id)?;
        let (of, accepted) =
            (run.concurrency.as_deref().filter(|of| !of.queue_all)?, self.delivery_index(run)?);
        let own = GroupMember { run: id, job: None };
        let group = self.groups.get(&self.group_id(id, of));
        let waiting = group.iter().flat_map(|group| group.waiting.iter());
        if let Some(newer) = waiting.copied().find(|other| self.is_later(*other, own)) {
            return Some(newer.run);
        }
        // A run that someone asked for by hand still gets its turn, if the newer run would not have cancelled
        // it.
        if !of.cancel_in_progress && !matches!(run.event.kind, EventKind::Push | EventKind::PullRequest) {
            return None;
        }
        if let Some(newer) = group.map(|group| group.holder).filter(|other| self.is_later(*other, own)) {
            return Some(newer.run);
        }
        // An unapproved run never joined the group, so it supersedes nothing.
        let had_turn = |other: &RunId| {
            !self.unapproved.contains(other)
                && (self.approved.contains(other) || !self.approved.contains(&id))
        };
        let is_same = |other: &Run| {
            let group = other.concurrency.as_deref().map(|other| other.group.to_lowercase());
            group == Some(of.group.to_lowercase())
                && (other.repo, &other.path, &other.event.git_ref)
                    == (run.repo, &run.path, &run.event.git_ref)
        };
        // Search from the newest run back to the time of the delivery. Run ids come from the clocks of
        // several nodes, so allow for their difference.
        let since = self.deliveries.get(&run.delivery?)?.accepted_at;
        let recent = |other: &Run| other.created_at.plus_millis(MAX_CLOCK_SKEW_MILLIS) >= since;
        let mut since = self.runs.iter().rev().take_while(|(_, other)| recent(other));
        since
            .find(|(id, other)| is_same(other) && self.delivery_index(other) > Some(accepted) && had_turn(id))
            .map(|(id, _)| *id)
    }
}

impl ApplyContext<'_> {
    /// Adds a new run to its concurrency group, where it begins or waits. Cancels the run if a newer one has
    /// taken its place.
    pub(super) fn join_run_group(&mut self, run: RunId) {
        if let Some(newer) = self.state.superseded_by(run) {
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
            self.state.would_wait_for_itself(JobId { run: claimant.run, index }, &group)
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
        // Join the line before cancelling others, so that this claimant is next.
        let mut waiting = group.waiting.to_vec();
        let later = waiting.iter().position(|other| self.state.is_later(*other, claimant));
        waiting.insert(later.unwrap_or(waiting.len()), claimant);
        self.state.groups.update(&id, |group| group.waiting = waiting.into());
        let why = self.superseded_reason(claimant.run);
        if !of.queue_all {
            for earlier in group.waiting.iter() {
                self.cancel_group_member(*earlier, true, &why);
            }
        }
        if of.cancel_in_progress {
            // The newcomer waits until the holder's `lasting` jobs end, unless it would then wait for itself.
            self.cancel_group_member(group.holder, is_cycle, &why);
        }
        self.state.groups.get(&id).is_some_and(|group| group.holder == claimant)
    }

    /// The reason given to runs and jobs that a newer run of their concurrency group cancels.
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

    /// Removes a finished claimant from its group. The next one in line takes its place.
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
