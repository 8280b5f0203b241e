//! Pauses and resumes an attempt's container with its run. Paused time does not count towards the time
//! limits.

use std::time::Duration;

use domain::Timestamp;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::lead::Noted;
use super::life::{Life, RETRY};
use crate::clock;
use containers::{ContainerId, Error};

/// State of pausing. Requests to the executor may take long, so they run as tasks.
pub(super) struct Pausing {
    /// When the container was paused, in time since boot. None while it runs.
    since: Option<Duration>,
    /// Total time of earlier pauses.
    before: Duration,
    /// The last request failed, so the container may or may not be paused.
    unsure: bool,
    /// When this process began to track the container.
    begun: Duration,
    calls: JoinSet<(bool, Result<(), Error>)>,
    /// Do not ask the executor again before this time.
    not_before: Instant,
}

impl Pausing {
    /// State of a container that was found paused or running.
    pub(super) fn of(still: bool, note: Note) -> Self {
        let since = still.then(|| if note.since.is_zero() { clock::since_boot() } else { note.since });
        Self {
            since,
            before: note.total,
            unsure: false,
            begun: clock::since_boot(),
            calls: JoinSet::new(),
            not_before: Instant::now(),
        }
    }

    pub(super) fn is_still(&self) -> bool {
        self.since.is_some()
    }

    /// Waits for the next answer of the executor. None if there is no open request.
    pub(super) async fn answered(&mut self) -> Option<(bool, Result<(), Error>)> {
        self.calls.join_next().await?.ok()
    }
}

/// What this node must know of pauses after a restart. Stored on disk where the job cannot write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Note {
    /// When the container was paused, in time since boot. Zero while it runs.
    pub(super) since: Duration,
    /// Total time of earlier pauses.
    pub(super) total: Duration,
}

impl Life {
    /// Asks the executor to pause or resume the container if needed. A container that is about to end is not
    /// paused.
    pub(super) async fn pause_or_resume(&mut self, id: &ContainerId, pausing: &mut Pausing, ends: bool) {
        let wanted = *self.task.paused.borrow_and_update() && !ends;
        let so = wanted == pausing.is_still() && !pausing.unsure;
        if so || !pausing.calls.is_empty() || Instant::now() < pausing.not_before {
            return;
        }
        if let Some(since) = pausing.since.filter(|_| !wanted) {
            // Do this before the container resumes: its init must know at once how long it was paused.
            let total = pausing.before + clock::since_boot().saturating_sub(since);
            self.note(Note { since: Duration::ZERO, total }).await;
            self.permits.stood_still(total).await;
            if let Err(error) = self.tap.note(Noted::Paused(total.as_millis() as u64)).await {
                tracing::warn!(attempt = %self.task.attempt, %error, "cannot store a pause; time limits of actions will count it");
            }
        }
        let (executor, id) = (std::sync::Arc::clone(&self.parts.executor), id.clone());
        pausing.calls.spawn(async move {
            let done = if wanted { executor.pause(&id).await } else { executor.unpause(&id).await };
            (wanted, done)
        });
    }

    /// Handles the executor's answer. Returns by how much the job's time limit is extended.
    pub(super) async fn paused_or_resumed(
        &mut self,
        pausing: &mut Pausing,
        (paused, done): (bool, Result<(), Error>),
    ) -> Duration {
        if let Err(error) = done {
            tracing::warn!(attempt = %self.task.attempt, paused, %error, "cannot pause or resume an attempt yet; retrying");
            (pausing.unsure, pausing.not_before) = (true, Instant::now() + RETRY);
            return Duration::ZERO;
        }
        tracing::info!(attempt = %self.task.attempt, paused, "paused or resumed an attempt");
        let now = clock::since_boot();
        let stood = pausing
            .since
            .filter(|_| !paused)
            .map_or(Duration::ZERO, |since| now.saturating_sub(since.max(pausing.begun)));
        pausing.unsure = false;
        match (paused, pausing.since) {
            (true, None) => {
                (pausing.since, pausing.before) = (Some(now), self.permits.paused());
                self.note(Note { since: now, total: pausing.before }).await;
            }
            (true, Some(_)) => {}
            (false, _) => (pausing.since, pausing.before) = (None, self.permits.paused()),
        }
        self.tap.stands_still(paused.then(clock::now));
        stood
    }

    /// Waits while the run is paused, before the container starts.
    pub(super) async fn stand_by(&mut self) {
        let mut paused = self.task.paused.clone();
        let since: Option<Timestamp> = paused.borrow_and_update().then(clock::now);
        self.tap.stands_still(since);
        if since.is_some() {
            // This cannot fail, because the sender lives as long as the attempt.
            drop(paused.wait_for(|paused| !paused).await);
            self.tap.stands_still(None);
        }
    }

    async fn note(&self, note: Note) {
        let directories = self.directories.clone();
        let written = tokio::task::spawn_blocking(move || directories.note_pause(note)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!(attempt = %self.task.attempt, ?written, "cannot store an attempt's paused time for a restart");
        }
    }
}
