//! Answers the heartbeats of nodes with leases.
//!
//! The receiver lives as long as the process, but leases belong to one term. So the leader's supervisor hands
//! the receiver each term's leases, and takes them away when the term ends.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{BootId, HeldAttempt, NodeId};
use parking_lot::Mutex;
use planner::RenewError;

use super::granted_leases::Leases;
use crate::gateway::{Answer, GrantedLease, LeaseAnswer, Outcome, Rejection};
use crate::replica::SharedReplica;

/// Receives heartbeats for the queue of the current term, if this node leads.
#[derive(Clone, Default)]
pub struct HeartbeatReceiver {
    current: Arc<Mutex<Option<Arc<Leases>>>>,
}

impl std::fmt::Debug for HeartbeatReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatReceiver").field("leads", &self.current().is_some()).finish()
    }
}

impl HeartbeatReceiver {
    fn current(&self) -> Option<Arc<Leases>> {
        self.current.lock().clone()
    }

    /// Starts passing heartbeats to `leases`.
    pub(crate) fn open(&self, leases: &Arc<Leases>) {
        *self.current.lock() = Some(Arc::clone(leases));
    }

    /// Stops passing heartbeats to `leases`. Does nothing if a later term's leases have replaced them.
    pub(crate) fn close(&self, leases: &Arc<Leases>) {
        let mut current = self.current.lock();
        current.take_if(|current| Arc::ptr_eq(current, leases));
    }

    /// Handles a heartbeat: renews the node's lease and records which attempts the node has. The heartbeat of a
    /// process that may not register yet only tells the leader that this process waits.
    ///
    /// # Errors
    /// [`Rejection::NotLeader`], or [`Rejection::NotRegistered`] if the node was declared lost or is about to
    /// be.
    pub fn heartbeat(
        &self,
        replica: &SharedReplica,
        node: NodeId,
        boot: BootId,
        holdings: Vec<HeldAttempt>,
        slots: u16,
    ) -> LeaseAnswer {
        let leases = self.current().ok_or(Rejection::NotLeader)?;
        if !replica.state().is_registered(node, boot) {
            if replica.state().check_takeover(node, boot).is_err() {
                leases.with_table(|table, _| table.note_successor(node));
            }
            return Err(Rejection::NotRegistered);
        }

        let granted = leases.renew(node, boot, holdings, slots).map_err(|why| match why {
            RenewError::Expired => Rejection::NotRegistered,
            RenewError::NotLeader => Rejection::NotLeader,
        })?;

        // The node may have been declared lost during the renewal. The next lease check then drops the new
        // lease.
        if !replica.state().is_registered(node, boot) {
            return Err(Rejection::NotRegistered);
        }

        Ok(GrantedLease {
            granted_millis: granted.as_millis() as u64,
            term: leases.term,
            clock_micros: leases.now().as_micros() as u64,
        })
    }

    /// Returns the nodes that currently get no jobs, with the reasons.
    pub(crate) fn absences(&self, replica: &SharedReplica) -> Outcome {
        let leases = self.current().ok_or(Rejection::NotLeader)?;
        let state = replica.state();
        Ok(Answer::Absences(leases.with_table(|table, now| table.unavailable_nodes(&state, now))))
    }

    /// Returns the nodes that have a valid lease. Empty if this node is not the leader.
    #[must_use]
    pub fn live(&self) -> BTreeSet<NodeId> {
        self.current().map(|leases| leases.live()).unwrap_or_default()
    }
}
