//! Numbers the running image builds, so that each gets its own network.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::ledger;

#[derive(Debug, Default)]
pub(super) struct RunningBuilds {
    /// Each running build's number and start time, in microseconds since 1970.
    running: Mutex<BTreeMap<u16, u64>>,
}

/// Reserves a build number until dropped.
pub(super) struct BuildSlot<'a> {
    builds: &'a RunningBuilds,
    pub(super) number: u16,
}

impl Drop for BuildSlot<'_> {
    fn drop(&mut self) {
        self.builds.running.lock().remove(&self.number);
    }
}

impl RunningBuilds {
    pub(super) fn oldest_start(&self) -> Option<u64> {
        self.running.lock().values().min().copied()
    }

    pub(super) fn begin(&self) -> BuildSlot<'_> {
        let mut running = self.running.lock();
        let number = (0..u16::MAX).find(|number| !running.contains_key(number)).unwrap_or(u16::MAX);
        running.insert(number, ledger::now());
        BuildSlot { builds: self, number }
    }
}
