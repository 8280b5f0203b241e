//! Runs an attempt: starts it ([`start`]), follows it ([`follow`]), and stores its results ([`results`]).

pub(crate) mod failure_excerpt;
mod follow;
mod full_disk;
mod gate;
mod job_server;
mod keeping;
mod lack_search;
mod lookups;
mod materials;
pub(crate) mod node_steps;
mod open;
mod pausing;
pub(crate) mod resource_use;
mod results;
mod reused_steps;
mod shell_session;
mod shells;
mod start;
mod test_results;
pub(crate) mod test_tally;
mod token_renewal;

use std::sync::Arc;

use containers::Error as MachineError;
use domain::{Annotation, AnnotationLevel, JobId, Outcome, limits};
use faults::Point;
use futures::FutureExt;
use job_context::contexts;
use traced::blocking;

use crate::attempt_state::RunningAttempt;
use crate::attempt_state::timing::Stopwatch;
use crate::error::AttemptError;
use crate::executor::MachineLifecycle;
use crate::machine::Machine;
use crate::node::services::NodeServices;
use crate::steps::outcome::{Conclusion, StopCause, conclude};
use crate::work::{AttemptResult, Task};
use shells::AttemptShells;
use shortcuts::node_payoffs::AttemptPayoffs;

/// Runs an attempt, and serves caches and artifacts to it meanwhile. Ad hoc jobs get neither service.
pub async fn run(node: Arc<NodeServices>, machine: Arc<dyn MachineLifecycle>, task: Task) -> AttemptResult {
    let attempt = task.attempt;
    let fence = task.fence;
    let kill = task.kill.clone();
    let stopwatch = Stopwatch::start();
    if let Err(error) = machine.open(&task).await {
        if task.adopted {
            machine.destroy().await;
        }
        return AttemptResult::new(error.outcome(), error.to_string());
    }
    let caches = contexts::cache_access(&node.replica.view(), attempt.job);
    let mut server = None;
    if let Some(caches) = caches {
        let node = Arc::clone(&node);
        let machine = Arc::clone(&machine);
        match blocking(move || job_server::start(&node, machine, attempt, fence, caches)).await {
            Ok(started) => server = started,
            // Carry on: the adopted machine may still be running, and may never need these services.
            Err(error) if task.adopted => {
                tracing::warn!(%attempt, %error, "cannot restart the cache and artifact services of a job")
            }
            Err(error) => {
                return AttemptResult::new(
                    Outcome::Lost,
                    format!("cannot start the job's cache and artifact services: {error}"),
                );
            }
        }
    }
    let _active = node.activity.begin();
    // An adopted attempt knows only a part of its time.
    let payoffs =
        node.payoffs.begin(&node.replica.view(), attempt.job).filter(|_| !task.adopted).unwrap_or_default();
    let mut result =
        open_and_run(Arc::clone(&node), machine, task, stopwatch, payoffs.clone(), server.as_ref())
            .boxed()
            .await;
    if let Some((server, details)) = server.as_ref().zip(result.details.as_mut()) {
        *details.build_cache = server.build_cache_use();
    }
    if let Some(details) = result.details.as_mut().filter(|_| result.outcome == Outcome::Succeeded) {
        payoffs.record(details, &result.steps);
    }
    if let Some(server) = server
        && let Some(Some(warning)) = kill.run_until_cancelled(server.finish()).await
    {
        tracing::warn!(%attempt, warning, "a job lost a part of its build cache");
        annotate(&mut result.annotations, 0, warning);
    }
    result
}

/// Runs an attempt to its end. On return, nothing of it is running, so the job can safely go to
/// another node.
async fn open_and_run(
    node: Arc<NodeServices>,
    machine: Arc<dyn MachineLifecycle>,
    task: Task,
    stopwatch: Stopwatch,
    payoffs: AttemptPayoffs,
    server: Option<&job_services::Server>,
) -> AttemptResult {
    let adopted = task.adopted;
    match RunningAttempt::open(node, Arc::clone(&machine) as Arc<dyn Machine>, task, stopwatch, payoffs).await
    {
        Ok(running) => {
            if let Some((server, stamp)) = server.zip(running.shortcuts.stamp()) {
                server.set_stamp(stamp.as_str());
            }
            Box::pin(run_to_end(running, &*machine)).await
        }
        Err(error) => {
            if adopted {
                machine.destroy().await;
            }
            AttemptResult::new(error.outcome(), error.to_string())
        }
    }
}

async fn run_to_end(mut owned: RunningAttempt, machine: &dyn MachineLifecycle) -> AttemptResult {
    let running = &mut owned;
    // An adopted job counts as running before this node has reached its machine. Requests for a shell wait here.
    let shells = AttemptShells::new(running.node.shells.add_attempt(running.task.attempt));
    let conclusion = match start::start_machine(running, machine).await {
        Ok(state) => {
            faults::at(Point::Started).await;
            let conclusion = follow::follow_machine(running, machine, state, shells).await;
            let conclusion = Box::pin(full_disk::conclude(running, conclusion)).await;
            machine.finish(running, conclusion).await
        }
        Err(AttemptError::ContainerGone) => {
            running.machine.destroy().await;
            let drain_error = lookups::drain(running).await.err();
            conclude_gone(running, drain_error)
        }
        Err(error) => conclude_failed_start(running, error).await,
    };
    if conclusion.outcome == Outcome::Cancelled
        && let Some(by) = preempted_by(running).await
    {
        let line = match running.inputs.is_builder {
            true => format!("stopped, because job {by} waits for this room"),
            false => format!("preempted by job {by}, which has a higher priority; this job will run again"),
        };
        running.log.write_message(0, &line).await;
    }
    Box::pin(results::store(owned, conclusion)).await
}

/// Returns the job that preempted this attempt, or `None` if the attempt was cancelled instead.
async fn preempted_by(running: &RunningAttempt) -> Option<JobId> {
    let replica = &running.node.replica;
    let id = running.task.attempt.job;
    let is_preemptible = replica.view().jobs().get(&id)?.requirements().preemptible;
    if is_preemptible && !replica.view().must_stop(id) {
        // The leader's order to stop can arrive before the log entry that caused it.
        running.task.kill.run_until_cancelled(replica.catch_up()).await?.ok()?;
    }
    let state = replica.view();
    state.jobs().get(&id).filter(|job| !job.cancel_requested).and(state.preempted().get(&id).copied())
}

/// Returns the outcome of an attempt whose start failed. If the executor was asked to start the machine,
/// the machine may have run despite the error.
async fn conclude_failed_start(running: &mut RunningAttempt, error: AttemptError) -> Conclusion {
    if running.start_requested {
        running.machine.destroy().await;
        let drain_error = lookups::drain(running).await.err();
        if running.log.driver().is_some_and(|driver| driver.end.is_some()) {
            let requested = match (running.task.kill.is_cancelled(), running.task.cancel.is_cancelled()) {
                (true, _) => Some(StopCause::Killed),
                (false, true) => Some(StopCause::Cancelled),
                (false, false) => None,
            };
            return conclude_gone(running, drain_error.or(requested));
        }
    }
    let conclusion = Conclusion::new(error.outcome(), error.to_string());
    if running.disk.stop_reason().is_some() {
        return Box::pin(full_disk::conclude(running, conclusion)).await;
    }
    // The engine's message may quote values that were computed from secrets.
    let reason = running.log.masked(&conclusion.reason);
    running.log.write_message(0, &reason).await;
    Conclusion { reason, ..conclusion }
}

/// Returns the outcome of an attempt whose machine no longer exists.
fn conclude_gone(running: &mut RunningAttempt, cause: Option<StopCause>) -> Conclusion {
    let gone = Err(MachineError::Gone(String::new()));
    conclude(cause, running.steps_outcome(), &gone, running.is_cancel_requested(), running.inputs.size)
}

/// Adds a warning annotation, unless that would exceed the job's annotation limits.
fn annotate(all: &mut Vec<Annotation>, step: u16, message: String) {
    let bytes: usize = all.iter().map(|one| one.message.len() + one.title.len() + one.file.len()).sum();
    if all.len() < limits::MAX_ANNOTATIONS && bytes + message.len() <= limits::MAX_ANNOTATION_BYTES {
        let (title, file) = Default::default();
        all.push(Annotation {
            level: AnnotationLevel::Warning,
            message,
            title,
            file,
            line: 0,
            column: 0,
            step,
        });
    }
}
