//! Reserves room on a node for a queued job, and preempts other jobs to make that room.

use cluster_state::{ClusterState, NodeProfile};
use domain::limits::MAX_RESERVATIONS;
use domain::{
    Amount, JobId, JobState, Meter, NodeId, Outcome, Refusal, Reply, invalid, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Reserves capacity on a node for a queued job. Until the job leaves the queue, the planner treats it as
/// running there, so it fits at the latest when the node's current jobs have ended. Replaces any earlier
/// reservation of the job or on the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reserve {
    pub job: JobId,
    pub node: NodeId,
    /// The jobs to preempt on the node, sorted by id. Each keeps its resources until it reports its end.
    pub victims: Vec<JobId>,
    /// True if the job goes ahead of all shares because it has waited too long.
    pub out_of_turn: bool,
}

impl ApplyCommand for Reserve {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        self.check(state)?;
        end_reservation_on(state, self.node);
        state.reservations.insert(self.job, self.node);
        if self.out_of_turn {
            let share = state.share_of(state.repo_of(self.job.run));
            let now = state.now;
            state.update_account(&share);
            state.accounts.update(&share, |account| account.out_of_turn_at = now);
        }
        for id in &self.victims {
            state.preempted.insert(*id, self.job);
            state.record_event(&Meter::Preemptions);
            context.effects.extend(state.jobs.get(id).map(|job| Effect::CancelAttempt {
                node: self.node,
                attempt: job.attempt_id(*id),
                fence: job.fence,
            }));
        }
        Ok(Reply::Done)
    }
}

impl Reserve {
    fn check(&self, state: &ClusterState) -> Result<(), Refusal> {
        let job = state.jobs.get(&self.job).ok_or_else(|| not_found("job", self.job))?;
        if job.state != JobState::Queued {
            return Err(wrong_state(
                format!("job {}", self.job),
                job.state.as_str(),
                "reserving room for it",
            ));
        }
        let node = state.nodes.get(&self.node).ok_or_else(|| not_found("node", self.node))?;
        if let Some(why) =
            NodeProfile::from_state(state, self.node, node).mismatch(job, &Amount::required_by(job))
        {
            return Err(Refusal::NodeUnfit { node: self.node, why: why.to_string() });
        }
        if state.reservations.len() >= MAX_RESERVATIONS {
            return Err(invalid(
                "job",
                format!("there are {MAX_RESERVATIONS} reservations, which is the limit"),
            ));
        }
        // Reservations count towards limits. With more reservations than a limit allows, the jobs would block
        // each other.
        let tenant = state.tenant(state.repo_of(self.job.run));
        if let Some(limit) = state.reached_limit_with_reservations(self.job, &tenant, &job.labels, state.now)
        {
            return Err(invalid("job", format!("the limit of {limit} is reached")));
        }
        let is_victim = |id: &JobId| {
            let is_below =
                state.jobs.get(id).is_some_and(|it| it.node == self.node && it.priority < job.priority);
            is_below && is_preemptible(state, *id)
        };
        if !self.victims.is_sorted_by(|a, b| a < b) || !self.victims.iter().all(is_victim) {
            return Err(invalid("victims", "one of them cannot be preempted for this job"));
        }
        if !self.victims.is_empty() && !state.may_preempt(self.victims.len(), state.now) {
            return Err(invalid("victims", "the budget for preemptions is used up"));
        }
        Ok(())
    }
}

/// Ends a reservation on a node that takes no jobs. The job stops counting towards limits, and can reserve
/// another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndReservation {
    pub job: JobId,
    pub node: NodeId,
}

impl ApplyCommand for EndReservation {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.reservations.get(&self.job) != Some(&self.node) {
            return Err(not_found("reservation of job", self.job));
        }
        context.state.reservations.remove(&self.job);
        Ok(Reply::Done)
    }
}

pub fn is_preemptible(state: &ClusterState, id: JobId) -> bool {
    let key = state.jobs.get(&id).map(|job| job.victim_key(id));
    // Exclude paused runs, because a paused container cannot shut down gracefully.
    key.is_some_and(|key| state.tally.preemptible.get(&key).is_some())
        && !state.must_stop(id)
        && !state.paused_runs.contains(&id.run)
}

/// Ends the node's reservation, if any. Must be called whenever the node may no longer suit the reserving
/// job.
pub(super) fn end_reservation_on(state: &mut ClusterState, node: NodeId) {
    let found = state.reservations.iter().find(|(_, on)| **on == node).map(|(job, _)| *job);
    if let Some(job) = found {
        state.reservations.remove(&job);
    }
}

impl ApplyContext<'_> {
    /// Queues a job again if its attempt ended because it was preempted. This uses none of its retries.
    /// Returns false and changes nothing if the attempt ended for another reason.
    pub(super) fn requeue_preempted(&mut self, id: JobId, outcome: Outcome) -> bool {
        let Some(by) = self.state.preempted.get(&id).copied() else { return false };
        if outcome != Outcome::Cancelled || self.state.jobs.get(&id).is_none_or(|job| job.cancel_requested) {
            return false;
        }
        let fence = self.fence;
        self.state.jobs.update(&id, |job| job.fence = fence);
        self.end_attempt(id, outcome, &format!("preempted by job {by}, which has a higher priority"));
        self.admit(id);
        true
    }
}
