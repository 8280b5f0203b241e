//! Measures the time from a committed intent (a cancel, a pause) until the attempt has carried it out. Kept
//! in the leader's memory for metrics, so intents during a change of leader are not measured. Pure.

use std::collections::HashMap;
use std::time::Duration;

use domain::JobId;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Intent {
    Cancel,
    Pause,
    Resume,
}

impl Intent {
    /// The value of the metric's label.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Cancel => "cancel",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }
}

/// Intents that are being carried out.
#[derive(Debug, Default)]
pub(super) struct Intents(HashMap<JobId, (Intent, Instant)>);

impl Intents {
    /// Records a committed intent. A repeated intent counts from its first time. A different one replaces it.
    pub(super) fn record(&mut self, job: JobId, intent: Intent, now: Instant) {
        match self.0.get(&job) {
            Some((present, _)) if *present == intent => {}
            _ => {
                self.0.insert(job, (intent, now));
            }
        }
    }

    /// The intent is carried out. Returns how long that took, if it was recorded here.
    pub(super) fn complete(&mut self, job: JobId, intent: Intent, now: Instant) -> Option<Duration> {
        let (present, since) = *self.0.get(&job)?;
        (present == intent).then(|| {
            self.0.remove(&job);
            now.saturating_duration_since(since)
        })
    }

    /// The job has ended, so its intent is obsolete.
    pub(super) fn forget(&mut self, job: JobId) {
        self.0.remove(&job);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intent_is_measured_once_and_replaced_by_a_different_one() {
        let (mut intents, begin) = (Intents::default(), Instant::now());
        let job = JobId { run: domain::RunId(1), index: 0 };
        let at = |seconds| begin + Duration::from_secs(seconds);
        intents.record(job, Intent::Pause, at(0));
        intents.record(job, Intent::Pause, at(1));
        assert_eq!(intents.complete(job, Intent::Resume, at(2)), None);
        assert_eq!(intents.complete(job, Intent::Pause, at(2)), Some(Duration::from_secs(2)));
        assert_eq!(intents.complete(job, Intent::Pause, at(3)), None);
        intents.record(job, Intent::Pause, at(4));
        intents.record(job, Intent::Cancel, at(5));
        assert_eq!(intents.complete(job, Intent::Cancel, at(7)), Some(Duration::from_secs(2)));
        intents.record(job, Intent::Cancel, at(8));
        intents.forget(job);
        assert_eq!(intents.complete(job, Intent::Cancel, at(9)), None);
    }
}
