//! Measures how long attempts take to carry out a committed intent (cancel, pause or resume), for metrics.
//! The start times are kept in the leader's memory, so intents that span a leader change are not measured.
//! Pure.

use std::collections::HashMap;
use std::time::Duration;

use domain::JobId;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Intent {
    Cancel,
    Pause,
    Resume,
}

impl Intent {
    /// Returns the label value for metrics.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }
}

/// Each job's pending cancel, pause or resume, with the time at which it was committed.
#[derive(Debug, Default)]
pub struct Intents(HashMap<JobId, (Intent, Instant)>);

impl Intents {
    /// Records a committed intent. Repeating an intent keeps its original time; a different intent replaces
    /// it.
    pub fn record(&mut self, job: JobId, intent: Intent, now: Instant) {
        match self.0.get(&job) {
            Some((present, _)) if *present == intent => {}
            _ => {
                self.0.insert(job, (intent, now));
            }
        }
    }

    /// Marks an intent as carried out. Returns how long it took, or None if it was not recorded.
    pub fn complete(&mut self, job: JobId, intent: Intent, now: Instant) -> Option<Duration> {
        let (present, since) = *self.0.get(&job)?;
        (present == intent).then(|| {
            self.0.remove(&job);
            now.saturating_duration_since(since)
        })
    }

    /// Drops a job's pending intent without measuring it.
    pub fn forget(&mut self, job: JobId) {
        self.0.remove(&job);
    }
}
