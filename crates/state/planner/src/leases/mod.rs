//! Tracks node leases: which nodes are live, and which can take jobs. Leases exist only in the leader's
//! memory. A new leader grants every node a fresh lease.
//!
//! The lease granted to a node is measured from the start of the leader's last successful quorum check. Any
//! later leader takes over after that moment and waits a full lease duration. A node's lease therefore ends
//! before a later leader declares the node lost.
//!
//! A lease that the leader has given up is never renewed, because `LoseNode` may already have been proposed. The
//! leader gives it up when it expires, or later if the node's jobs are worth waiting for. Single attempts can be
//! given up before that (docs/adr/0054).
//!
//! All times in this module are on the leader's monotonic clock, and count from the start of its first quorum
//! check.

mod cooldown;
mod holdings;
mod patience;

use cooldown::Cooldown;
pub use holdings::{Correction, Heartbeat, UnacknowledgedPlacements};
use patience::{Patience, SilentNode};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::{ClusterState, Unavailability, UnavailableNodes};
use domain::{AttemptId, BootId, Capability, Fence, Job, JobId, Node, NodeId, Outcome, Timestamp};
use state_machine::{AbandonAttempts, Effect, EndReservation};

use crate::Plan;

/// A node counts as silent when its last heartbeat is older than the lease duration divided by this number.
/// That is several heartbeat intervals, but well before the lease expires.
const SILENCE_DIVISOR: u32 = 6;
/// Bounds for the silence timeout. It must exceed the heartbeat interval, but be short enough that jobs do
/// not wait long for a dead node.
const MIN_SILENCE: Duration = Duration::from_millis(250);
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// A reservation is ended when its node has been unable to take jobs for this long. The delay keeps a leader
/// change or a short cooldown from costing a job its reservation.
const STRANDED_RESERVATION_TIMEOUT: Duration = Duration::from_secs(60);
/// Even with a short lease, no attempt is given up ahead of its node after less silence. A busy machine stalls for seconds.
const MIN_PATIENCE: Duration = Duration::from_secs(4);

/// The node leases that the leader tracks during one Raft term.
#[derive(Debug)]
pub struct LeaseTable {
    duration: Duration,
    /// How long after a node's last lease began its jobs without a mark go on.
    safe_job_time: Duration,
    /// When the leader's last successful quorum check began.
    confirmed: Duration,
    /// The wall clock at that check. The state's own time stands still while nothing is committed.
    wall_time: Timestamp,
    leases: BTreeMap<NodeId, Lease>,
    cooldowns: BTreeMap<NodeId, Cooldown>,
    /// Nodes that have a reservation but cannot take jobs, each with the time this was first seen.
    absent: BTreeMap<NodeId, Duration>,
}

#[derive(Debug)]
struct Lease {
    boot: BootId,
    expires: Duration,
    /// None before the node's first heartbeat in this term.
    heartbeat: Option<Arc<Heartbeat>>,
    is_given_up: bool,
    /// The marked attempts whose end the leader has proposed. The lease is not renewed while one of them is open.
    expiring: Vec<(AttemptId, Fence)>,
    /// Whether another process has asked for the node's place since the lease was last renewed.
    has_successor: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RenewError {
    /// The lease has expired, and the node or some of its attempts are about to be marked as lost.
    Expired,
    /// The last quorum check is too old, so this node may no longer be the leader.
    NotLeader,
}

impl LeaseTable {
    /// `duration` is how long a lease lasts.
    #[must_use]
    pub fn new(duration: Duration) -> Self {
        Self {
            duration,
            safe_job_time: Duration::ZERO,
            confirmed: Duration::ZERO,
            wall_time: Timestamp(0),
            leases: BTreeMap::new(),
            cooldowns: BTreeMap::new(),
            absent: BTreeMap::new(),
        }
    }

    /// Sets for how long jobs without a mark go on without a new lease.
    #[must_use]
    pub fn with_safe_job_time(self, safe_job_time: Duration) -> Self {
        Self { safe_job_time, ..self }
    }

    /// Records a successful quorum check that started at the time `began`.
    pub fn confirm(&mut self, began: Duration) {
        self.confirmed = began;
    }

    /// Sets the time from which the table tells how long jobs have run.
    pub fn set_wall_time(&mut self, now: Timestamp) {
        self.wall_time = now;
    }

    /// Counts the silence of every node from the next [`Self::expire`] on, as a new leader does. For a leader that
    /// could grant no leases for a while, and has kept its term.
    pub fn restart(&mut self) {
        self.leases.retain(|_, lease| lease.is_given_up || !lease.expiring.is_empty());
    }

    /// Renews a registered node's lease. Returns the granted duration, measured from the heartbeat's arrival.
    pub fn renew(&mut self, heartbeat: Heartbeat) -> Result<Duration, RenewError> {
        let Heartbeat { node, boot, received_at: now, .. } = heartbeat;
        let earlier = self.leases.get(&node).filter(|lease| lease.boot == boot);
        if earlier.is_some_and(|lease| lease.is_given_up || !lease.expiring.is_empty()) {
            return Err(RenewError::Expired);
        }
        let granted = self.duration.saturating_sub(now.saturating_sub(self.confirmed));
        if granted.is_zero() {
            return Err(RenewError::NotLeader);
        }
        // The leader counts the full time from now, so the lease never ends earlier here than on the node.
        let lease = Lease {
            boot,
            expires: now + self.duration,
            heartbeat: Some(Arc::new(heartbeat)),
            is_given_up: false,
            expiring: Vec::new(),
            has_successor: false,
        };
        self.leases.insert(node, lease);
        Ok(granted)
    }

    /// Records that a process with a moved or restored data directory wants to run as this node. It cannot register
    /// while the node has jobs, so waiting beyond the lease would hold up the very process that can run them.
    pub fn note_successor(&mut self, node: NodeId) {
        self.leases.entry(node).and_modify(|lease| lease.has_successor = true);
    }

    /// Grants fresh leases to nodes without one. Returns the nodes that it gives up. Cost: O(n log n).
    pub fn expire(&mut self, state: &ClusterState, now: Duration) -> Vec<(NodeId, BootId)> {
        self.leases.retain(|id, lease| state.is_registered(*id, lease.boot));
        self.cooldowns.retain(|id, _| state.nodes.contains(id));
        for lease in self.leases.values_mut() {
            lease.expiring.retain(|(attempt, fence)| is_open(state, *attempt, *fence));
        }

        let mut expired = Vec::new();
        for (id, node) in state.nodes.iter().filter(|(_, node)| !node.lost) {
            let fresh = Lease {
                boot: node.boot,
                expires: now + self.duration,
                heartbeat: None,
                is_given_up: false,
                expiring: Vec::new(),
                has_successor: false,
            };
            if self.leases.entry(*id).or_insert(fresh).expires <= now {
                expired.push((*id, node.boot));
            }
        }
        if !expired.is_empty() {
            let candidates = Vec::from_iter(self.candidates(state, now));
            expired.retain(|(id, _)| !self.is_waiting_for(state, *id, &candidates, now));
        }
        for (id, _) in &expired {
            self.leases.entry(*id).and_modify(|lease| lease.is_given_up = true);
        }
        expired
    }

    /// Returns whether the leader leaves a node its jobs although its lease has expired.
    fn is_waiting_for(
        &self,
        state: &ClusterState,
        node: NodeId,
        candidates: &[NodeId],
        now: Duration,
    ) -> bool {
        let lease = self.leases.get(&node).filter(|lease| !lease.is_given_up && !lease.has_successor);
        lease.is_some_and(|lease| {
            self.patience().waits_for(&self.silence(state, node, lease, candidates, now))
        })
    }

    /// Returns the commands that give up single attempts on silent nodes. Call [`Self::expire`] first.
    #[must_use]
    pub fn abandon(&mut self, state: &ClusterState, now: Duration) -> Vec<AbandonAttempts> {
        let patience = self.patience();
        let is_silent = |lease: &Lease| !lease.is_given_up && self.silent_for(lease, now) >= patience.least;
        let silent =
            Vec::from_iter(self.leases.iter().filter(|(_, lease)| is_silent(lease)).map(|(id, _)| *id));
        if silent.is_empty() || !state.release.has(Capability::Marks) {
            return Vec::new();
        }

        let candidates = Vec::from_iter(self.candidates(state, now));
        let mut commands = Vec::new();
        for node in silent {
            let Some(lease) = self.leases.get(&node) else { continue };
            let silence = self.silence(state, node, lease, &candidates, now);
            let attempts = attempts_of(patience.jobs_to_abandon(&silence));
            let expiring = attempts_of(patience.jobs_to_expire(&silence));

            commands.push(AbandonAttempts { node, attempts, expired: None });
            commands.push(AbandonAttempts { node, attempts: expiring.clone(), expired: Some(lease.boot) });
            self.leases.entry(node).and_modify(|lease| lease.expiring = expiring);
        }
        commands.retain(|command| !command.attempts.is_empty());
        commands
    }

    fn patience(&self) -> Patience {
        let least = self.silence_timeout().max(MIN_PATIENCE).min(self.duration);
        Patience { lease: self.duration, least, safe_job_time: self.safe_job_time }
    }

    fn silent_for(&self, lease: &Lease, now: Duration) -> Duration {
        (now + self.duration).saturating_sub(lease.expires)
    }

    fn silence<'a>(
        &self,
        state: &'a ClusterState,
        id: NodeId,
        lease: &Lease,
        others: &'a [NodeId],
        now: Duration,
    ) -> SilentNode<'a> {
        let silent_for = self.silent_for(lease, now);
        let since = Timestamp(state.now.max(self.wall_time).0.saturating_sub(silent_for.as_millis() as u64));
        let is_silent = |lease: &Lease| self.silent_for(lease, now) > self.silence_timeout() / 2;
        let is_any_peer_silent = state.peers().any(|(peer, _)| self.leases.get(peer).is_some_and(is_silent));
        SilentNode {
            state,
            id,
            silent_for,
            since,
            was_heard: lease.heartbeat.is_some(),
            is_any_peer_silent,
            others,
        }
    }

    /// Drops a lease after the node's loss was committed. If the node registers again, it gets a new lease.
    pub fn forget(&mut self, node: NodeId, boot: BootId) {
        if self.leases.get(&node).is_some_and(|lease| lease.boot == boot) {
            self.leases.remove(&node);
        }
    }

    /// Returns each node's last heartbeat in this term.
    #[must_use]
    pub fn heartbeats(&self) -> Vec<Arc<Heartbeat>> {
        self.leases.values().filter_map(|lease| lease.heartbeat.clone()).collect()
    }

    /// Returns the nodes that have a valid lease and have sent a heartbeat in this term.
    #[must_use]
    pub fn live(&self, now: Duration) -> BTreeSet<NodeId> {
        self.valid_heartbeats(now).map(|heartbeat| heartbeat.node).collect()
    }

    fn valid_heartbeats(&self, now: Duration) -> impl Iterator<Item = &Heartbeat> {
        self.leases
            .values()
            .filter(move |lease| lease.expires > now)
            .filter_map(|lease| lease.heartbeat.as_deref())
    }

    /// Returns the nodes that can take jobs now. Excludes nodes that are silent, are in a cooldown or do not
    /// offer all their slots, even if their lease is valid: a job placed there would only be withdrawn or
    /// lost. Cost: O(nodes).
    #[must_use]
    pub fn candidates(&self, state: &ClusterState, now: Duration) -> BTreeSet<NodeId> {
        // This runs for every plan. Both maps are sorted by id, so walk them in step to avoid lookups.
        let mut nodes = state.nodes.iter().peekable();
        let candidates = self.valid_heartbeats(now).filter_map(|heartbeat| {
            while nodes.next_if(|(id, _)| **id < heartbeat.node).is_some() {}
            let (id, node) = nodes.next_if(|(id, _)| **id == heartbeat.node)?;
            self.absence(node, heartbeat, now).is_none().then_some(*id)
        });
        candidates.collect()
    }

    /// Returns the nodes that cannot take jobs, each with the reason. Omits lost nodes.
    #[must_use]
    pub fn unavailable_nodes(&self, state: &ClusterState, now: Duration) -> UnavailableNodes {
        let heartbeats: BTreeMap<_, _> = self.valid_heartbeats(now).map(|it| (it.node, it)).collect();
        let absences = state.nodes.iter().filter(|(_, node)| !node.lost).filter_map(|(id, node)| {
            let Some(heartbeat) = heartbeats.get(id) else { return Some((*id, Unavailability::Silent)) };
            Some((*id, self.absence(node, heartbeat, now)?))
        });
        absences.collect()
    }

    fn absence(&self, node: &Node, heartbeat: &Heartbeat, now: Duration) -> Option<Unavailability> {
        if node.boot != heartbeat.boot || now >= heartbeat.received_at + self.silence_timeout() {
            Some(Unavailability::Silent)
        } else if usize::from(heartbeat.slots) + heartbeat.holdings.len() < node.capacity.slots.into() {
            Some(Unavailability::NoOffer)
        } else {
            self.cooldowns
                .get(&heartbeat.node)
                .filter(|rest| rest.until > now)
                .map(|_| Unavailability::Resting)
        }
    }

    /// Returns how long a node may go without a heartbeat before it gets no more jobs.
    #[must_use]
    pub fn silence_timeout(&self) -> Duration {
        (self.duration / SILENCE_DIVISOR).clamp(MIN_SILENCE, MAX_SILENCE)
    }

    /// Returns whether a plan must be dropped because it preempts jobs before all nodes have had time to
    /// contact this leader. A node not yet heard from may have free capacity. `now` is when `candidates` was
    /// computed.
    #[must_use]
    pub fn is_premature(
        &self,
        plan: &Plan,
        state: &ClusterState,
        candidates: &BTreeSet<NodeId>,
        now: Duration,
    ) -> bool {
        now < self.silence_timeout()
            && plan.reservations.iter().any(|reservation| !reservation.victims.is_empty())
            && candidates.len() < state.nodes.iter().filter(|(_, node)| !node.lost).count()
    }

    /// Returns commands that end the reservations on nodes that have taken no jobs for too long. A node can
    /// keep its lease and still take no jobs, for example while its disk is full.
    pub fn stranded_reservations(&mut self, state: &ClusterState, now: Duration) -> Vec<EndReservation> {
        let before = std::mem::take(&mut self.absent);
        if state.reservations.is_empty() {
            return Vec::new();
        }
        let candidates = self.candidates(state, now);
        let mut stranded = Vec::new();
        for (&job, &node) in state.reservations.iter().filter(|(_, node)| !candidates.contains(node)) {
            let since = before.get(&node).copied().unwrap_or(now);
            self.absent.insert(node, since);
            if now >= since + STRANDED_RESERVATION_TIMEOUT {
                stranded.push(EndReservation { job, node });
            }
        }
        stranded
    }

    /// Records that a node lost an attempt or failed to start it. Returns how long the node gets no jobs.
    pub fn start_cooldown(&mut self, node: NodeId, now: Duration) -> Duration {
        self.cooldowns.entry(node).or_default().add_loss(now)
    }

    /// Starts or resets a node's cooldown when an attempt ends. Returns the node and the length of a new
    /// cooldown.
    pub fn observe_effect(
        &mut self,
        state: &ClusterState,
        effect: &Effect,
        now: Duration,
    ) -> Option<(NodeId, Duration)> {
        match effect {
            Effect::AttemptLost { node } => Some((*node, self.start_cooldown(*node, now))),
            Effect::JobFinished { job, outcome }
                if *outcome != Outcome::Lost && !self.cooldowns.is_empty() =>
            {
                self.cooldowns.remove(&state.jobs.get(job).filter(|job| job.attempts > 0)?.node);
                None
            }
            _ => None,
        }
    }
}

fn attempts_of(jobs: Vec<(JobId, &Job)>) -> Vec<(AttemptId, Fence)> {
    jobs.into_iter().map(|(id, job)| (job.attempt_id(id), job.fence)).collect()
}

fn is_open(state: &ClusterState, attempt: AttemptId, fence: Fence) -> bool {
    state.jobs.get(&attempt.job).is_some_and(|job| job.fence == fence && job.outcome().is_none())
}
