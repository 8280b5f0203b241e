//! Faults of the whole cluster's time: all peers are away, or all clocks are wrong.

use super::{LEASE, SAFE_JOB_TIME, World};

const YEAR: u64 = 365 * 24 * 3600;

/// The error of a majority's clocks, or of the only peer's. No comparison of clocks can correct it.
#[derive(Default)]
pub struct ClockError {
    seconds: u64,
    until: u64,
}

impl World {
    /// Skips the time in which there is no leader. Only jobs go on in it.
    pub(super) fn take_peers_away(&mut self) {
        let seconds = self.draw.within(LEASE..=SAFE_JOB_TIME + LEASE);
        self.now += seconds;
        self.faults_end += seconds;
        let events = std::mem::take(&mut self.events);
        self.events = events.into_iter().map(|(at, events)| (at + seconds, events)).collect();
        self.stalls.clear();
        self.depose("with all peers");
    }

    pub(super) fn set_clocks_wrong(&mut self) {
        let until = (self.now + self.draw.within(5..=60)).min(self.faults_end);
        self.clock_error = ClockError { seconds: self.draw.pick(&[3600, YEAR]), until };
    }

    /// Returns by how many seconds the cluster's clock is ahead.
    pub(super) fn clock_lead(&self) -> u64 {
        self.leader.skew + if self.now < self.clock_error.until { self.clock_error.seconds } else { 0 }
    }
}
