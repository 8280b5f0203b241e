//! Runs one attempt, stores its result on disk, reports it until it is applied, and cleans up.
//!
//! A panic in the attempt's work fails the attempt, never the node.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use domain::{AttemptId, AttemptReport, Command, Fence, FreeSlot, Outcome, Progress, Refusal};
use futures::FutureExt;
use metrics::counter;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::report::{Reported, propose, remove_stored, report, store};
use super::supervisor::Message;
use super::work::{Finished, Task, Told};
use crate::metrics::ATTEMPTS;
use crate::supervisor::panic_message;
use faults::{Bug, Point};

/// Most attempts have their copies by this time, and freeing the slot first would only cost a log entry.
const FREE_SLOT_AFTER: Duration = Duration::from_millis(250);

/// Runs an attempt, reports its end and cleans up.
pub(super) async fn run_attempt(shared: Shared, task: Task, told: watch::Receiver<Told>) {
    let (attempt, fence, kill) = (task.attempt, task.fence, task.kill.clone());
    let work = Arc::clone(&shared.work);
    // The call itself may panic, not only the future that it returns.
    let work = AssertUnwindSafe(async move {
        faults::at(Point::Life).await;
        work.run(task).await
    })
    .catch_unwind();
    let finished = tokio::select! {
        finished = work => finished,
        // This never returns. It only reports progress while the work runs.
        never = report_progress(&shared, attempt, fence, told, &kill) => match never {},
    };
    let panicked = finished.is_err();
    let finished = finished.unwrap_or_else(|panic| {
        let words = panic_message(&*panic).unwrap_or_default();
        Finished::bare(Outcome::Failed, format!("the runner panicked: {words}"))
    });
    if panicked {
        // Nothing watches a container that it may have started. Remove that before the end is reported.
        shared.work.clean(attempt, fence).await;
    }
    shared.attempt_ended.notify_one();
    let finished = shared.corrected(attempt, finished);
    report_end(shared, attempt, fence, finished).await;
}

/// Stores an end on disk, reports it and cleans up.
pub(super) async fn report_end(shared: Shared, attempt: AttemptId, fence: Fence, finished: Finished) {
    tracing::info!(%attempt, outcome = finished.outcome.as_str(), reason = finished.reason, "an attempt is over");
    counter!(ATTEMPTS, "outcome" => finished.outcome.as_str()).increment(1);
    let what = progress(finished);
    let end = AttemptReport { attempt, fence, node: shared.options.facts.node, what };
    let (root, kept) = (shared.options.attempts.clone(), end.clone());
    let written = tokio::task::spawn_blocking(move || store(&root, &kept)).await;
    if !matches!(written, Ok(Ok(()))) {
        // Report it anyway. If the node crashes before that, it finds the container again when it restarts.
        tracing::error!(%attempt, ?written, "cannot store a result on disk; reporting it anyway");
    }
    faults::at(Point::Kept).await;
    report_and_clean(shared, end).await;
}

/// Reports a stored result until it is applied, then cleans up.
pub(super) async fn report_and_clean(shared: Shared, end: AttemptReport) {
    let (attempt, fence) = (end.attempt, end.fence);
    let finish = copy_output(&shared, &end).await;
    let mut reported = propose(&shared.replica, attempt, finish).await;
    if let Some(why) = unacceptable(&reported) {
        tracing::error!(%attempt, why, "the end was not accepted; reporting a failure instead");
        reported = report(&shared.replica, replacement(end.clone(), &why)).await;
    }
    if faults::is(Bug::DoubleReport) {
        reported = report(&shared.replica, end).await;
    }
    match reported {
        Reported::Applied => {}
        Reported::Refused(refusal) => {
            tracing::warn!(%attempt, %refusal, "the end of an attempt was refused: it came too late")
        }
        Reported::Unacceptable(why) => {
            tracing::error!(%attempt, why, "cannot report the end of an attempt")
        }
        Reported::Stopped => return,
    }
    faults::at(Point::Reported).await;
    shared.work.clean(attempt, fence).await;
    faults::at(Point::Cleaned).await;
    let root = shared.options.attempts.clone();
    if let Err(join) = tokio::task::spawn_blocking(move || remove_stored(&root, attempt)).await {
        tracing::error!(%attempt, %join, "removing a stored result panicked");
    }
}

/// Waits for the copies of an attempt's output, and frees its slot meanwhile. Returns the command that ends it.
async fn copy_output(shared: &Shared, end: &AttemptReport) -> Command {
    let AttemptReport { attempt, fence, node, .. } = *end;
    let mut finish = Box::pin(shared.options.storage.finish(end.clone()));
    if let Ok(command) = tokio::time::timeout(FREE_SLOT_AFTER, &mut finish).await {
        return command;
    }
    let free_slot = async {
        shared.work.clean(attempt, fence).await;
        if let Some(supervisor) = shared.supervisor.find() {
            supervisor.send(Message::FreeSlot(attempt));
        }
        propose(&shared.replica, attempt, FreeSlot { attempt, fence, node }.into()).await
    };
    // The end must not wait for an engine that hangs. Its cleanup is repeated after the report.
    tokio::select! {
        command = &mut finish => command,
        _ = free_slot => finish.await,
    }
}

/// Why a report will never be accepted although the attempt still belongs to this node. The caller must
/// report a different end, or the job would never end, or would run again and end in the same way.
fn unacceptable(reported: &Reported) -> Option<String> {
    use Refusal::{NotFound, StaleFence, WrongState};
    match reported {
        Reported::Unacceptable(why) => Some(why.clone()),
        // Too late: the attempt has ended or belongs to another node.
        Reported::Refused(NotFound { .. } | StaleFence { .. } | WrongState { .. }) => None,
        Reported::Refused(refusal) => Some(refusal.to_string()),
        Reported::Applied | Reported::Stopped => None,
    }
}

/// Replaces an end that was not accepted with a failure that is small enough to propose.
fn replacement(end: AttemptReport, why: &str) -> AttemptReport {
    let (was, log_bytes) = match &end.what {
        Progress::Finished { outcome, log_bytes, .. } => (outcome.as_str(), *log_bytes),
        _ => ("not over", 0),
    };
    let reason = format!("its end ({was}) could not be reported: {why}");
    let finished = Finished { log_bytes, ..Finished::bare(Outcome::Failed, reason) };
    AttemptReport { what: progress(finished), ..end }
}

fn progress(finished: Finished) -> Progress {
    let Finished { outcome, reason, steps, artifacts, log_bytes, outputs, annotations } = finished;
    Progress::Finished { outcome, reason, steps, artifacts, log_bytes, outputs, annotations }
}

/// Reports progress while the attempt runs. Changes that arrive during a proposal are combined, and only the
/// latest is sent. If a report is refused because the attempt no longer belongs to this node, kills it.
async fn report_progress(
    shared: &Shared,
    attempt: AttemptId,
    fence: Fence,
    mut told: watch::Receiver<Told>,
    kill: &CancellationToken,
) -> std::convert::Infallible {
    let node = shared.options.facts.node;
    let mut last = Told::default();
    loop {
        let now = told.borrow_and_update().clone();
        let mut news = Vec::new();
        if now.steps != last.steps {
            news.push(Progress::Steps { steps: now.steps.clone() });
        }
        if let Some(since) = now.paused
            && since.is_some() != shared.replica.state().paused_attempts.contains(&attempt)
        {
            news.push(since.map_or(Progress::Resumed, |at| Progress::Paused { at }));
        }
        for what in news {
            let sent = report(&shared.replica, AttemptReport { attempt, fence, node, what }).await;
            match sent {
                Reported::Applied => continue,
                // For example too many steps. The attempt's end will say so.
                Reported::Refused(Refusal::Invalid { .. }) => {}
                Reported::Refused(_) => kill.cancel(),
                Reported::Unacceptable(_) | Reported::Stopped => {}
            }
            tracing::debug!(%attempt, ?sent, "progress report was not accepted");
        }
        last = now;
        if told.changed().await.is_err() {
            // The work has ended and dropped its sender. The caller reports the end.
            std::future::pending::<()>().await;
        }
    }
}

pub(super) type SharedWork = Arc<dyn super::work::Work>;
