//! Writes the permit, a file that says how long an attempt's container may run without hearing from its node.
//! The permit is rewritten each time the node's lease is renewed. If the node dies, is suspended or is
//! blocked by its engine, the permit expires and the init ends the container.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use containers::Lease;
use domain::AttemptId;
use expansion::clock;
use init::permit::Permit;
use storage::traced::spawn_blocking;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;

use crate::disk::directories::AttemptDirectory;

/// Rewrites an attempt's permit at each renewal of the lease, until this value is dropped.
pub(super) struct PermitWriter {
    file: Arc<PermitFile>,
    _renewals: JoinSet<()>,
}

struct PermitFile {
    directories: AttemptDirectory,
    /// The attempt's lease. Its kill token fires before a node that lost its lease takes a new one.
    lease: Lease,
    /// Total time for which the attempt was paused.
    paused: Mutex<Duration>,
}

impl PermitWriter {
    /// Starts the task that renews the permit. Writes take effect once the permit file exists.
    pub(super) fn start(
        attempt: AttemptId,
        directories: AttemptDirectory,
        lease: Lease,
        paused: Duration,
    ) -> Self {
        let (mut renewed, kill) = (lease.until.clone(), lease.kill.clone());
        let file = Arc::new(PermitFile { directories, lease, paused: Mutex::new(paused) });
        let (mut renewals, renewed_file) = (JoinSet::new(), Arc::clone(&file));
        let task = async move {
            loop {
                let (file, killed) = (Arc::clone(&renewed_file), kill.is_cancelled());
                let written = spawn_blocking(move || file.write()).await;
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
        Self { file, _renewals: renewals }
    }

    pub(super) fn paused_total(&self) -> Duration {
        *self.file.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the total paused time and writes it to the permit. Logs a warning if that fails.
    pub(super) async fn set_paused_total(&self, total: Duration) {
        *self.file.paused.lock().unwrap_or_else(PoisonError::into_inner) = total;
        let file = Arc::clone(&self.file);
        let written = spawn_blocking(move || file.write()).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!(
                ?written,
                "cannot tell an attempt's init how long it was paused; paused time will count towards its limits"
            );
        }
    }

    pub(super) fn current(&self) -> Permit {
        self.file.current()
    }
}

impl PermitFile {
    fn current(&self) -> Permit {
        let paused = *self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        permit_for_lease(self.lease.end(), paused)
    }

    /// Writes the current lease end and paused time. The lock keeps a stale write from overtaking a newer
    /// one. Blocking.
    fn write(&self) -> std::io::Result<()> {
        let paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        self.directories.write_permit(permit_for_lease(self.lease.end(), *paused))
    }
}

/// Builds a permit that expires with the lease, measured in time since boot. Without a lease, the permit is
/// already expired.
fn permit_for_lease(lease: Option<Instant>, paused: Duration) -> Permit {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let until = lease
        .map(|until| clock::since_boot().saturating_add(until.saturating_duration_since(Instant::now())));
    Permit { until_ms: until.map_or(0, millis), paused_ms: millis(paused) }
}
