//! Pauses and resumes an attempt's machine when its run is paused or resumed. Paused time does not count
//! towards time limits.

use std::time::Duration;

use containers::Error as MachineError;
use domain::Timestamp;
use tokio::task::JoinSet;
use tokio::time::Instant;
use traced::spawn_blocking;
use tracing::Instrument;

use crate::attempt_state::RunningAttempt;
use crate::disk::directories::PauseRecord;
use crate::error::EXECUTOR_RETRY_DELAY;
use crate::machine::MachineState;
use crate::steps::replay::ReplayEntry;

/// Tracks whether a machine is paused. Requests to the executor can be slow, so they run as tasks.
pub(super) struct PauseTracker {
    /// When the machine was paused, in time since boot. None while it runs.
    since: Option<Duration>,
    /// Total time of earlier pauses.
    earlier_total: Duration,
    /// The last request failed, so the machine may or may not be paused.
    is_uncertain: bool,
    /// When this process began to track the machine.
    tracked_since: Duration,
    requests: JoinSet<(bool, Result<(), MachineError>)>,
    /// Do not ask the executor again before this time.
    not_before: Instant,
}

impl PauseTracker {
    /// Starts tracking a machine, which may already be paused after a node restart.
    pub(super) fn new(is_paused: bool, record: PauseRecord) -> Self {
        let since =
            is_paused.then(|| if record.since.is_zero() { clock::since_boot() } else { record.since });
        Self {
            since,
            earlier_total: record.total,
            is_uncertain: false,
            tracked_since: clock::since_boot(),
            requests: JoinSet::new(),
            not_before: Instant::now(),
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.since.is_some()
    }

    /// Waits for the executor's next response. Returns `None` if no request is in flight.
    pub(super) async fn next_response(&mut self) -> Option<(bool, Result<(), MachineError>)> {
        self.requests.join_next().await?.ok()
    }
}

/// Asks the executor to pause or resume the machine if needed. A machine that is about to end is not
/// paused.
pub(super) async fn pause_or_resume(running: &mut RunningAttempt, pausing: &mut PauseTracker, ends: bool) {
    let should_pause = *running.task.paused.borrow_and_update() && !ends;
    let is_settled = should_pause == pausing.is_paused() && !pausing.is_uncertain;
    if is_settled || !pausing.requests.is_empty() || Instant::now() < pausing.not_before {
        return;
    }
    if let Some(since) = pausing.since.filter(|_| !should_pause) {
        // Update the permit first, so that the init knows the pause's length as soon as it resumes.
        let total = pausing.earlier_total + clock::since_boot().saturating_sub(since);
        store_record(running, PauseRecord { since: Duration::ZERO, total }).await;
        running.permits.set_paused_total(total).await;
        if let Err(error) = running.log.record(ReplayEntry::Paused(total.as_millis() as u64)).await {
            tracing::warn!(attempt = %running.task.attempt, %error, "cannot store a pause; time limits of actions will count it");
        }
    }
    let machine = std::sync::Arc::clone(&running.machine);
    let task = async move {
        let result =
            machine.set_state(if should_pause { MachineState::Paused } else { MachineState::Running }).await;
        (should_pause, result)
    };
    pausing.requests.spawn(task.in_current_span());
}

/// Handles the executor's response to a pause or resume. Returns the time to add to the job's deadline.
pub(super) async fn handle_response(
    running: &mut RunningAttempt,
    pausing: &mut PauseTracker,
    paused: bool,
    result: Result<(), MachineError>,
) -> Duration {
    if let Err(error) = result {
        tracing::warn!(attempt = %running.task.attempt, paused, %error, "cannot pause or resume an attempt yet; retrying");
        pausing.is_uncertain = true;
        pausing.not_before = Instant::now() + EXECUTOR_RETRY_DELAY;
        return Duration::ZERO;
    }
    tracing::info!(attempt = %running.task.attempt, paused, "paused or resumed an attempt");
    let now = clock::since_boot();
    let paused_for = pausing
        .since
        .filter(|_| !paused)
        .map_or(Duration::ZERO, |since| now.saturating_sub(since.max(pausing.tracked_since)));
    pausing.is_uncertain = false;
    match (paused, pausing.since) {
        (true, None) => {
            pausing.since = Some(now);
            pausing.earlier_total = running.permits.paused_total();
            store_record(running, PauseRecord { since: now, total: pausing.earlier_total }).await;
        }
        (true, Some(_)) => {}
        (false, _) => {
            pausing.since = None;
            pausing.earlier_total = running.permits.paused_total();
        }
    }
    running.log.set_paused_since(paused.then(clock::now));
    paused_for
}

/// Waits while the run is paused, before the machine starts.
pub(super) async fn wait_while_paused(running: &mut RunningAttempt) {
    let mut paused = running.task.paused.clone();
    let since: Option<Timestamp> = paused.borrow_and_update().then(clock::now);
    running.log.set_paused_since(since);
    if since.is_some() {
        // This cannot fail, because the sender lives as long as the attempt.
        drop(paused.wait_for(|paused| !paused).await);
        running.log.set_paused_since(None);
    }
}

async fn store_record(running: &RunningAttempt, record: PauseRecord) {
    let directories = running.directories.clone();
    let written = spawn_blocking(move || directories.write_pause_record(record)).await;
    if !matches!(written, Ok(Ok(()))) {
        tracing::warn!(attempt = %running.task.attempt, ?written, "cannot store an attempt's paused time for a restart");
    }
}
