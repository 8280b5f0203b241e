//! Measures, for metrics, how long attempts take to carry out an *intent*: a committed cancel, pause or
//! resume.
//!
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

#[derive(Debug)]
struct PendingIntent {
    intent: Intent,
    committed_at: Instant,
}

/// The intent that each job has yet to carry out.
#[derive(Debug, Default)]
pub struct Intents(HashMap<JobId, PendingIntent>);

impl Intents {
    /// Records a committed intent. Repeating an intent keeps its original time; a different intent replaces
    /// it.
    pub fn record(&mut self, job: JobId, intent: Intent, now: Instant) {
        if !self.is_pending(job, intent) {
            self.0.insert(job, PendingIntent { intent, committed_at: now });
        }
    }

    /// Marks an intent as carried out. Returns how long it took, or None if it was not recorded.
    pub fn complete(&mut self, job: JobId, intent: Intent, now: Instant) -> Option<Duration> {
        if !self.is_pending(job, intent) {
            return None;
        }

        let pending = self.0.remove(&job)?;
        Some(now.saturating_duration_since(pending.committed_at))
    }

    fn is_pending(&self, job: JobId, intent: Intent) -> bool {
        self.0.get(&job).is_some_and(|pending| pending.intent == intent)
    }

    /// Drops a job's pending intent without measuring it.
    pub fn forget(&mut self, job: JobId) {
        self.0.remove(&job);
    }
}
