//! Reads the node's clocks. All other code reads them here.

mod cluster;

use std::sync::Arc;
use std::time::Duration;

use domain::Timestamp;
use parking_lot::RwLock;

pub use cluster::*;

/// None in a process that is no node.
static CLUSTER: RwLock<Option<Arc<ClusterClock>>> = RwLock::new(None);

fn read<T>(reader: impl FnOnce(&ClusterClock) -> T) -> Option<T> {
    CLUSTER.read().as_deref().map(reader)
}

/// Makes this process tell the cluster's time (docs/adr/0053).
pub fn follow(clock: Arc<ClusterClock>) {
    *CLUSTER.write() = Some(clock);
}

/// Makes a node's child process tell the same time as the node. `error_millis` is the node's [`error_millis`].
pub fn follow_parent(error_millis: i64) {
    let clock = ClusterClock::new(Arc::new(SystemClock));
    clock.set(Reading::taken_now(Timestamp(SystemClock.now().0.saturating_add_signed(-error_millis))));
    follow(Arc::new(clock));
}

/// Returns the cluster's time, which is the machine's unless the other nodes show that to be wrong.
#[must_use]
pub fn now() -> Timestamp {
    read(ClusterClock::now).unwrap_or_else(|| SystemClock.now())
}

/// See [`ClusterClock::error_millis`].
#[must_use]
pub fn error_millis() -> i64 {
    read(ClusterClock::error_millis).unwrap_or(0)
}

/// Converts a time that `troupe-init` has read from the machine's clock.
#[must_use]
pub fn correct(at: Timestamp) -> Timestamp {
    read(|clock| clock.correct(at)).unwrap_or(at)
}

/// Returns the time since boot, including time spent suspended. `troupe-init` in a container reads the same
/// clock.
#[must_use]
pub fn since_boot() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}
