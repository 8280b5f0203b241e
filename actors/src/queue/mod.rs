//! The job queue. It runs on the leader's node, only while that node leads.
//!
//! Effects wake its actors, but all decisions are derived from the state, again and again. A lost effect only
//! costs time.

mod decider;
mod dispatcher;
mod expansions;
mod intents;
mod leases;
mod missed_webhooks;
mod notifier;
mod outbox;
mod resealing;
mod retention;
mod retry;
mod scheduler;
mod supervisor;
mod timer;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use domain::{BootId, HeldAttempt, NodeId, RenewError};

use crate::gateway::{Answer, Gateway, Outcome, Rejection};
use crate::replica::SharedReplica;
use expansion::isolation::Isolation;
use leases::Leases;
pub use supervisor::child;
pub use timer::next_time;

#[derive(Debug, Clone)]
pub struct Options {
    /// How long a lease lasts. Nodes stop their containers earlier, by a safety margin.
    pub lease: Duration,
    /// A node must report a new placement as held within this time. If a heartbeat received later does not
    /// report it, the placement is taken back.
    pub acknowledge: Duration,
    /// How often the queue's actors compare the state with what they have done.
    pub reconcile: Duration,
    /// Changes within this time are covered by one plan.
    pub debounce: Duration,
    /// An expansion that takes longer is taken from its node and tried again later.
    pub expansion: Duration,
    /// This node's `queue.retention_hours`. Zero keeps finished runs for ever.
    pub retention: Duration,
    /// How often to look for runs past retention.
    pub retention_every: Duration,
    /// How often to ask forges for webhooks that did not arrive.
    pub missed_every: Duration,
    /// For commit statuses and notifications.
    pub outbox: notify::Settings,
    /// Where jobs are decided.
    pub isolation: Isolation,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(15),
            acknowledge: Duration::from_secs(10),
            reconcile: Duration::from_millis(500),
            debounce: Duration::from_millis(2),
            expansion: Duration::from_secs(300),
            retention: Duration::from_secs(90 * 24 * 3600),
            retention_every: Duration::from_secs(60),
            missed_every: Duration::from_secs(300),
            outbox: notify::Settings::default(),
            isolation: Isolation::default(),
        }
    }
}

/// Receives heartbeats for the queue of the current term, if this node leads.
#[derive(Clone, Default)]
pub struct HeartbeatReceiver {
    current: Arc<Mutex<Option<Arc<Leases>>>>,
}

impl std::fmt::Debug for HeartbeatReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Desk").field("leads", &self.current().is_some()).finish()
    }
}

impl HeartbeatReceiver {
    fn current(&self) -> Option<Arc<Leases>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn open(&self, leases: &Arc<Leases>) {
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(leases));
    }

    /// Closes the queue of these leases. A later queue may be open by now.
    fn close(&self, leases: &Arc<Leases>) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|current| Arc::ptr_eq(current, leases));
    }

    /// Handles a heartbeat: renews the lease and records what the node holds.
    ///
    /// # Errors
    /// [`Rejection::NotLeader`], or [`Rejection::NotRegistered`] when the node is lost or about to be.
    pub fn heartbeat(
        &self,
        replica: &SharedReplica,
        node: NodeId,
        boot: BootId,
        holdings: Vec<HeldAttempt>,
        slots: u16,
    ) -> Outcome {
        let leases = self.current().ok_or(Rejection::NotLeader)?;
        if !replica.state().is_registered(node, boot) {
            return Err(Rejection::NotRegistered);
        }
        let granted = leases.renew(node, boot, holdings, slots).map_err(|why| match why {
            RenewError::Expired => Rejection::NotRegistered,
            RenewError::NotLeader => Rejection::NotLeader,
        })?;
        // The node may have been lost in the meantime. The next check of leases then drops the one just
        // granted.
        if !replica.state().is_registered(node, boot) {
            return Err(Rejection::NotRegistered);
        }
        Ok(Answer::Lease {
            granted_millis: granted.as_millis() as u64,
            term: leases.term,
            clock_micros: leases.began.elapsed().as_micros() as u64,
        })
    }

    /// Answers which nodes get no jobs now, and why.
    pub(crate) fn absences(&self, replica: &SharedReplica) -> Outcome {
        let (leases, state) = (self.current().ok_or(Rejection::NotLeader)?, replica.state());
        Ok(Answer::Absences(leases.with_table(|table, now| table.absences(&state, now))))
    }

    /// Nodes with a valid lease, as this leader sees it. Empty when this node does not lead.
    #[must_use]
    pub fn live(&self) -> BTreeSet<NodeId> {
        self.current().map(|leases| leases.live()).unwrap_or_default()
    }
}

/// Shared by the queue's actors.
#[derive(Clone)]
struct QueueContext {
    replica: SharedReplica,
    gateway: Gateway,
    options: Options,
    leases: Arc<Leases>,
}

impl QueueContext {
    /// For commit statuses and notifications, with the cluster's public URL.
    fn notify_settings(&self) -> notify::Settings {
        self.options.outbox.with_cluster_settings(&self.replica.state())
    }
}
