//! Writes the permit: until when an attempt's container may run without hearing from its node. It follows the
//! node's lease and is rewritten at each renewal. If the node is dead, suspended or blocked by its engine, it
//! writes nothing, and the init ends the container.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use domain::AttemptId;
use init::permit::Permit;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::control::Directories;
use crate::clock;
use containers::Lease;

/// Rewrites an attempt's permit at each renewal of the lease, until this value is dropped.
pub(super) struct Permits {
    shared: Arc<Shared>,
    _renewals: JoinSet<()>,
}

struct Shared {
    directories: Directories,
    /// Cancelled before this node takes a new lease after losing one.
    lease: Lease,
    /// Total time for which the attempt was paused.
    paused: Mutex<Duration>,
}

impl Permits {
    /// Starts writing as soon as the file exists.
    pub(super) fn begin(
        attempt: AttemptId,
        directories: Directories,
        lease: Lease,
        paused: Duration,
    ) -> Self {
        let (mut renewed, kill) = (lease.until.clone(), lease.kill.clone());
        let shared = Arc::new(Shared { directories, lease, paused: Mutex::new(paused) });
        let (mut renewals, of_renewals) = (JoinSet::new(), Arc::clone(&shared));
        renewals.spawn(async move {
            loop {
                let (shared, killed) = (Arc::clone(&of_renewals), kill.is_cancelled());
                let written = tokio::task::spawn_blocking(move || shared.write()).await;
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
        });
        Self { shared, _renewals: renewals }
    }

    pub(super) fn paused(&self) -> Duration {
        *self.shared.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the total paused time and writes it to the permit. Logs a warning if that fails.
    pub(super) async fn stood_still(&self, total: Duration) {
        *self.shared.paused.lock().unwrap_or_else(PoisonError::into_inner) = total;
        let shared = Arc::clone(&self.shared);
        let written = tokio::task::spawn_blocking(move || shared.write()).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!(
                ?written,
                "cannot tell an attempt's init how long it was paused; paused time will count towards its limits"
            );
        }
    }

    pub(super) fn now(&self) -> Permit {
        self.shared.now()
    }
}

impl Shared {
    fn now(&self) -> Permit {
        let paused = *self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        of(self.lease.end(), paused)
    }

    /// Blocking. The lock orders the writes, and each one writes the current values.
    fn write(&self) -> std::io::Result<()> {
        let paused = self.paused.lock().unwrap_or_else(PoisonError::into_inner);
        self.directories.permit(of(self.lease.end(), *paused))
    }
}

/// Converts a lease to time since boot. Without a lease, the permit has already expired.
fn of(lease: Option<Instant>, paused: Duration) -> Permit {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let until = lease
        .map(|until| clock::since_boot().saturating_add(until.saturating_duration_since(Instant::now())));
    Permit { until_ms: until.map_or(0, millis), paused_ms: millis(paused) }
}
