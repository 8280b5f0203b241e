//! Follows a running machine until it has ended and all its output is in the log.

use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use containers::{Error as MachineError, Exit};
use domain::Outcome;
use faults::Point;
use futures::StreamExt;
use job_protocol::stopping::CLEANUP_MINUTES;
use storage::logs::Stream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use traced::blocking;
use tracing::Instrument;
use workflow::steps::{Image, StepOrder, StepWork};

use super::gate::StepGate;
use super::keeping::Keeper;
use super::lookups::{self, LookupTask};
use super::node_steps::{NodeStepResult, NodeSteps};
use super::pausing::{self, PauseTracker};
use super::reused_steps::ReusedOrder;
use super::shells::AttemptShells;
use super::token_renewal::TokenRenewal;
use crate::attempt_state::network_watch::LOST_RULES;
use crate::attempt_state::{RunningAttempt, container_lease};
use crate::builtin;
use crate::builtin::error::StepError;
use crate::error::EXECUTOR_RETRY_DELAY;
use crate::executor::{MachineEvents, MachineLifecycle, MachineNotice};
use crate::inputs::plan;
use crate::job_files::JobFiles;
use crate::machine::container_features::{ContainerStep, ContainerStepError};
use crate::machine::step::{OutputChunk, OutputSender, StepContext};
use crate::machine::{InitMessage, Machine, MachineState};
use crate::remedy::REFUSED_SIGNALS_REMEDY;
use crate::steps::driver::StepDriver;
use crate::steps::outcome::{Conclusion, REFUSED_SIGNALS, StopCause, conclude, unstoppable_step};
use crate::steps::replay::{NodeStepOutput, ReplayEntry};
use crate::steps::results::BuiltinOutput;

/// Delay between two reads of the spool. It is skipped while data remains, and grows while the job is silent.
/// The maximum dominates the latency of live logs.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(40));
/// A wakeup brings no data if the spool was read just before it. But the job could also send such wakeups endlessly,
/// so after this many they are ignored until data arrives.
const MAX_EMPTY_WAKEUPS: u8 = 4;

/// The state of the loop that follows a machine.
struct FollowState {
    /// The machine has woken the node since the last read of the spool.
    was_woken: bool,
    /// The wakeups that brought no data since data last arrived.
    empty_wakeups: u8,
    /// Output of a step that the node itself runs.
    output: (mpsc::Sender<OutputChunk>, mpsc::Receiver<OutputChunk>),
    /// The step that this output belongs to. Its order may have ended, if its container is being stopped.
    output_step: u16,
    /// Why this node is stopping the machine, if it is.
    cause: Option<StopCause>,
    /// If the init has not exited by this time, the executor stops the machine.
    exit_deadline: Instant,
    /// Whether `exit_deadline` includes the time for the steps that clean up.
    has_time_to_clean_up: bool,
    /// When a cancel began to wait for a step that outlasts it. The time to clean up counts from then.
    spared_since: Option<Instant>,
    /// The delay before the next read of the spool. None while there is more data.
    poll_delay: Option<Duration>,
    node_steps: NodeSteps,
    lookups: LookupTask,
    /// In-flight requests to stop the machine. They run as tasks, because the executor may hang.
    stops: JoinSet<Result<(), MachineError>>,
    pausing: PauseTracker,
    keeper: Keeper,
    renewal: TokenRenewal,
    gate: StepGate,
}

impl FollowState {
    /// Aborts the step and the lookup that the node is running for the job.
    fn abort_node_work(&mut self) {
        self.node_steps.abort();
        self.lookups = LookupTask::default();
    }

    /// Ends the machine because the attempt cannot continue.
    fn fail(&mut self, cause: StopCause) {
        if matches!(self.cause, None | Some(StopCause::Cancelled)) {
            self.cause = Some(cause);
            self.exit_deadline = Instant::now();
        }
    }
}

/// Waits until the machine has ended and all its output is in the log.
pub(super) async fn follow_machine(
    running: &mut RunningAttempt,
    machine: &dyn MachineLifecycle,
    found: MachineState,
    mut shells: AttemptShells,
) -> Conclusion {
    let is_paused = found == MachineState::Paused;
    let mut has_processes = true;
    let mut state = FollowState {
        was_woken: false,
        empty_wakeups: 0,
        output: mpsc::channel(64),
        output_step: 0,
        cause: None,
        exit_deadline: exit_deadline(running),
        has_time_to_clean_up: false,
        spared_since: None,
        poll_delay: None,
        node_steps: NodeSteps::default(),
        lookups: LookupTask::default(),
        stops: JoinSet::new(),
        pausing: PauseTracker::new(is_paused, running.pause_record),
        keeper: Keeper::default(),
        renewal: TokenRenewal::begin(running),
        gate: StepGate::default(),
    };
    let MachineEvents { mut ended, mut processes_ended, mut wakeups, mut notices, tasks } =
        machine.serve(running);
    running.log.set_paused_since(is_paused.then(clock::now));
    let exit = loop {
        let has_filled_disk = matches!(state.cause, Some(StopCause::FilledDisk(_)));
        if !has_filled_disk {
            poll_spool(running, &mut state).await;
        }
        // Only a failure needs the executor's exit status, which comes much later.
        let has_succeeded = || matches!(running.steps_outcome(), Some((Outcome::Succeeded, _)));
        if !has_processes && state.cause.is_none() && has_succeeded() {
            break Ok(Exit { code: 0, oom_killed: false, error: None });
        }
        let killed = matches!(state.cause, Some(StopCause::Killed));
        // Do not resume a paused machine only to kill it: the job's next attempt may already be running
        // elsewhere.
        if !killed {
            pausing::pause_or_resume(running, &mut state.pausing, state.cause.is_some()).await;
        }
        // A line for an init that has not started yet would be lost.
        let takes_shells = running.log.driver().is_some_and(|driver| driver.frame_times().is_some());
        let takes_cancel =
            state.cause.is_none() && !running.inputs.is_builder && !spares_step(running, &mut state);
        // The select is biased and the spool is read once per iteration, so that a job with endless output
        // can still be stopped.
        tokio::select! {
            biased;
            () = running.task.kill.cancelled(), if !killed => {
                state.cause = Some(StopCause::Killed);
                state.abort_node_work();
                // Tell the init right away. The branch below waits for earlier stop requests, and a hung
                // engine must not keep the job alive.
                running.send_to_init(InitMessage::Kill);
                state.exit_deadline = Instant::now();
            }
            // Hidden work has nothing to clean up, and another job may wait for its room.
            () = running.task.cancel.cancelled(), if state.cause.is_none() && running.inputs.is_builder => {
                state.abort_node_work();
                state.fail(StopCause::Forced);
                running.send_to_init(InitMessage::Kill);
            }
            () = running.task.cancel.cancelled(), if takes_cancel => {
                state.cause = Some(StopCause::Cancelled);
                // The init does not interrupt the steps that clean up, as after a restart or the job's time limit.
                if !running.log.driver().is_some_and(StepDriver::is_stopping) {
                    state.abort_node_work();
                }
                state.exit_deadline = request_cancel(running);
                state.has_time_to_clean_up = false;
            }
            why = running.disk.stopped(), if !killed && !has_filled_disk => {
                state.cause = Some(StopCause::FilledDisk(why));
                state.abort_node_work();
                running.send_to_init(InitMessage::Kill);
                state.exit_deadline = Instant::now();
            }
            exit = &mut ended => break exit,
            () = &mut processes_ended, if has_processes => has_processes = false,
            Some((order, done)) = state.node_steps.next() => {
                while let Ok((stream, bytes)) = state.output.1.try_recv() {
                    log_step_output(running, &mut state, stream, bytes).await;
                }
                finish_node_step(running, &mut state, order, done).await;
            }
            Some(answer) = state.gate.next_answer() => {
                faults::at(Point::Accepted).await;
                let opened = match answer {
                    Ok(recorded) => state.gate.open(running, recorded).await,
                    Err(cause) => Err(cause),
                };
                opened.unwrap_or_else(|cause| state.fail(cause));
            }
            Some(answer) = state.lookups.next() => {
                if let Err(error) = running.log.record(answer).await {
                    state.fail(StopCause::from_log_error(error));
                }
            }
            Some(done) = state.stops.join_next() => {
                if !matches!(done, Ok(Ok(()))) {
                    tracing::error!(attempt = %running.task.attempt, ?done, "cannot stop a machine; retrying");
                }
                state.exit_deadline = Instant::now() + EXECUTOR_RETRY_DELAY;
            }
            // Handled at the start of the loop.
            Ok(()) = running.task.paused.changed() => {}
            Some((paused, result)) = state.pausing.next_response() => {
                let paused_for = pausing::handle_response(running, &mut state.pausing, paused, result).await;
                // Extend the deadline by the pause, unless the machine is already being stopped.
                state.exit_deadline += if state.cause.is_none() { paused_for } else { Duration::ZERO };
            }
            () = tokio::time::sleep_until(state.exit_deadline),
                if state.stops.is_empty() && (state.cause.is_some() || !state.pausing.is_paused()) => {
                state.cause.get_or_insert(StopCause::Overdue);
                running.send_to_init(InitMessage::Kill);
                let machine = Arc::clone(&running.machine);
                let stays_paused = killed && state.pausing.is_paused();
                let from = if stays_paused { MachineState::Paused } else { MachineState::Running };
                let task = async move { machine.stop(from).await };
                state.stops.spawn(task.in_current_span());
            }
            Some(answer) = state.renewal.next(), if !has_filled_disk => state.renewal.finish(running, answer).await,
            Some(why) = state.keeper.next_release() => {
                running.log.write_message(0, &format!("the job is kept no longer: {why}")).await;
            }
            Some(notice) = notices.recv() => match notice {
                MachineNotice::Note(line) => running.log.write_message(0, &line).await,
                MachineNotice::MustMove(why) => {
                    running.log.write_message(0, &why).await;
                    state.fail(StopCause::NodeFailure(why));
                }
            },
            Some(request) = shells.next_request(), if takes_shells => shells.open(running, request).await,
            Some((stream, bytes)) = state.output.1.recv() => log_step_output(running, &mut state, stream, bytes).await,
            Some(()) = wakeups.next(), if !has_filled_disk && state.empty_wakeups < MAX_EMPTY_WAKEUPS => {
                state.was_woken = true;
            }
            () = wait_for_next_poll(state.poll_delay), if !has_filled_disk => {}
        }
    };
    drop(shells);
    faults::at(Point::Exited).await;
    // A container that is being stopped must not wait for somebody to take its output.
    state.output.1.close();
    state.node_steps.shutdown().await;
    if !matches!(exit, Ok(_) | Err(MachineError::Gone(_))) {
        // The executor did not confirm that the machine has ended.
        machine.destroy().await;
    }
    if let Err(cause) = lookups::drain(running).await {
        state.cause.get_or_insert(cause);
    }
    drop(tasks);
    while let Ok(MachineNotice::Note(line) | MachineNotice::MustMove(line)) = notices.try_recv() {
        running.log.write_message(0, &line).await;
    }
    if let Err(MachineError::Driver(why)) = &exit {
        running.log.write_message(0, &format!("the attempt is lost: {why}")).await;
    }
    if state.cause == Some(StopCause::Forced) && !running.inputs.is_builder {
        running
            .log
            .write_message(0, "cancelled by force: the steps that clean up were skipped or killed")
            .await;
    }
    if unstoppable_step(&exit).is_some() {
        running.log.write_message(0, REFUSED_SIGNALS).await;
        running.log.write_message(0, &format!("hint: {REFUSED_SIGNALS_REMEDY}")).await;
    }
    conclude(state.cause, running.steps_outcome(), &exit, running.is_cancel_requested(), running.inputs.size)
}

/// Copies new data from the spool, gives the init its next order, and starts or ends steps that the node
/// itself runs.
async fn poll_spool(running: &mut RunningAttempt, state: &mut FollowState) {
    running.network.save(&running.directories.root).await;
    if running.network.has_lost_rules() {
        state.fail(StopCause::NodeFailure(LOST_RULES.to_owned()));
    }
    let more = running.log.pump().await.unwrap_or_else(|error| {
        state.fail(StopCause::from_log_error(error));
        false
    });
    state.poll_delay = (!more).then(|| POLL_BACKOFF.next(state.poll_delay));
    state.empty_wakeups = if more { 0 } else { state.empty_wakeups + u8::from(state.was_woken) };
    state.was_woken = false;
    limit_cleanup(running, state);
    if more {
        running.node.disk_guard.check_log(&running.disk).await;
        return;
    }
    running.network.log_news(&mut running.log, false).await;
    let may_keep = state.cause.is_none();
    if may_keep && let Some(limit) = state.keeper.begin_if_failed(running).await {
        state.exit_deadline = Instant::now() + limit + plan::max_shutdown_time(running.node.options.grace);
    }
    let is_kept = may_keep && state.keeper.is_keeping();
    let is_ending = stop_abandoned_step(running, state) || state.cause == Some(StopCause::Forced);
    // Send orders only after reading the whole spool, which may show that an order was already sent before a
    // restart.
    let is_held = is_kept
        || state.cause.is_none() && running.task.cancel.is_cancelled()
        || state.cause.is_none() && state.renewal.holds_steps(running).await
        || state.gate.holds(running, state.cause.as_ref()).await;
    if !is_held
        && !is_ending
        && let Some((number, mut order)) = running.log.take_next_order()
    {
        running.inputs.forge_tokens.iter().for_each(|tokens| tokens.renew_order(&mut order));
        running.network.begin_order(&order);
        running.network.log_news(&mut running.log, true).await;
        let machine = Arc::clone(&running.machine);
        let message = InitMessage::Order { number, order: Box::new(order) };
        if let Err(error) = blocking(move || machine.send(&message)).await {
            state.fail(StopCause::from_order_error(number, &error));
        }
    }
    // A node that has adopted a paused container reaches its files only after resuming it.
    if state.pausing.is_paused() {
        return;
    }
    if state.lookups.is_idle()
        && let Some(question) = running.log.driver().and_then(StepDriver::pending_lookup).cloned()
        && may_work_for_step(running, state.cause.as_ref())
    {
        lookups::start(running, &mut state.lookups, question);
    }
    let driver = running.log.driver();
    let wanted = driver.and_then(StepDriver::node_order).cloned();
    let answered = driver.and_then(StepDriver::node_exit_code);
    match (wanted, answered) {
        (Some(_), Some((number, code))) if state.node_steps.is_ready_for(number) => {
            state.node_steps.skip(number);
            running.send_to_init(InitMessage::StepDone { order: number, exit_code: code });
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

/// Aborts the node's step if the init has ended its order. Returns whether the next order must wait, because that step
/// is still at work or its last output is not in the log yet.
fn stop_abandoned_step(running: &RunningAttempt, state: &mut FollowState) -> bool {
    let wanted = running.log.driver().and_then(StepDriver::node_order).map(|order| order.number);
    if state.node_steps.running_step().is_some_and(|order| wanted != Some(order)) {
        state.node_steps.abort();
    }

    state.node_steps.is_stopping() || !state.output.1.is_empty()
}

/// Returns whether a cancel must wait for the running step. GitHub too lets a step go on if its condition still holds.
fn spares_step(running: &RunningAttempt, state: &mut FollowState) -> bool {
    if state.pausing.is_paused() || !running.log.driver().is_some_and(StepDriver::outlasts_cancel) {
        return false;
    }
    if !running.task.cancel.is_cancelled() {
        return true;
    }

    let since = *state.spared_since.get_or_insert_with(Instant::now);
    since.elapsed() < Duration::from_secs(CLEANUP_MINUTES * 60) && !is_cancel_forced(running)
}

fn is_cancel_forced(running: &RunningAttempt) -> bool {
    running.node.replica.view().is_cancel_forced(running.task.attempt.job.run)
}

/// Gives a job that has stopped its running steps the time to clean up, or ends it if it was cancelled by force.
fn limit_cleanup(running: &RunningAttempt, state: &mut FollowState) {
    let Some(driver) = running.log.driver() else { return };
    if !matches!(state.cause, None | Some(StopCause::Cancelled)) {
        return;
    }

    if driver.is_stopping() && driver.end.is_none() && is_cancel_forced(running) {
        state.abort_node_work();
        state.fail(StopCause::Forced);
        running.send_to_init(InitMessage::Kill);
        return;
    }

    // The init's report may be in the part of the spool that is still unread.
    let is_behind = state.poll_delay.is_none() && state.exit_deadline <= Instant::now();
    if !state.has_time_to_clean_up && (driver.is_stopping() || is_behind) {
        let start = state.spared_since.unwrap_or_else(Instant::now);
        let cleanup_deadline = start + plan::max_cleanup_time(running.node.options.grace);
        state.exit_deadline = state.exit_deadline.max(cleanup_deadline);
        state.has_time_to_clean_up = true;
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

/// Returns the deadline for the init to exit under the job's time limit. This is a fallback for a hung init,
/// which normally enforces the limit itself. The deadline starts over when the node restarts, because only
/// the wall clock could tell how long the job has run.
fn exit_deadline(running: &RunningAttempt) -> Instant {
    Instant::now() + plan::max_duration(&running.inputs.spec, running.node.options.grace)
}

/// Asks the init to cancel the job. Returns the deadline by which the init must exit or begin to clean up.
fn request_cancel(running: &RunningAttempt) -> Instant {
    let was_sent = running.send_to_init(InitMessage::Cancel);
    let allowed = if was_sent { plan::max_shutdown_time(running.node.options.grace) } else { Duration::ZERO };
    Instant::now() + allowed
}

fn start_node_step(running: &RunningAttempt, mut order: StepOrder, state: &mut FollowState) {
    let RunningAttempt { node, machine, task, inputs, .. } = running;
    inputs.forge_tokens.iter().for_each(|tokens| tokens.renew_work(&mut order.what));
    let credentials = match &order.what {
        StepWork::Docker { image: Image::Name(image), .. } => inputs.credentials_for(image),
        _ => None,
    };
    let reused = running.log.driver().and_then(|driver| ReusedOrder::new(driver, &order));
    let (StepWork::Native { env, .. } | StepWork::Docker { env, .. } | StepWork::Run { env, .. }) =
        &order.what;
    let env = env.clone();
    state.output_step = order.step;
    let output = OutputSender(state.output.0.clone());
    state.node_steps.start(order.number, |write_guard| {
        let machine = Arc::clone(machine);
        let files = Arc::clone(&running.files);
        let context = StepContext {
            node: Arc::clone(node),
            attempt: task.attempt,
            fence: task.fence,
            slot: task.slot,
            lease: container_lease(task),
            resources: inputs.containers.resources,
            cpu_weight_millis: inputs.containers.extras.cpu_weight_millis,
            rights: inputs.containers.extras.rights,
            size: inputs.size,
            workspace: inputs.workspace.clone(),
            repo: inputs.repo.clone(),
            event: Arc::clone(&inputs.event),
            shortcuts: running.shortcuts.clone(),
            is_builder: inputs.is_builder,
            renews_token: inputs.forge_tokens.is_some(),
            job_tokens: inputs.job_tokens(),
            container_home: inputs.env.get("HOME").filter(|home| !home.is_empty()).cloned(),
            docker: inputs.containers.docker.clone(),
            order: order.number,
            env,
            network_variables: inputs.network.variables(),
            uploaded: running.uploaded(),
            output,
            write_guard,
        };
        async move {
            let done = match reused.as_ref().is_some_and(|reused| reused.is_replaced) {
                true => NodeStepOutput::Native(BuiltinOutput::default()),
                false => run_node_step(&context, &*machine, &files, order.what, credentials).await?,
            };
            if let Some(reused) = reused {
                reused.complete(&context, &*machine).await?;
            }
            Ok(done)
        }
    });
}

async fn run_node_step(
    context: &StepContext,
    machine: &dyn Machine,
    files: &Arc<JobFiles>,
    what: StepWork,
    credentials: Option<(String, String)>,
) -> NodeStepResult {
    match what {
        StepWork::Native { what, version, with, post: None, .. } => {
            builtin::run(context, files, what, version, &with).await.map(NodeStepOutput::Native)
        }
        StepWork::Native { what, with, post: Some(state), .. } => {
            builtin::post(context, files, what, &with, &state).await.map(NodeStepOutput::Native)
        }
        StepWork::Docker { image, entrypoint, args, with, .. } => {
            let step = ContainerStep { image, credentials, entrypoint, args, with };
            let system = context.workspace.system.name();
            let containers = machine.containers().ok_or(ContainerStepError::OtherMachine(system))?;
            Ok(NodeStepOutput::Docker(containers.run_step(context, step).await?))
        }
        StepWork::Run { .. } => Err(StepError::NotForNode),
    }
}

/// Stores the result of a step that the node ran, and tells the init.
async fn finish_node_step(
    running: &mut RunningAttempt,
    state: &mut FollowState,
    order: u32,
    done: NodeStepResult,
) {
    let done = done.map_err(|error| running.log.masked(&error.to_string()));
    let had_container = matches!(done, Ok(NodeStepOutput::Docker(_)));
    if let Err(error) = running.log.record(ReplayEntry::NodeStep(order, done)).await {
        state.fail(StopCause::from_log_error(error));
        return;
    }
    if let Some((number, code)) = running.log.driver().and_then(StepDriver::node_exit_code) {
        running.send_to_init(InitMessage::StepDone { order: number, exit_code: code });
    }
    if had_container {
        let machine = Arc::clone(&running.machine);
        let attempt = running.task.attempt;
        state.node_steps.spawn_cleanup(async move {
            let Some(containers) = machine.containers() else { return };
            if let Err(error) = containers.remove_step(order).await {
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
    if let Err(error) = running.log.write_output(state.output_step, stream, bytes).await {
        state.fail(StopCause::from_log_error(error));
    }
}

async fn wait_for_next_poll(delay: Option<Duration>) {
    if let Some(delay) = delay {
        tokio::time::sleep(delay).await;
    }
}
