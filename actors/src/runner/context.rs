//! State shared by the runners, their supervisor and the background tasks.
//!
//! The node's *lease* is its time-limited right to run attempts. A *drain* keeps new jobs off the node, and
//! may have a deadline at which the node stops the attempts that still run. A *fence* is the index of the log
//! entry that placed an attempt.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use attempt::work::{AttemptResult, Work};
use cluster_state::{ClusterState, Deadline};
use common::tasks::TaskBoard;
use domain::limits::MAX_NODE_PROPERTIES;
use domain::{
    AttemptId, Fence, JobId, JobState, NETWORK_GUARD_ATTRIBUTE, NodeId, NodeProperties, Outcome, Timestamp,
};
use parking_lot::{Mutex, MutexGuard};
use ractor::ActorProcessingErr;
use state_machine::Command;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::margin::Margin;
use super::messages::{RunnerMessage, SupervisorMessage};
use super::options::Options;
use crate::mailbox::{Address, AddressSlot};
use crate::replica::{SharedReplica, until_release_is_supported};

/// When the local clock is used to tell that a drain deadline is over, the node waits this much longer. The
/// node that timestamps its reports may have a slower clock.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

/// A cleanup that takes longer than this is slow. Until then, the leader may place the next job on this
/// node, where the job waits for the slot.
const SLOW_CLEANUP: Duration = Duration::from_secs(1);

/// Stands for [`Deadline::Never`], and moves on with each lease. It ends the containers of a node that never comes back.
const FAR_FUTURE: Duration = Duration::from_secs(24 * 3600);

/// State shared by all actors and tasks of this module.
#[derive(Clone)]
pub(super) struct RunnerContext {
    pub(super) replica: SharedReplica,
    pub(super) work: Arc<dyn Work>,
    pub(super) options: Arc<Options>,
    /// The attempts that have a runner. Lock them with [`Self::active_runners`].
    pub(super) active_runners: Arc<Mutex<HashMap<AttemptId, ActiveRunner>>>,
    /// The end of the node's lease. None until the first lease is granted, and after a lease has expired.
    pub(super) deadline: watch::Sender<Option<Instant>>,
    /// Like `deadline`, for the attempts with [`Deadline::SafeJobTime`]. Never earlier than `deadline`.
    pub(super) safe_job_deadline: watch::Sender<Option<Instant>>,
    /// Calculates how much earlier than the leader this node treats its lease as expired.
    pub(super) margin: Margin,
    /// Whether this process has registered with the cluster. If so, the local state includes the
    /// registration.
    pub(super) registered: watch::Sender<bool>,
    /// Whether this process has cancelled attempts because its drain deadline passed.
    pub(super) has_cancelled_for_drain: Arc<AtomicBool>,
    /// Notified once the node's properties are announced, so that the heartbeat task can start offering
    /// slots.
    pub(super) properties_announced: Arc<Notify>,
    /// Notified when an attempt ends, because it may have pulled an image or fetched sources.
    pub(super) attempt_ended: Arc<Notify>,
    pub(super) supervisor: AddressSlot<SupervisorMessage>,
}

/// An attempt's runner. Remembers which pause and cancel messages it was sent, so that none is sent twice.
#[derive(Debug)]
pub(super) struct ActiveRunner {
    pub(super) fence: Fence,
    /// The slot that the attempt occupies. None if nothing of the attempt runs.
    pub(super) slot: Option<u16>,
    /// When the runner started.
    pub(super) since: Timestamp,
    pub(super) runner: Address<RunnerMessage>,
    pub(super) paused: bool,
    pub(super) cancelled: bool,
    /// Whether a marked step may have started. The state has the mark a little earlier.
    pub(super) is_marked: bool,
    /// When the attempt must stop, unless the node's lease is renewed. None if it may not run.
    pub(super) deadline: watch::Sender<Option<Instant>>,
    /// Kills the attempt immediately. This is a token and not a message, because a message could wait in the
    /// mailbox until the lease has been renewed, and the attempt would then keep running.
    pub(super) kill: CancellationToken,
    /// When this node saw that the replicated state no longer has the attempt here. The state counts its slot
    /// as free from then on.
    pub(super) ended_at: Option<Instant>,
}

impl ActiveRunner {
    /// Returns whether the attempt has ended a while ago, and is still being cleaned up.
    pub(super) fn is_slow_to_clean(&self) -> bool {
        self.ended_at.is_some_and(|at| at.elapsed() >= SLOW_CLEANUP)
    }

    pub(super) fn cancel(&mut self) {
        if !self.cancelled {
            self.cancelled = true;
            self.runner.send(RunnerMessage::Cancel);
        }
    }

    pub(super) fn set_paused(&mut self, paused: bool) {
        if self.paused != paused {
            self.paused = paused;
            self.runner.send(RunnerMessage::Pause(paused));
        }
    }
}

/// Returns the job's state if this attempt is still placed or running on `node` with this fence.
pub(super) fn current_job_state(
    state: &ClusterState,
    node: NodeId,
    attempt: AttemptId,
    fence: Fence,
) -> Option<JobState> {
    let job = state.jobs.get(&attempt.job)?;
    let is_this_attempt = job.node == node && job.fence == fence && job.attempts == attempt.number;
    let is_active = matches!(job.state, JobState::Placed | JobState::Running);
    (is_this_attempt && is_active).then_some(job.state)
}

impl RunnerContext {
    pub(super) fn active_runners(&self) -> MutexGuard<'_, HashMap<AttemptId, ActiveRunner>> {
        self.active_runners.lock()
    }

    pub(super) fn deadline_for(
        &self,
        state: &ClusterState,
        attempt: AttemptId,
        is_marked: bool,
    ) -> Option<Instant> {
        match state.deadline_of(attempt.job, is_marked) {
            // The operator wants every job to end with the lease.
            _ if self.options.safe_job_time.is_zero() => *self.deadline.borrow(),
            Deadline::Lease => *self.deadline.borrow(),
            Deadline::SafeJobTime => *self.safe_job_deadline.borrow(),
            Deadline::Never => Some(Instant::now() + FAR_FUTURE),
        }
    }

    /// Gives each attempt the deadline that follows from the node's lease and the state.
    pub(super) fn refresh_deadlines(&self) {
        let state = self.replica.state();
        for (attempt, runner) in self.active_runners().iter() {
            runner.deadline.send_replace(self.deadline_for(&state, *attempt, runner.is_marked));
        }
    }

    /// Changes the outcome to `Lost` if this node cancelled the attempt at its drain deadline, so that the
    /// job is queued again. Keeps the outcome if the job itself was cancelled or preempted.
    pub(super) fn adjust_for_drain(&self, attempt: AttemptId, finished: AttemptResult) -> AttemptResult {
        let was_drained =
            finished.outcome == Outcome::Cancelled && self.has_cancelled_for_drain.load(Ordering::Relaxed);
        if !was_drained || self.replica.state().must_stop(attempt.job) {
            return finished;
        }

        AttemptResult { outcome: Outcome::Lost, reason: "its node drains".to_owned(), ..finished }
    }

    /// Returns whether this node's drain deadline is over, by the cluster's time or by the local clock.
    pub(super) fn is_drain_deadline_over(&self) -> bool {
        let state = self.replica.state();
        let local_time = Timestamp(clock::now().0.saturating_sub(CLOCK_TOLERANCE.as_millis() as u64));
        let now = state.now.max(local_time);
        state.nodes.get(&self.options.facts.node).is_some_and(|node| node.is_past_drain_deadline(now))
    }

    /// Waits until this process is registered, and the cluster has a supported release.
    pub(super) async fn wait_until_ready_to_announce(&self) -> Result<(), ActorProcessingErr> {
        self.registered.subscribe().wait_for(|registered| *registered).await?;
        until_release_is_supported(&*self.replica).await;
        Ok(())
    }

    /// Waits while this node has a key for secrets, but no node has announced one to the cluster yet. Until
    /// then the cluster cannot sign, so the artifacts of a job that ended meanwhile would never be signed.
    pub(super) async fn wait_for_first_key(&self) {
        let mut applied = self.replica.applied();
        let is_pending = || !self.replica.state().can_sign() && !self.options.vault.key_ids().is_empty();

        while is_pending() && applied.changed().await.is_ok() {}
    }

    /// Proposes an announcement and returns whether the cluster accepted it.
    pub(super) async fn announce(&self, what: &str, command: Command) -> bool {
        crate::announce::announce(&*self.replica, self.tasks(), what, command).await
    }

    pub(super) fn tasks(&self) -> &TaskBoard {
        &self.options.storage.parts().tasks
    }

    /// Returns the configured properties, with an attribute that says whether the engine can restrict a job's
    /// network.
    pub(super) fn properties(&self) -> Arc<NodeProperties> {
        let mut properties = Arc::clone(&self.options.traits);

        // An announcement with too many attributes would be refused, and the node would take no jobs at all.
        let has_room = properties.attributes.len() < MAX_NODE_PROPERTIES;
        if self.work.takes_restricted_jobs() && has_room {
            Arc::make_mut(&mut properties)
                .attributes
                .insert(NETWORK_GUARD_ATTRIBUTE.to_owned(), "true".to_owned());
        } else if properties.attributes.contains_key(NETWORK_GUARD_ATTRIBUTE) {
            Arc::make_mut(&mut properties).attributes.remove(NETWORK_GUARD_ATTRIBUTE);
        }
        properties
    }

    /// Returns whether the cluster has a supported release and this node's current properties, which the planner
    /// needs to place jobs here correctly.
    pub(super) fn may_offer_slots(&self) -> bool {
        let state = self.replica.state();
        state.release.is_supported() && state.node_properties(self.options.facts.node) == &self.properties()
    }

    /// Returns why a job that is placed here must not start. None for a job that has already started.
    pub(super) fn reason_not_to_start(&self, state: &ClusterState, job: JobId) -> Option<String> {
        if state.jobs.get(&job)?.state != JobState::Placed {
            return None;
        }
        if let Some(obstacle) = self.options.fitness.obstacles().first() {
            return Some(obstacle.to_string());
        }

        let properties = &self.properties();
        if let Some(mismatch) = state.property_mismatch(job, properties) {
            return Some(mismatch);
        }

        for (kind, id) in state.devices.get(&job)?.iter() {
            let has_device = properties.devices.get(kind).is_some_and(|ids| ids.contains(id));
            if !has_device {
                return Some(format!("it no longer has the {kind} device {id:?}"));
            }
        }
        None
    }
}
