//! The work of a runner, in three stages. Each calls the next, and a runner may begin at any of them:
//!
//! 1. [`run_attempt`] runs the attempt, and reports its progress. A panic here fails the attempt, never the
//!    node.
//! 2. [`store_and_report`] stores the result on disk, so that it survives a restart.
//! 3. [`report_and_clean`] waits until the attempt's log and artifacts are replicated, and reports the
//!    result until it is applied. Then it removes the attempt's containers and files, and the stored result.
//!
//! Cleaning up is idempotent. It also runs earlier if the disk is low, or if a stage takes long.
//!
//! The calls of `faults` let tests inject faults at those places. They do nothing in other builds.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use attempt::report::{ReportOutcome, propose, remove_stored, report, store};
use attempt::work::{AttemptProgress, AttemptResult, Task};
use domain::{AttemptId, Fence, Outcome, Refusal};
use faults::{Bug, Point};
use futures::FutureExt;
use metrics::counter;
use state_machine::{AttemptReport, Command, FreeSlot, Progress};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use traced::{blocking, spawn_blocking};

use super::context::RunnerContext;
use super::messages::SupervisorMessage;
use crate::metrics::ATTEMPTS;
use crate::supervisor::panic_message;

/// If replicating an attempt's output takes longer than this, the slot is freed before the attempt's end is
/// reported. That needs a Raft entry of its own, which most attempts avoid because their output is replicated
/// sooner.
const FREE_SLOT_AFTER: Duration = Duration::from_millis(250);

/// On a low disk, the report waits this long for the cleanup. A hanging engine must not keep the job from
/// ending.
const EARLY_CLEANUP_LIMIT: Duration = Duration::from_secs(30);

/// Runs an attempt, reports its result and cleans up.
pub(super) async fn run_attempt(
    context: RunnerContext,
    task: Task,
    progress_updates: watch::Receiver<AttemptProgress>,
) {
    let attempt = task.attempt;
    let fence = task.fence;
    let kill = task.kill.clone();

    // Call `run` inside the guarded future, because the call itself may panic, not only the future that it
    // returns.
    let work = Arc::clone(&context.work);
    let running = AssertUnwindSafe(async move {
        faults::at(Point::Life).await;
        work.run(task).await
    })
    .catch_unwind();
    let ended = tokio::select! {
        ended = running => ended,
        never = report_progress(&context, attempt, fence, progress_updates, &kill) => match never {},
    };

    let result = match ended.map_err(|panic| panic_message(&*panic).unwrap_or_default()) {
        Ok(result) => result,
        Err(message) => {
            // After the panic, nothing supervises the attempt's container. Remove it before reporting the
            // result.
            context.work.clean(attempt, fence).await;
            AttemptResult::new(Outcome::Failed, format!("the runner panicked: {message}"))
        }
    };
    context.attempt_ended.notify_one();

    let result = context.adjust_for_drain(attempt, result);
    store_and_report(context, attempt, fence, result).await;
}

/// Stores an attempt's result on disk, reports it and cleans up.
pub(super) async fn store_and_report(
    context: RunnerContext,
    attempt: AttemptId,
    fence: Fence,
    finished: AttemptResult,
) {
    tracing::info!(%attempt, outcome = finished.outcome.as_str(), reason = finished.reason, "an attempt is over");
    counter!(ATTEMPTS, "outcome" => finished.outcome.as_str()).increment(1);

    let what = final_progress(finished);
    let end = AttemptReport { attempt, fence, node: context.options.facts.node, what };
    if store_result(&context, &end).await.is_err() {
        // The attempt's own files may be what leaves no room.
        clean_early(&context, &end).await;
        // Report the result anyway. If the node crashes first, the attempt is lost.
        if let Err(error) = store_result(&context, &end).await {
            tracing::error!(%attempt, %error, "cannot store a result on disk; reporting it anyway");
        }
    }

    faults::at(Point::Kept).await;
    report_and_clean(context, end).await;
}

async fn store_result(context: &RunnerContext, end: &AttemptReport) -> std::io::Result<()> {
    let root = context.options.attempts.clone();
    let end = end.clone();
    blocking(move || store(&root, &end)).await
}

/// Cleans up before the result is reported, if a disk is low on space. Storing the finished log and
/// committing the result may need that space. So may the next job, which gets the slot as soon as the result
/// is committed.
pub(super) async fn clean_if_disk_is_low(context: &RunnerContext, end: &AttemptReport) {
    if context.work.is_disk_low() {
        clean_early(context, end).await;
    }
}

/// Cleans up before the result is reported, but gives up after a time.
async fn clean_early(context: &RunnerContext, end: &AttemptReport) {
    drop(tokio::time::timeout(EARLY_CLEANUP_LIMIT, context.work.clean(end.attempt, end.fence)).await);
}

/// Reports a stored result until it is applied, then cleans up.
pub(super) async fn report_and_clean(context: RunnerContext, end: AttemptReport) {
    let attempt = end.attempt;
    let fence = end.fence;

    clean_if_disk_is_low(&context, &end).await;
    tell_supervisor(&context, SupervisorMessage::Stopped(attempt));

    match report_result(&context, end).await {
        ReportOutcome::Applied => {}
        ReportOutcome::Refused(refusal) => {
            tracing::warn!(%attempt, %refusal, "the end of an attempt was refused: it came too late")
        }
        ReportOutcome::TooLarge(why) => {
            tracing::error!(%attempt, why, "cannot report the end of an attempt")
        }
        // The node is stopping. The result stays on disk, and is reported after the restart.
        ReportOutcome::Stopped => return,
    }
    faults::at(Point::Reported).await;

    context.work.clean(attempt, fence).await;
    faults::at(Point::Cleaned).await;

    let root = context.options.attempts.clone();
    if let Err(join) = spawn_blocking(move || remove_stored(&root, attempt)).await {
        tracing::error!(%attempt, %join, "removing a stored result panicked");
    }
}

fn tell_supervisor(context: &RunnerContext, message: SupervisorMessage) {
    if let Some(supervisor) = context.supervisor.find() {
        supervisor.send(message);
    }
}

/// Replicates an attempt's output and reports its result. If the cluster can never accept the result,
/// reports a failure instead.
async fn report_result(context: &RunnerContext, end: AttemptReport) -> ReportOutcome {
    let command = replicate_output(context, &end).await;
    let mut reported = propose_end(context, &end, command).await;

    if let Some(why) = permanent_rejection(&reported) {
        tracing::error!(attempt = %end.attempt, why, "the end was not accepted; reporting a failure instead");
        reported = report(&context.replica, failure_report(end.clone(), &why)).await;
    }
    if faults::is_enabled(Bug::DoubleReport) {
        reported = report(&context.replica, end).await;
    }
    reported
}

/// Proposes an attempt's end until it is applied. Cleans up meanwhile if that takes long, because freeing
/// space must not depend on a commit.
async fn propose_end(context: &RunnerContext, end: &AttemptReport, command: Command) -> ReportOutcome {
    let mut proposal = Box::pin(async {
        // Artifacts that are reported before a new cluster has its signing key would never be signed.
        context.wait_for_first_key().await;
        propose(&context.replica, end.attempt, command).await
    });
    let delayed_cleanup = async {
        tokio::time::sleep(context.options.heartbeat).await;
        context.work.clean(end.attempt, end.fence).await;
    };
    tokio::select! {
        reported = &mut proposal => reported,
        () = delayed_cleanup => proposal.await,
    }
}

/// Waits until an attempt's output is replicated, and frees the slot early if that is slow. Returns the
/// command that reports the attempt's result.
async fn replicate_output(context: &RunnerContext, end: &AttemptReport) -> Command {
    let AttemptReport { attempt, fence, node, .. } = *end;
    let mut replicating = Box::pin(context.options.storage.finish(end.clone()));
    if let Ok(command) = tokio::time::timeout(FREE_SLOT_AFTER, &mut replicating).await {
        return command;
    }

    let free_slot = async {
        context.work.clean(attempt, fence).await;
        tell_supervisor(context, SupervisorMessage::Cleaned(attempt));
        propose(&context.replica, attempt, FreeSlot { attempt, fence, node }.into()).await
    };
    // Do not let a hanging container engine delay the report. The cleanup runs again after the report.
    tokio::select! {
        command = &mut replicating => command,
        _ = free_slot => replicating.await,
    }
}

/// Returns why a report can never be accepted, although the attempt still belongs to this node. The caller
/// must then report a different result. Otherwise the job would never end, or would rerun and be rejected
/// again.
fn permanent_rejection(reported: &ReportOutcome) -> Option<String> {
    use Refusal::{NotFound, StaleFence, WrongState};
    match reported {
        ReportOutcome::TooLarge(why) => Some(why.clone()),
        // Too late: the attempt has ended or belongs to another node.
        ReportOutcome::Refused(NotFound { .. } | StaleFence { .. } | WrongState { .. }) => None,
        ReportOutcome::Refused(refusal) => Some(refusal.to_string()),
        ReportOutcome::Applied | ReportOutcome::Stopped => None,
    }
}

/// Builds a small failure report to replace a result that the cluster rejected.
fn failure_report(end: AttemptReport, why: &str) -> AttemptReport {
    let (real_outcome, log_bytes) = match &end.what {
        Progress::Finished { outcome, log_bytes, .. } => (outcome.as_str(), *log_bytes),
        _ => ("not over", 0),
    };

    let reason = format!("its end ({real_outcome}) could not be reported: {why}");
    let finished = AttemptResult { log_bytes, ..AttemptResult::new(Outcome::Failed, reason) };
    AttemptReport { what: final_progress(finished), ..end }
}

/// Converts an attempt's result to the form in which it is reported.
fn final_progress(finished: AttemptResult) -> Progress {
    let AttemptResult { outcome, reason, steps, artifacts, log_bytes, outputs, annotations, details } =
        finished;
    let details = details.map(Arc::new).into();
    Progress::Finished { outcome, reason, steps, artifacts, log_bytes, outputs, annotations, details }
}

/// Reports progress while the attempt runs. If several updates arrive during a proposal, only the latest is
/// sent. Kills the attempt if a report is refused because the attempt no longer belongs to this node.
async fn report_progress(
    context: &RunnerContext,
    attempt: AttemptId,
    fence: Fence,
    mut progress_updates: watch::Receiver<AttemptProgress>,
    kill: &CancellationToken,
) -> std::convert::Infallible {
    let node = context.options.facts.node;
    let mut previous = AttemptProgress::default();

    loop {
        let current = progress_updates.borrow_and_update().clone();
        for what in changes_to_report(context, attempt, &previous, &current) {
            let sent = report(&context.replica, AttemptReport { attempt, fence, node, what }).await;
            match sent {
                ReportOutcome::Applied => continue,
                // The report is invalid, for example because it has too many steps. The final result will
                // give the reason.
                ReportOutcome::Refused(Refusal::Invalid { .. }) => {}
                ReportOutcome::Refused(_) => kill.cancel(),
                ReportOutcome::TooLarge(_) | ReportOutcome::Stopped => {}
            }
            tracing::debug!(%attempt, ?sent, "progress report was not accepted");
        }
        previous = current;

        if progress_updates.changed().await.is_err() {
            // The attempt has finished and dropped its sender. The caller reports the result.
            std::future::pending::<()>().await;
        }
    }
}

fn changes_to_report(
    context: &RunnerContext,
    attempt: AttemptId,
    previous: &AttemptProgress,
    current: &AttemptProgress,
) -> Vec<Progress> {
    let mut changes = Vec::new();
    if current.steps != previous.steps {
        changes.push(Progress::Steps { steps: current.steps.clone() });
    }

    // An attempt that does not know yet whether it is paused has nothing more to report.
    let Some(paused_since) = current.paused else { return changes };

    let is_stored_as_paused = context.replica.state().paused_attempts.contains(&attempt);
    match paused_since {
        Some(at) if !is_stored_as_paused => changes.push(Progress::Paused { at }),
        None if is_stored_as_paused => changes.push(Progress::Resumed),
        _ => {}
    }
    changes
}
