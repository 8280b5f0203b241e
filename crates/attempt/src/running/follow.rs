//! Follows a running container until it has ended and all its output is in the log.

use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use containers::{ContainerId, ContainerRole, Error, Exit};
use domain::Outcome;
use expansion::clock;
use faults::Point;
use init::wire;
use storage::logs::Stream;
use storage::traced::spawn_blocking;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;
use workflow::steps::{Image, StepOrder, StepWork};

use super::attempt::{RunningAttempt, container_lease};
use super::docker_server::{DockerEvent, DockerServer};
use super::keeping::Keeper;
use super::lookups::{self, LookupTask};
use super::node_steps::{NodeStepResult, NodeSteps};
use super::pausing::{self, PauseTracker};
use super::reused_steps::ReusedOrder;
use super::shells::AttemptShells;
use crate::builtin::context::{OutputChunk, OutputSender, StepContext};
use crate::builtin::{self, container_step};
use crate::inputs::plan;
use crate::node::services::{EXECUTOR_RETRY_DELAY, NodeServices};
use crate::steps::driver::{NodeStepOutput, ReplayEntry, StepDriver};
use crate::steps::outcome::{StopCause, conclude};
use crate::steps::results::BuiltinOutput;

/// Delay between two reads of the spool. It is skipped while data remains, and grows while the job is silent.
/// The maximum dominates the latency of live logs.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(40));
/// A wakeup brings no data if the spool was read just before it. But the job could also send such wakeups endlessly,
/// so after this many they are ignored until data arrives.
const MAX_EMPTY_WAKEUPS: u8 = 4;

/// The state of the loop that follows a container.
struct FollowState {
    /// The FIFO through which the init signals events other than output. `None` if the FIFO cannot be read,
    /// in which case the node relies on polling the spool.
    wakeup: Option<pipe::Receiver>,
    /// The init has written to the FIFO since the last read of the spool.
    was_woken: bool,
    /// The wakeups that brought no data since data last arrived.
    empty_wakeups: u8,
    /// Output of a step that the node itself runs.
    output: (mpsc::Sender<OutputChunk>, mpsc::Receiver<OutputChunk>),
    /// Why this node is stopping the container, if it is.
    cause: Option<StopCause>,
    /// If the init has not exited by this time, the executor stops the container.
    exit_deadline: Instant,
    /// The delay before the next read of the spool. None while there is more data.
    poll_delay: Option<Duration>,
    node_steps: NodeSteps,
    lookups: LookupTask,
    /// In-flight requests to stop the container. They run as tasks, because the executor may hang.
    stops: JoinSet<Result<(), Error>>,
    pausing: PauseTracker,
    keeper: Keeper,
}

impl FollowState {
    /// Aborts the step and the lookup that the node is running for the job.
    fn abort_node_work(&mut self) {
        self.node_steps.abort();
        self.lookups = LookupTask::default();
    }

    /// Ends the container because the attempt cannot continue.
    fn fail(&mut self, cause: StopCause) {
        if matches!(self.cause, None | Some(StopCause::Cancelled)) {
            self.cause = Some(cause);
            self.exit_deadline = Instant::now();
        }
    }
}

/// Waits until the container has ended and all its output is in the log.
pub(super) async fn follow_container(
    running: &mut RunningAttempt,
    id: &ContainerId,
    is_paused: bool,
    mut shells: AttemptShells,
) -> (Outcome, String) {
    let node = Arc::clone(&running.node);
    let mut ended = Box::pin(wait_for_exit(&node, id));
    let mut state = FollowState {
        wakeup: running.directories.open_wakeup_fifo().ok(),
        was_woken: false,
        empty_wakeups: 0,
        output: mpsc::channel(64),
        cause: None,
        exit_deadline: exit_deadline(running),
        poll_delay: None,
        node_steps: NodeSteps::default(),
        lookups: LookupTask::default(),
        stops: JoinSet::new(),
        pausing: PauseTracker::new(is_paused, running.pause_record),
        keeper: Keeper::default(),
    };
    let mut docker = DockerServer::start(running, id);
    running.log.set_paused_since(is_paused.then(clock::now));
    let exit = loop {
        let has_filled_disk = matches!(state.cause, Some(StopCause::FilledDisk(_)));
        if !has_filled_disk {
            poll_spool(running, &mut state).await;
        }
        let killed = matches!(state.cause, Some(StopCause::Killed));
        // Do not resume a paused container only to kill it: the job's next attempt may already be running
        // elsewhere.
        if !killed {
            pausing::pause_or_resume(running, id, &mut state.pausing, state.cause.is_some()).await;
        }
        // A line for an init that has not started yet would be lost.
        let takes_shells = running.log.driver().is_some_and(|driver| driver.frame_times().is_some());
        // The select is biased and the spool is read once per iteration, so that a job with endless output
        // can still be stopped.
        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !killed => {
                state.cause = Some(StopCause::Killed);
                state.abort_node_work();
                // Tell the init right away. The branch below waits for earlier stop requests, and a hung
                // engine must not keep the job alive.
                running.send_to_init("kill");
                state.exit_deadline = Instant::now();
            }
            () = running.task.cancel.cancelled(), if state.cause.is_none() => {
                state.cause = Some(StopCause::Cancelled);
                state.abort_node_work();
                state.exit_deadline = request_cancel(running, );
            }
            why = running.disk.stopped(), if !killed && !has_filled_disk => {
                state.cause = Some(StopCause::FilledDisk(why));
                state.abort_node_work();
                running.send_to_init("kill");
                state.exit_deadline = Instant::now();
            }
            exit = &mut ended => break exit,
            Some((order, done)) = state.node_steps.next() => {
                while let Ok((stream, bytes)) = state.output.1.try_recv() {
                    log_step_output(running, &mut state, stream, bytes).await;
                }
                finish_node_step(running, &mut state, order, done).await;
            }
            Some(answer) = state.lookups.next() => {
                if let Err(error) = running.log.record(answer).await {
                    state.fail(StopCause::from_log_error(error));
                }
            }
            Some(done) = state.stops.join_next() => {
                if !matches!(done, Ok(Ok(()))) {
                    tracing::error!(attempt = %running.task.attempt, ?done, "cannot stop a container; retrying");
                }
                state.exit_deadline = Instant::now() + EXECUTOR_RETRY_DELAY;
            }
            // Handled at the start of the loop.
            Ok(()) = running.task.paused.changed() => {}
            Some((paused, result)) = state.pausing.next_response() => {
                let paused_for = pausing::handle_response(running, &mut state.pausing, paused, result).await;
                // Extend the deadline by the pause, unless the container is already being stopped.
                state.exit_deadline += if state.cause.is_none() { paused_for } else { Duration::ZERO };
            }
            () = tokio::time::sleep_until(state.exit_deadline),
                if state.stops.is_empty() && (state.cause.is_some() || !state.pausing.is_paused()) => {
                state.cause.get_or_insert(StopCause::Overdue);
                running.send_to_init("kill");
                let (node, id, is_paused) = (Arc::clone(&node), id.clone(), state.pausing.is_paused());
                let task = async move {
                    if killed && is_paused {
                        return node.executor.remove(&id).await;
                    }
                    node.executor.stop(&id, Duration::ZERO).await
                };
                state.stops.spawn(task.in_current_span());
            }
            Some(why) = state.keeper.next_release() => {
                running.log.write_message(0, &format!("the job is kept no longer: {why}")).await;
            }
            Some(event) = docker.next_event() => match event {
                DockerEvent::Note(line) => running.log.write_message(0, &line).await,
                DockerEvent::MustMove(why) => {
                    running.log.write_message(0, &why).await;
                    state.fail(StopCause::NodeFailure(why));
                }
            },
            Some(request) = shells.next_request(), if takes_shells => shells.open(running, request).await,
            Some((stream, bytes)) = state.output.1.recv() => log_step_output(running, &mut state, stream, bytes).await,
            () = wait_for_wakeup(&mut state.wakeup), if !has_filled_disk && state.empty_wakeups < MAX_EMPTY_WAKEUPS => {
                state.was_woken = true;
            }
            () = wait_for_next_poll(state.poll_delay), if !has_filled_disk => {}
        }
    };
    drop(shells);
    faults::at(Point::Exited).await;
    state.node_steps.shutdown().await;
    if !matches!(exit, Ok(_) | Err(Error::Gone(_))) {
        // The executor did not confirm that the container has ended.
        node.remove_containers(running.task.attempt, running.task.fence).await;
    }
    if let Err(cause) = lookups::drain(running).await {
        state.cause.get_or_insert(cause);
    }
    for line in docker.finish() {
        running.log.write_message(0, &line).await;
    }
    conclude(state.cause, running.steps_outcome(), &exit, running.is_cancel_requested(), running.inputs.size)
}

/// Copies new data from the spool, gives the init its next order, and starts or ends steps that the node
/// itself runs.
async fn poll_spool(running: &mut RunningAttempt, state: &mut FollowState) {
    let more = running.log.pump().await.unwrap_or_else(|error| {
        state.fail(StopCause::from_log_error(error));
        false
    });
    state.poll_delay = (!more).then(|| POLL_BACKOFF.next(state.poll_delay));
    state.empty_wakeups = if more { 0 } else { state.empty_wakeups + u8::from(state.was_woken) };
    state.was_woken = false;
    if more {
        return;
    }
    let may_keep = state.cause.is_none();
    if may_keep && let Some(limit) = state.keeper.begin_if_failed(running).await {
        state.exit_deadline = Instant::now() + limit + plan::max_shutdown_time(running.node.options.grace);
    }
    let is_kept = may_keep && state.keeper.is_keeping();
    // Send orders only after reading the whole spool, which may show that an order was already sent before a
    // restart.
    if !is_kept
        && let Some((number, order)) = running.log.take_next_order()
        && let Err(cause) = send_order(running, number, order).await
    {
        state.fail(cause);
    }
    if state.lookups.is_idle()
        && let Some(question) = running.log.driver().and_then(StepDriver::pending_lookup).cloned()
        && may_work_for_step(running, state.cause.as_ref())
    {
        lookups::start(running, &mut state.lookups, question);
    }
    let driver = running.log.driver();
    let (wanted, answered) =
        (driver.and_then(StepDriver::node_order).cloned(), driver.and_then(StepDriver::node_exit_code));
    let number = wanted.as_ref().map(|order| order.number);
    if state.node_steps.running_step().is_some_and(|order| number != Some(order)) {
        state.node_steps.abort();
    }
    match (wanted, answered) {
        (Some(_), Some((number, code))) if state.node_steps.is_ready_for(number) => {
            state.node_steps.skip(number);
            running.send_to_init(&format!("host {number} {code}"));
        }
        // A cancel does not block this step: an order issued after the cancel has already taken it into
        // account.
        (Some(order), None)
            if matches!(state.cause, None | Some(StopCause::Cancelled))
                && state.node_steps.is_ready_for(order.number) =>
        {
            start_node_step(running, order, state);
        }
        _ => {}
    }
}

/// Returns whether the node may still do work for a step. After a cancel, only steps ordered after the cancel
/// qualify.
fn may_work_for_step(running: &RunningAttempt, cause: Option<&StopCause>) -> bool {
    match cause {
        None => true,
        Some(StopCause::Cancelled) => running.log.driver().is_some_and(StepDriver::is_stopping),
        Some(_) => false,
    }
}

async fn send_order(running: &mut RunningAttempt, number: u32, order: wire::Order) -> Result<(), StopCause> {
    let directories = running.directories.clone();
    let written = spawn_blocking(move || directories.write_order(number, &order)).await;
    match written.unwrap_or_else(|join| Err(std::io::Error::other(join))) {
        Ok(()) => {
            running.send_to_init(&format!("order {number}"));
            Ok(())
        }
        Err(error) => Err(StopCause::from_order_error(number, &error)),
    }
}

/// Returns the deadline for the init to exit under the job's time limit. This is a fallback for a hung init,
/// which normally enforces the limit itself. The deadline starts over when the node restarts, because only
/// the wall clock could tell how long the job has run.
fn exit_deadline(running: &RunningAttempt) -> Instant {
    Instant::now() + plan::max_duration(&running.inputs.spec, running.node.options.grace)
}

/// Asks the init to cancel the job. Returns the deadline by which the init must exit.
fn request_cancel(running: &RunningAttempt) -> Instant {
    let was_sent = running.send_to_init("cancel");
    let allowed = if was_sent { plan::max_shutdown_time(running.node.options.grace) } else { Duration::ZERO };
    Instant::now() + allowed
}

fn start_node_step(running: &RunningAttempt, order: StepOrder, state: &mut FollowState) {
    let (node, task, inputs) = (Arc::clone(&running.node), &running.task, &running.inputs);
    let (attempt, fence, event) = (task.attempt, task.fence, Arc::clone(&inputs.event));
    let (repo, directories) = (inputs.repo.clone(), running.directories.clone());
    let (slot, lease, resources) = (task.slot, container_lease(task), inputs.containers.resources);
    let (uploaded, objects, docker) =
        (running.uploaded(), running.git_objects_mount(), inputs.containers.docker.clone());
    let (workspace, size, cpu_weight_millis) =
        (inputs.workspace.clone(), inputs.size, inputs.containers.extras.cpu_weight_millis);
    let output = OutputSender(state.output.0.clone());
    let credentials = match &order.what {
        StepWork::Docker { image: Image::Name(image), .. } => {
            inputs.credentials_for(container_step::image_name(image))
        }
        _ => None,
    };
    let (is_builder, container_home) =
        (inputs.is_builder, inputs.env.get("HOME").filter(|home| !home.is_empty()).cloned());
    let reused = running.log.driver().and_then(|driver| ReusedOrder::new(driver, &order));
    state.node_steps.start(order.number, |write_guard| async move {
        let (number, what) = (order.number, order.what);
        let env = match &what {
            StepWork::Native { env, .. } | StepWork::Docker { env, .. } | StepWork::Run { env, .. } => {
                env.clone()
            }
        };
        let context = StepContext {
            node,
            attempt,
            fence,
            slot,
            lease,
            resources,
            cpu_weight_millis,
            size,
            workspace,
            repo,
            event,
            is_builder,
            container_home,
            directories,
            docker,
            objects,
            order: number,
            env,
            uploaded,
            output,
            write_guard,
        };
        let done = match reused.as_ref().is_some_and(|reused| reused.is_replaced) {
            true => NodeStepOutput::Native(BuiltinOutput::default()),
            false => run_node_step(&context, what, credentials).await?,
        };
        if let Some(reused) = reused {
            reused.complete(&context).await?;
        }
        Ok(done)
    });
}

async fn run_node_step(
    context: &StepContext,
    what: StepWork,
    credentials: Option<(String, String)>,
) -> NodeStepResult {
    match what {
        StepWork::Native { what, version, with, post: None, .. } => {
            builtin::run(context, what, version, &with).await.map(NodeStepOutput::Native)
        }
        StepWork::Native { what, with, post: Some(state), .. } => {
            builtin::post(context, what, &with, &state).await.map(NodeStepOutput::Native)
        }
        StepWork::Docker { image, entrypoint, args, with, .. } => {
            container_step::run(context, image, credentials, entrypoint, args, &with)
                .await
                .map(NodeStepOutput::Docker)
        }
        StepWork::Run { .. } => Err("the node cannot run this kind of step".to_owned()),
    }
}

/// Stores the result of a step that the node ran, and tells the init.
async fn finish_node_step(
    running: &mut RunningAttempt,
    state: &mut FollowState,
    order: u32,
    done: NodeStepResult,
) {
    let done = done.map_err(|why| running.log.masked(&why));
    let container = matches!(done, Ok(NodeStepOutput::Docker(_)));
    if let Err(error) = running.log.record(ReplayEntry::NodeStep(order, done)).await {
        state.fail(StopCause::from_log_error(error));
        return;
    }
    if let Some((number, code)) = running.log.driver().and_then(StepDriver::node_exit_code) {
        running.send_to_init(&format!("host {number} {code}"));
    }
    if let (true, Ok(step)) = (container, u16::try_from(order)) {
        let (node, attempt, fence) = (Arc::clone(&running.node), running.task.attempt, running.task.fence);
        state.node_steps.spawn_cleanup(async move {
            let removed = node.try_remove_containers(attempt, fence, |part| *part == ContainerRole::Step(step)).await;
            if let Err(error) = removed {
                tracing::warn!(%attempt, %error, "cannot remove the container of a step yet; it will be removed with its attempt");
            }
        });
    }
}

async fn log_step_output(
    running: &mut RunningAttempt,
    state: &mut FollowState,
    stream: Stream,
    bytes: Vec<u8>,
) {
    let Some(step) = running.log.driver().and_then(StepDriver::node_order).map(|order| order.step) else {
        return;
    };
    if let Err(error) = running.log.write_output(step, stream, bytes).await {
        state.fail(StopCause::from_log_error(error));
    }
}

/// Waits until the init writes to the FIFO. Never returns if there is no FIFO.
async fn wait_for_wakeup(wakeup: &mut Option<pipe::Receiver>) {
    let Some(fifo) = wakeup else { return std::future::pending().await };
    let mut bytes = [0; 256];
    // The job can damage the FIFO. If reading fails, fall back to polling.
    if fifo.read(&mut bytes).await.is_err() {
        *wakeup = None;
    }
}

async fn wait_for_next_poll(delay: Option<Duration>) {
    if let Some(delay) = delay {
        tokio::time::sleep(delay).await;
    }
}

/// Waits for the container to end. Retries if the executor's own timeout comes first.
async fn wait_for_exit(node: &NodeServices, id: &ContainerId) -> Result<Exit, Error> {
    loop {
        match node.executor.wait(id).await {
            Err(error @ Error::Unreachable(_)) => {
                tracing::debug!(%error, "lost the connection while waiting for a container; retrying");
                tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
            }
            answer => return answer,
        }
    }
}
