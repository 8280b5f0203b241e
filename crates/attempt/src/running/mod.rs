//! Runs an attempt: starts it ([`start`]), follows it ([`follow`]), and stores its results ([`results`]).

mod actions;
mod attempt;
mod docker_server;
mod engine;
mod follow;
mod full_disk;
mod keeping;
mod layers;
mod lookups;
mod machine;
mod materials;
mod node_steps;
mod pausing;
mod permit;
mod results;
mod reused_steps;
mod rootless_engine;
mod services;
mod shells;
mod snapshot_build;
mod snapshot_lookup;
mod start;
mod test_results;
mod test_tally;
mod timing;

use std::sync::Arc;

use containers::Error;
use domain::{Annotation, AnnotationLevel, JobId, Outcome, Reuse, limits};
use expansion::contexts;
use faults::Point;
use futures::FutureExt;
use storage::traced::blocking;

use crate::error::AttemptError;
use crate::node::services::NodeServices;
use crate::node::toolkit;
use crate::steps::outcome::{StopCause, conclude};
use crate::work::{AttemptResult, Task};
use attempt::RunningAttempt;
use shells::AttemptShells;

/// Runs an attempt, and serves caches and artifacts to it meanwhile. Ad hoc jobs get neither service.
pub(crate) async fn run(node: Arc<NodeServices>, task: Task) -> AttemptResult {
    let (attempt, fence, kill) = (task.attempt, task.fence, task.kill.clone());
    let caches = contexts::cache_access(&node.replica.state(), attempt.job);
    let mut server = None;
    if let Some(caches) = caches {
        let node = Arc::clone(&node);
        match blocking(move || toolkit::start(&node, attempt, fence, caches)).await {
            Ok(started) => server = started,
            // Carry on: the adopted container may still be running, and may never need these services.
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
    let mut result = open_and_run(Arc::clone(&node), task).boxed().await;
    if let Some(server) = server
        && let Some(Some(warning)) = kill.run_until_cancelled(server.finish()).await
    {
        tracing::warn!(%attempt, warning, "a job lost a part of its build cache");
        annotate(&mut result.annotations, warning);
    }
    result
}

/// Runs an attempt to its end. On return, none of its containers is running, so the job can safely go to
/// another node.
async fn open_and_run(node: Arc<NodeServices>, task: Task) -> AttemptResult {
    let (attempt, fence, adopted) = (task.attempt, task.fence, task.adopted);
    match RunningAttempt::open(Arc::clone(&node), task).await {
        Ok(running) => Box::pin(run_to_end(running)).await,
        Err(error) => {
            if adopted {
                node.remove_containers(attempt, fence).await;
            }
            AttemptResult::new(error.outcome(), error.to_string())
        }
    }
}

async fn run_to_end(mut owned: RunningAttempt) -> AttemptResult {
    let running = &mut owned;
    // The job counts as running before its container does. Requests for a shell wait here until then.
    let shells = AttemptShells::new(running.node.shells.add_attempt(running.task.attempt));
    let (outcome, reason) = match start::start_container(running).await {
        Ok((id, is_paused)) => {
            faults::at(Point::Started).await;
            let (outcome, reason) = follow::follow_container(running, &id, is_paused, shells).await;
            let mut end = Box::pin(full_disk::conclude(running, outcome, reason)).await;
            if end.0 == Outcome::Succeeded && running.inputs.is_builder {
                end = snapshot_build::store(running, &id).await;
            }
            expect_similar_job(running);
            if end.0 == Outcome::Succeeded && !running.node.replica.state().was_entered(running.task.attempt)
            {
                engine::remember_images(running).await;
            }
            if end.0 == Outcome::Failed && running.has_files {
                engine::log_early_exit(running).await;
            }
            Box::pin(rootless_engine::finish(running, end.0)).await;
            if running.may_have_sidecars() || running.directories.has_rootless_engine() {
                running.node.remove_sidecars(running.task.attempt, running.task.fence).await;
            }
            end
        }
        Err(AttemptError::ContainerGone) => {
            running.node.remove_containers(running.task.attempt, running.task.fence).await;
            let drain_error = lookups::drain(running).await.err();
            conclude_gone(running, drain_error)
        }
        Err(error) => conclude_failed_start(running, error.outcome(), error.to_string()).await,
    };
    if outcome == Outcome::Cancelled
        && let Some(by) = preempted_by(running).await
    {
        let line = format!("preempted by job {by}, which has a higher priority; this job will run again");
        running.log.write_message(0, &line).await;
    }
    results::store(owned, outcome, reason).await
}

/// Asks for warm containers for the next run of this job.
fn expect_similar_job(running: &mut RunningAttempt) {
    let Some(template) = running.template.take() else { return };
    let setup = running.log.driver().and_then(|driver| driver.setup.as_ref());
    if let Some(Reuse::Miss { builder: Some(_), .. }) = setup.map(|setup| &setup.report.reuse) {
        // A job that may get a snapshot has no volume but that of its tools.
        running
            .node
            .warm
            .expect_snapshot(running.task.attempt.job, template.clone().with_volumes(actions::for_copying));
    }
    running.node.warm.expect(template);
}

/// Returns the job that preempted this attempt, or `None` if the attempt was cancelled instead.
async fn preempted_by(running: &RunningAttempt) -> Option<JobId> {
    let (replica, id) = (&running.node.replica, running.task.attempt.job);
    let is_preemptible = replica.state().jobs.get(&id)?.requirements().preemptible;
    if is_preemptible && !replica.state().must_stop(id) {
        // The leader's order to stop can arrive before the log entry that caused it.
        running.task.kill.run_until_cancelled(replica.current()).await?.ok()?;
    }
    let state = replica.state();
    state.jobs.get(&id).filter(|job| !job.cancel_requested).and(state.preempted.get(&id).copied())
}

/// Returns the outcome of an attempt whose start failed. If the executor was asked to start the container,
/// the container may have run despite the error.
async fn conclude_failed_start(
    running: &mut RunningAttempt,
    outcome: Outcome,
    reason: String,
) -> (Outcome, String) {
    if running.start_requested {
        running.node.remove_containers(running.task.attempt, running.task.fence).await;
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
    if running.disk.stop_reason().is_some() {
        return Box::pin(full_disk::conclude(running, outcome, reason)).await;
    }
    // The engine's message may quote values that were computed from secrets.
    let reason = running.log.masked(&reason);
    running.log.write_message(0, &reason).await;
    (outcome, reason)
}

/// Returns the outcome of an attempt whose container no longer exists.
fn conclude_gone(running: &mut RunningAttempt, cause: Option<StopCause>) -> (Outcome, String) {
    let gone = Err(Error::Gone(String::new()));
    conclude(cause, running.steps_outcome(), &gone, running.is_cancel_requested(), running.inputs.size)
}

/// Adds a warning annotation, unless that would exceed the job's annotation limits.
fn annotate(all: &mut Vec<Annotation>, message: String) {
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
            step: 0,
        });
    }
}
