//! Renews the permit, which says how long an attempt's machine may run without hearing from its node.
//! The permit is sent anew each time the node's lease is renewed. If the node dies, is suspended or is
//! blocked by its engine, the permit expires and the init ends the job.

use std::sync::Arc;
use std::time::Duration;

use containers::Lease;
use domain::AttemptId;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use traced::{blocking, spawn_blocking};
use tracing::Instrument;

use crate::machine::{InitMessage, Machine, RunPermit};

/// Rewrites an attempt's permit at each renewal of the lease, until this value is dropped.
pub struct PermitWriter {
    permit: Arc<CurrentPermit>,
    _renewals: JoinSet<()>,
}

struct CurrentPermit {
    machine: Arc<dyn Machine>,
    /// The attempt's lease. Its kill token fires before a node that lost its lease takes a new one.
    lease: Lease,
    /// Total time for which the attempt was paused.
    paused: Mutex<Duration>,
}

impl PermitWriter {
    /// Starts the task that renews the permit. Renewals take effect once the machine is prepared.
    pub(crate) fn start(
        attempt: AttemptId,
        machine: Arc<dyn Machine>,
        lease: Lease,
        paused: Duration,
    ) -> Self {
        let mut renewed = lease.until.clone();
        let kill = lease.kill.clone();
        let permit = Arc::new(CurrentPermit { machine, lease, paused: Mutex::new(paused) });
        let mut renewals = JoinSet::new();
        let renewed_permit = Arc::clone(&permit);
        let task = async move {
            loop {
                let permit = Arc::clone(&renewed_permit);
                let killed = kill.is_cancelled();
                let written = spawn_blocking(move || permit.write()).await;
                match written {
                    Ok(Ok(())) => {}
                    // The attempt is not prepared yet, or already cleaned up.
                    Ok(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => {}
                    failed => {
                        tracing::warn!(%attempt, ?failed, "cannot renew the permit of an attempt; it ends with the previous permit");
                    }
                }
                // Write once more after a kill, so that a container that is about to start does not run.
                tokio::select! {
                    changed = renewed.changed() => if changed.is_err() { return },
                    () = kill.cancelled(), if !killed => {}
                }
            }
        };
        renewals.spawn(task.in_current_span());
        Self { permit, _renewals: renewals }
    }

    pub(crate) fn paused_total(&self) -> Duration {
        *self.permit.paused.lock()
    }

    /// Writes the permit again. Logs a warning if that fails.
    pub async fn rewrite(&self) {
        self.set_paused_total(self.paused_total()).await;
    }

    /// Sets the total paused time and writes it to the permit. Logs a warning if that fails.
    pub(crate) async fn set_paused_total(&self, total: Duration) {
        *self.permit.paused.lock() = total;
        if let Err(error) = self.write_now().await {
            tracing::warn!(
                %error,
                "cannot tell an attempt's init how long it was paused; paused time will count towards its limits"
            );
        }
    }

    pub(crate) async fn write_now(&self) -> std::io::Result<()> {
        let permit = Arc::clone(&self.permit);
        blocking(move || permit.write()).await
    }

    pub fn current(&self) -> RunPermit {
        self.permit.current()
    }
}

impl CurrentPermit {
    fn current(&self) -> RunPermit {
        let paused = *self.paused.lock();
        RunPermit { until: self.lease.end(), paused }
    }

    /// Writes the current lease end and paused time. The lock keeps a stale write from overtaking a newer
    /// one. Blocking.
    fn write(&self) -> std::io::Result<()> {
        let paused = self.paused.lock();
        self.machine.send(&InitMessage::Permit(RunPermit { until: self.lease.end(), paused: *paused }))
    }
}
