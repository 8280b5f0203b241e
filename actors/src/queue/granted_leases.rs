//! Shares the [`LeaseTable`] of one term among the leader's children, and gives it a clock.
//!
//! The table itself is pure. Its times are durations since the leader began its term.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, HeldAttempt, NodeId};
use parking_lot::Mutex;
use planner::{Heartbeat, LeaseTable, RenewError};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The node leases that this leader has granted in one Raft term.
pub struct Leases {
    pub term: u64,
    /// The instant from which all times in the table are measured.
    began: Instant,
    table: Mutex<LeaseTable>,
    /// Notified when a heartbeat arrives.
    pub changed: Notify,
}

impl Leases {
    /// `confirmed` is when this node began the quorum check that confirmed its leadership for `term`.
    pub fn new(term: u64, table: LeaseTable, confirmed: Instant) -> Self {
        Self { term, began: confirmed, table: Mutex::new(table), changed: Notify::new() }
    }

    /// Returns the current time on the table's clock.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Calls `decide` with the locked table and the current time. The clock is read under the lock; otherwise
    /// a heartbeat with an earlier timestamp could renew a lease that was already found expired.
    pub(crate) fn with_table<R>(&self, decide: impl FnOnce(&mut LeaseTable, Duration) -> R) -> R {
        let mut table = self.table.lock();
        decide(&mut table, self.now())
    }

    /// Renews a node's lease and returns the granted duration.
    pub fn renew(
        &self,
        node: NodeId,
        boot: BootId,
        holdings: Vec<HeldAttempt>,
        slots: u16,
    ) -> Result<Duration, RenewError> {
        let granted = self.with_table(|table, now| {
            table.renew(Heartbeat { node, boot, received_at: now, holdings, slots })
        })?;

        self.changed.notify_waiters();
        Ok(granted)
    }

    /// Returns the nodes that have a valid lease.
    pub(crate) fn live(&self) -> BTreeSet<NodeId> {
        self.with_table(|table, now| table.live(now))
    }

    /// Returns a snapshot of the latest heartbeats, so that callers can examine them without holding the
    /// lock.
    pub(crate) fn heartbeats(&self) -> Vec<Arc<Heartbeat>> {
        self.with_table(|table, _| table.heartbeats())
    }

    /// Records that a quorum has confirmed this leader. The table shortens each new lease by the time since
    /// the last confirmation, because another leader may have been elected since then.
    pub fn confirm(&self, check_began: Instant) {
        self.with_table(|table, _| table.confirm(check_began.duration_since(self.began)));
    }
}
