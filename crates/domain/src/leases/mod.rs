//! Leases: which nodes are live, and which of them can get jobs. They are kept in the leader's memory, and a new
//! leader grants every node a fresh one.
//!
//! A node's lease ends one lease duration after the start of the last confirmation by a quorum that this node
//! leads. A later leader starts after that moment and grants every node a full lease, so a node's lease ends
//! before the later leader gives the node up.
//!
//! An expired lease is never renewed, because the loss of the node may already be on its way into the log.
//!
//! Every time here is a reading of the leader's monotonic clock, counted from the start of its first confirmation.

mod absence;
mod cooldown;
mod holdings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use absence::{Unavailability, UnavailableNodes};
use cooldown::Cooldown;
pub use holdings::{Correction, Heartbeat, UnacknowledgedPlacements};

use crate::{BootId, ClusterState, Effect, EndReservation, Node, NodeId, Outcome, Plan};

/// A node is silent when its last heartbeat is older than this fraction of a lease. That is several heartbeat
/// intervals, and long before the lease ends.
const SILENCE_DIVISOR: u32 = 5;
/// Limits for that time: longer than the heartbeat interval, but short enough that no job waits long for a
/// node that is gone.
const MIN_SILENCE: Duration = Duration::from_millis(250);
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// A reservation ends when its node has been no candidate for this long. A new leader or a short cooldown must not
/// cost a job the room that it has waited for.
const STRANDED_RESERVATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The leases of one term.
#[derive(Debug)]
pub struct LeaseTable {
    duration: Duration,
    /// Start of the last confirmation that this node leads.
    confirmed: Duration,
    leases: BTreeMap<NodeId, Lease>,
    cooldowns: BTreeMap<NodeId, Cooldown>,
    /// The nodes with a reservation that are no candidates, and since when.
    absent: BTreeMap<NodeId, Duration>,
}

#[derive(Debug)]
struct Lease {
    boot: BootId,
    expires: Duration,
    /// None before the node's first heartbeat in this term.
    heartbeat: Option<Arc<Heartbeat>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RenewError {
    /// The lease has expired, and the node is about to be lost.
    Expired,
    /// This node may no longer lead.
    NotLeader,
}

impl ClusterState {
    /// Whether this boot of the node is registered and not lost.
    #[must_use]
    pub fn is_registered(&self, node: NodeId, boot: BootId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.boot == boot && !node.lost)
    }
}

impl LeaseTable {
    /// `duration` is how long a lease lasts.
    #[must_use]
    pub fn new(duration: Duration) -> Self {
        Self {
            duration,
            confirmed: Duration::ZERO,
            leases: BTreeMap::new(),
            cooldowns: BTreeMap::new(),
            absent: BTreeMap::new(),
        }
    }

    /// Records that a quorum has confirmed this leader. It was asked at the time `began`.
    pub fn confirm(&mut self, began: Duration) {
        self.confirmed = began;
    }

    /// Renews the lease of a registered node. Returns how long it lasts from the arrival of the heartbeat.
    pub fn renew(&mut self, heartbeat: Heartbeat) -> Result<Duration, RenewError> {
        let Heartbeat { node, boot, received_at: now, .. } = heartbeat;
        if self.leases.get(&node).is_some_and(|lease| lease.boot == boot && lease.expires <= now) {
            return Err(RenewError::Expired);
        }
        let granted = self.duration.saturating_sub(now.saturating_sub(self.confirmed));
        if granted.is_zero() {
            return Err(RenewError::NotLeader);
        }
        // The leader counts the full time from now, so the lease never ends earlier here than on the node.
        let lease = Lease { boot, expires: now + self.duration, heartbeat: Some(Arc::new(heartbeat)) };
        self.leases.insert(node, lease);
        Ok(granted)
    }

    /// Grants fresh leases to nodes without one. Returns the nodes whose lease has expired. Cost: O(n log n).
    pub fn expire(&mut self, state: &ClusterState, now: Duration) -> Vec<(NodeId, BootId)> {
        self.leases.retain(|id, lease| state.is_registered(*id, lease.boot));
        self.cooldowns.retain(|id, _| state.nodes.contains(id));
        let mut expired = Vec::new();
        for (id, node) in state.nodes.iter().filter(|(_, node)| !node.lost) {
            let fresh = Lease { boot: node.boot, expires: now + self.duration, heartbeat: None };
            if self.leases.entry(*id).or_insert(fresh).expires <= now {
                expired.push((*id, node.boot));
            }
        }
        expired
    }

    /// The loss of this boot is in the state. If the node registers again, it gets a new lease.
    pub fn forget(&mut self, node: NodeId, boot: BootId) {
        if self.leases.get(&node).is_some_and(|lease| lease.boot == boot) {
            self.leases.remove(&node);
        }
    }

    /// Each node's last heartbeat in this term.
    #[must_use]
    pub fn heartbeats(&self) -> Vec<Arc<Heartbeat>> {
        self.leases.values().filter_map(|lease| lease.heartbeat.clone()).collect()
    }

    /// Nodes with a valid lease that sent a heartbeat in this term.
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

    /// The nodes that can get jobs now. A valid lease is not enough: on a node that is silent, or that does not
    /// offer all its slots, a job would only wait until its placement is taken back or lost. Cost: O(nodes).
    #[must_use]
    pub fn candidates(&self, state: &ClusterState, now: Duration) -> BTreeSet<NodeId> {
        // Every plan needs this. Both maps are sorted by id, which saves a search for each node.
        let mut nodes = state.nodes.iter().peekable();
        let candidates = self.valid_heartbeats(now).filter_map(|heartbeat| {
            while nodes.next_if(|(id, _)| **id < heartbeat.node).is_some() {}
            let (id, node) = nodes.next_if(|(id, _)| **id == heartbeat.node)?;
            self.absence(node, heartbeat, now).is_none().then_some(*id)
        });
        candidates.collect()
    }

    /// Why each other node is no candidate. Leaves out lost nodes.
    #[must_use]
    pub fn absences(&self, state: &ClusterState, now: Duration) -> UnavailableNodes {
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

    fn silence_timeout(&self) -> Duration {
        (self.duration / SILENCE_DIVISOR).clamp(MIN_SILENCE, MAX_SILENCE)
    }

    /// Whether a plan must be dropped, because it preempts jobs before all nodes had time to reach this leader.
    /// One of them may have room. `now` is when the plan's candidates were chosen.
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

    /// The reservations to end. A node can keep its lease and yet take no jobs, for example while its disk is full.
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

    /// Records that a node lost or did not start an attempt. Returns how long it is no candidate.
    pub fn start_cooldown(&mut self, node: NodeId, now: Duration) -> Duration {
        self.cooldowns.entry(node).or_default().add_loss(now)
    }

    /// Starts or resets a node's cooldown when an attempt ends. Returns the node and the length of a new cooldown.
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
