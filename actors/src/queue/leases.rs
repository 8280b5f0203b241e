//! Drives the [`LeaseTable`] with the clock and with leadership confirmations. Proposes the table's
//! decisions: declaring nodes lost, revoking placements and ending reservations.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::Task;
use domain::{BootId, HeldAttempt, NodeId, Reply};
use metrics::counter;
use parking_lot::Mutex;
use planner::{Heartbeat, LeaseTable, RenewError, UnacknowledgedPlacements};
use ractor::ActorProcessingErr;
use state_machine::Command;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::metrics::NODES_LOST;
use faults::Point;

/// The node leases that this leader has granted in one Raft term.
pub struct Leases {
    pub term: u64,
    /// The instant from which all times in the table are measured.
    pub began: Instant,
    table: Mutex<LeaseTable>,
    /// Notified when a heartbeat arrives.
    pub changed: Notify,
}

impl Leases {
    /// `confirmed` is when this node began the quorum check that confirmed its leadership for `term`.
    pub fn new(term: u64, table: LeaseTable, confirmed: Instant) -> Self {
        Self { term, began: confirmed, table: Mutex::new(table), changed: Notify::new() }
    }

    /// Calls `decide` with the locked table and the current time. The clock is read under the lock; otherwise
    /// a heartbeat with an earlier timestamp could renew a lease that was already found expired.
    pub(crate) fn with_table<R>(&self, decide: impl FnOnce(&mut LeaseTable, Duration) -> R) -> R {
        let mut table = self.table.lock();
        decide(&mut table, self.began.elapsed())
    }

    /// Renews a node's lease and returns the granted duration.
    pub fn renew(
        &self,
        node: NodeId,
        boot: BootId,
        holdings: Vec<HeldAttempt>,
        slots: u16,
    ) -> Result<Duration, RenewError> {
        let granted = self.with_table(|table, heard| {
            table.renew(Heartbeat { node, boot, received_at: heard, holdings, slots })
        })?;
        self.changed.notify_waiters();
        Ok(granted)
    }

    pub(crate) fn live(&self) -> BTreeSet<NodeId> {
        self.with_table(|table, now| table.live(now))
    }

    /// Returns a snapshot of the latest heartbeats, so that callers can examine them without holding the
    /// lock.
    pub(crate) fn heartbeats(&self) -> Vec<Arc<Heartbeat>> {
        self.with_table(|table, _| table.heartbeats())
    }

    pub fn confirm(&self, began: Instant) {
        self.with_table(|table, _| table.confirm(began.duration_since(self.began)));
    }
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut unheld = UnacknowledgedPlacements::default();
    let mut confirmed_at = Instant::now();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Leases) => match never {},
            _ = tick.tick() => {}
        }
        let began = Instant::now();
        let Some(confirmed) = stop.run_until_cancelled(queue.replica.confirm()).await else { return Ok(()) };
        queue.tasks().record_for(Task::Leases, "confirmation of the leadership", &confirmed);
        if confirmed.is_err() {
            continue;
        }
        queue.leases.confirm(began);
        if std::mem::replace(&mut confirmed_at, Instant::now()).elapsed() > queue.options.lease / 2 {
            tracing::info!("this leader has its quorum again; giving all nodes time to report");
            queue.leases.with_table(|table, _| table.restart());
        }
        mark_expired_nodes_lost(&queue, &stop).await;
        revoke_unacknowledged(&queue, &mut unheld, &stop).await;
        end_stranded_reservations(&queue, &stop).await;
    }
}

async fn mark_expired_nodes_lost(queue: &LeaderContext, stop: &CancellationToken) {
    let state = queue.replica.state();
    for (node, boot) in queue.leases.with_table(|table, now| table.expire(&state, now)) {
        tracing::warn!(%node, "lease of a node expired");
        let command = Command::from(state_machine::LoseNode { node, boot });
        match stop.run_until_cancelled(queue.propose(Task::Leases, command)).await {
            // The node has registered again, or another leader was faster.
            Some(Ok(Reply::Refused(refusal))) => tracing::debug!(%node, %refusal, "node not marked as lost"),
            Some(Ok(_)) => {
                counter!(NODES_LOST).increment(1);
                queue.leases.with_table(|table, _| table.forget(node, boot));
            }
            Some(Err(_)) => {}
            None => return,
        }
    }
}

/// Revokes placements that their node's heartbeats have not acknowledged in time.
async fn revoke_unacknowledged(
    queue: &LeaderContext,
    unheld: &mut UnacknowledgedPlacements,
    stop: &CancellationToken,
) {
    let state = queue.replica.state();
    let acknowledge = queue.options.acknowledge;
    let now = queue.leases.began.elapsed();
    for (node, attempt, fence) in unheld.find_overdue(now, acknowledge, &state, &queue.leases.heartbeats()) {
        let reason = format!("the node did not start it within {acknowledge:?}");
        let command = Command::from(state_machine::Unplace { attempt, fence, reason });
        match stop.run_until_cancelled(queue.propose(Task::Leases, command)).await {
            Some(Ok(reply)) => {
                // Whatever prevents the node from starting this attempt would also prevent the next one.
                let rest = queue.leases.with_table(|table, now| table.start_cooldown(node, now));
                tracing::warn!(%attempt, %node, ?reply, ?rest, "node did not acknowledge a placement");
            }
            Some(Err(_)) => {}
            None => return,
        }
    }
}

async fn end_stranded_reservations(queue: &LeaderContext, stop: &CancellationToken) {
    let state = queue.replica.state();
    for end in queue.leases.with_table(|table, now| table.stranded_reservations(&state, now)) {
        let job = end.job;
        let node = end.node;
        match stop.run_until_cancelled(queue.propose(Task::Leases, end.into())).await {
            Some(Ok(reply)) => {
                tracing::info!(%job, %node, ?reply, "ended a reservation: its node takes no jobs")
            }
            Some(Err(_)) => {}
            None => return,
        }
    }
}
