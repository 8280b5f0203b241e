//! Follows a running container until it has ended and all its output is in the log.

use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use containers::{ContainerId, Error, Exit, Part};
use domain::Outcome;
use expansion::clock;
use expansion::traced::spawn_blocking;
use faults::Point;
use init::wire;
use storage::logs::Stream;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::Instrument;
use workflow::steps::{Image, Order, What};

use super::attempt::{Life, lease_of};
use super::lookups::{self, Lookups};
use super::node_steps::{Done, Hosts};
use super::pausing::{self, Pausing};
use crate::builtin::context::{Line, Lines, NativeContext};
use crate::builtin::{self, container_step};
use crate::inputs::plan;
use crate::node::services::{Parts, RETRY};
use crate::steps::driver::{Did, Lead, Noted};
use crate::steps::outcome::{Cause, conclude};

/// Pause between two reads of the spool: none while there is more data, short after output, longer without
/// output. The longest pause is most of the time that a line takes to reach a follower.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(40));

/// State of a running attempt besides its container.
struct Watch {
    /// The init writes to this FIFO when it has more than output to report. None if it cannot be read; then
    /// the spool is only polled.
    bell: Option<pipe::Receiver>,
    /// The init has written to the bell since the last read of the spool.
    rang: bool,
    /// The bell rang although there was nothing to read. The job can cause this without end, so the bell is
    /// ignored until there is data again.
    deaf: bool,
    /// Output of a step that the node itself runs.
    lines: (mpsc::Sender<Line>, mpsc::Receiver<Line>),
    /// Why this node ends the container, if it does.
    cause: Option<Cause>,
    /// The init must end by this time. Then the executor ends the container.
    patience: Instant,
    /// The delay before the next read of the spool. None while there is more data.
    pause: Option<Duration>,
    hosts: Hosts,
    lookups: Lookups,
    /// Requests to stop the container, as tasks, because the executor may hang.
    stops: JoinSet<Result<(), Error>>,
    pausing: Pausing,
}

impl Watch {
    /// Stops everything that the node does for a step.
    fn gives_up(&mut self) {
        self.hosts.abort();
        self.lookups = Lookups::default();
    }

    /// Ends the container because the attempt cannot continue.
    fn breaks(&mut self, cause: Cause) {
        if matches!(self.cause, None | Some(Cause::Cancelled)) {
            self.cause = Some(cause);
            self.patience = Instant::now();
        }
    }
}

/// Waits until the container has ended and all its output is in the log.
pub(super) async fn follow_container(running: &mut Life, id: &ContainerId, still: bool) -> (Outcome, String) {
    let parts = Arc::clone(&running.parts);
    let mut ended = Box::pin(wait(&parts, id));
    let mut watch = Watch {
        bell: running.directories.bell().ok(),
        rang: false,
        deaf: false,
        lines: mpsc::channel(64),
        cause: None,
        patience: exit_deadline(running),
        pause: None,
        hosts: Hosts::default(),
        lookups: Lookups::default(),
        stops: JoinSet::new(),
        pausing: Pausing::of(still, running.note),
    };
    running.tap.stands_still(still.then(clock::now));
    let exit = loop {
        poll_spool(running, &mut watch).await;
        let killed = matches!(watch.cause, Some(Cause::Killed));
        // Do not resume a paused container only to kill it: the attempt may be over, and the next one may
        // already run.
        if !killed {
            pausing::pause_or_resume(running, id, &mut watch.pausing, watch.cause.is_some()).await;
        }
        // Biased and with one read of the spool per turn, so that a job that writes without end can still
        // be ended.
        tokio::select! {
                    biased;
                    () = running.task.kill.cancelled(), if !killed => {
                        watch.cause = Some(Cause::Killed);
                        watch.gives_up();
                        // Tell the init here too, not only below: an engine that hangs in an earlier stop must
                        // not keep the job alive.
                        running.tell("kill");
                        watch.patience = Instant::now();
                    }
                    () = running.task.cancel.cancelled(), if watch.cause.is_none() => {
                        watch.cause = Some(Cause::Cancelled);
                        watch.gives_up();
                        watch.patience = request_cancel(running, );
                    }
                    exit = &mut ended => break exit,
                    Some((order, done)) = watch.hosts.next() => {
                        while let Ok((stream, bytes)) = watch.lines.1.try_recv() {
                            log_step_output(running, &mut watch, stream, bytes).await;
                        }
                        finish_node_step(running, &mut watch, order, done).await;
                    }
                    Some(answer) = watch.lookups.next() => {
                        if let Err(error) = running.tap.note(answer).await {
                            watch.breaks(Cause::of(error));
                        }
                    }
                    Some(done) = watch.stops.join_next() => {
                        if !matches!(done, Ok(Ok(()))) {
                            tracing::error!(attempt = %running.task.attempt, ?done, "cannot stop a container; retrying");
                        }
                        watch.patience = Instant::now() + RETRY;
                    }
                    // Handled at the start of the loop.
                    Ok(()) = running.task.paused.changed() => {}
                    Some((paused, result)) = watch.pausing.answered() => {
                        let stood = pausing::handle_response(running, &mut watch.pausing, paused, result).await;
                        // A container that is about to end has its own time limit.
                        watch.patience += if watch.cause.is_none() { stood } else { Duration::ZERO };
                    }
                    () = tokio::time::sleep_until(watch.patience),
                        if watch.stops.is_empty() && (watch.cause.is_some() || !watch.pausing.is_still()) => {
                        watch.cause.get_or_insert(Cause::Overdue);
                        running.tell("kill");
                        let (parts, id, still) = (Arc::clone(&parts), id.clone(), watch.pausing.is_still());
        let task = async move {
                            if killed && still {
                                return parts.executor.remove(&id).await;
                            }
                            parts.executor.stop(&id, Duration::ZERO).await
                        };
                        watch.stops.spawn(task.in_current_span());
                    }
                    Some((stream, bytes)) = watch.lines.1.recv() => log_step_output(running, &mut watch, stream, bytes).await,
                    () = rung(&mut watch.bell), if !watch.deaf => watch.rang = true,
                    () = rest(watch.pause) => {}
                }
    };
    faults::at(Point::Exited).await;
    watch.hosts.over().await;
    if !matches!(exit, Ok(_) | Err(Error::Gone(_))) {
        // The executor did not confirm that the container has ended.
        parts.end_container(running.task.attempt, running.task.fence).await;
    }
    if let Err(cause) = lookups::drain(running).await {
        watch.cause.get_or_insert(cause);
    }
    conclude(watch.cause, running.said(), &exit, running.asked(), running.given.size)
}

/// Copies new data from the spool, gives the init its next order, and starts or ends steps that the node
/// itself runs.
async fn poll_spool(running: &mut Life, watch: &mut Watch) {
    let more = running.tap.pump().await.unwrap_or_else(|error| {
        watch.breaks(Cause::of(error));
        false
    });
    watch.pause = (!more).then(|| POLL_BACKOFF.next(watch.pause));
    watch.deaf = !more && (watch.deaf || watch.rang);
    watch.rang = false;
    if more {
        return;
    }
    // Only when all data has been read: the rest of the spool may show that an order was already given
    // before a restart.
    if let Some((number, order)) = running.tap.give()
        && let Err(cause) = send_order(running, number, order).await
    {
        watch.breaks(cause);
    }
    if watch.lookups.is_idle()
        && let Some(question) = running.tap.lead().and_then(Lead::asked).cloned()
        && may_work_for_step(running, watch.cause.as_ref())
    {
        lookups::start(running, &mut watch.lookups, question);
    }
    let lead = running.tap.lead();
    let (wanted, answered) = (lead.and_then(Lead::wanted).cloned(), lead.and_then(Lead::answered));
    let number = wanted.as_ref().map(|order| order.number);
    if watch.hosts.under_way().is_some_and(|order| number != Some(order)) {
        watch.hosts.abort();
    }
    match (wanted, answered) {
        (Some(_), Some((number, code))) if watch.hosts.ready_for(number) => {
            watch.hosts.skip(number);
            running.tell(&format!("host {number} {code}"));
        }
        // An order to run after a cancel takes the cancel into account.
        (Some(order), None)
            if matches!(watch.cause, None | Some(Cause::Cancelled))
                && watch.hosts.ready_for(order.number) =>
        {
            start_node_step(running, order, watch);
        }
        _ => {}
    }
}

/// Whether the node may still work for a step. After a cancel, only for steps that were ordered after it.
fn may_work_for_step(running: &Life, cause: Option<&Cause>) -> bool {
    match cause {
        None => true,
        Some(Cause::Cancelled) => running.tap.lead().is_some_and(Lead::is_stopping),
        Some(_) => false,
    }
}

async fn send_order(running: &mut Life, number: u32, order: wire::Order) -> Result<(), Cause> {
    let directories = running.directories.clone();
    let written = spawn_blocking(move || directories.order(number, &order)).await;
    match written.unwrap_or_else(|join| Err(std::io::Error::other(join))) {
        Ok(()) => {
            running.tell(&format!("order {number}"));
            Ok(())
        }
        Err(error) => Err(Cause::of_order(number, &error)),
    }
}

/// When the init must have ended by the job's own limit. The init enforces the limit itself; this is for
/// an init that hangs. Restarts with the node: only the wall clock could tell how long the job has run.
fn exit_deadline(running: &Life) -> Instant {
    Instant::now() + plan::longest(&running.given.spec, running.parts.options.grace)
}

/// Asks the init to end. Returns when it must have ended.
fn request_cancel(running: &Life) -> Instant {
    let told = running.tell("cancel");
    let may_take = if told { plan::winding_up(running.parts.options.grace) } else { Duration::ZERO };
    Instant::now() + may_take
}

fn start_node_step(running: &Life, order: Order, watch: &mut Watch) {
    let (parts, task, given) = (Arc::clone(&running.parts), &running.task, &running.given);
    let (attempt, fence, event) = (task.attempt, task.fence, Arc::clone(&given.event));
    let (repo, directories) = (given.repo.clone(), running.directories.clone());
    let (slot, lease, resources) = (task.slot, lease_of(task), given.containers.resources);
    let (uploaded, engine, objects) = (running.uploaded(), running.engine_socket(), running.objects());
    let (workspace, size, weight) =
        (given.workspace.clone(), given.size, given.containers.extras.cpu_weight_millis);
    let lines = Lines(watch.lines.0.clone());
    let credentials = match &order.what {
        What::Docker { image: Image::Name(image), .. } => {
            given.credentials_for(container_step::image_of(image))
        }
        _ => None,
    };
    watch.hosts.begin(order.number, |writing| async move {
        let (number, what) = (order.number, order.what);
        let env = match &what {
            What::Native { env, .. } | What::Docker { env, .. } | What::Run { env, .. } => env.clone(),
        };
        let context = NativeContext {
            parts,
            attempt,
            fence,
            slot,
            lease,
            resources,
            cpu_weight_millis: weight,
            size,
            workspace,
            repo,
            event,
            directories,
            engine,
            objects,
            order: number,
            env,
            uploaded,
            lines,
            writing,
        };
        match what {
            What::Native { what, version, with, post: None, .. } => {
                builtin::run(&context, what, version, &with).await.map(Did::Native)
            }
            What::Native { what, with, post: Some(state), .. } => {
                builtin::post(&context, what, &with, &state).await.map(Did::Native)
            }
            What::Docker { image, entrypoint, args, with, .. } => {
                container_step::run(&context, image, credentials, entrypoint, args, &with)
                    .await
                    .map(Did::Docker)
            }
            What::Run { .. } => Err("the node cannot run this kind of step".to_owned()),
        }
    });
}

/// Stores the result of a step that the node ran, and tells the init.
async fn finish_node_step(running: &mut Life, watch: &mut Watch, order: u32, done: Done) {
    let done = done.map_err(|why| running.tap.masked(&why));
    let container = matches!(done, Ok(Did::Docker(_)));
    if let Err(error) = running.tap.note(Noted::Answer(order, done)).await {
        watch.breaks(Cause::of(error));
        return;
    }
    if let Some((number, code)) = running.tap.lead().and_then(Lead::answered) {
        running.tell(&format!("host {number} {code}"));
    }
    if let (true, Ok(step)) = (container, u16::try_from(order)) {
        let (parts, attempt, fence) = (Arc::clone(&running.parts), running.task.attempt, running.task.fence);
        watch.hosts.afterwards(async move {
            let removed = parts.try_to_end(attempt, fence, |part| *part == Part::Step(step)).await;
            if let Err(error) = removed {
                tracing::warn!(%attempt, %error, "cannot remove the container of a step yet; it will be removed with its attempt");
            }
        });
    }
}

async fn log_step_output(running: &mut Life, watch: &mut Watch, stream: Stream, bytes: Vec<u8>) {
    let Some(step) = running.tap.lead().and_then(Lead::wanted).map(|order| order.step) else { return };
    if let Err(error) = running.tap.output(step, stream, bytes).await {
        watch.breaks(Cause::of(error));
    }
}

/// Waits until the bell rings. Never returns without a bell.
async fn rung(bell: &mut Option<pipe::Receiver>) {
    let Some(heard) = bell else { return std::future::pending().await };
    let mut strokes = [0; 256];
    // The job can damage the FIFO. If reading fails, do without it.
    if heard.read(&mut strokes).await.is_err() {
        *bell = None;
    }
}

async fn rest(pause: Option<Duration>) {
    if let Some(pause) = pause {
        tokio::time::sleep(pause).await;
    }
}

/// Waits for the container to end. Retries if the executor's own timeout comes first.
async fn wait(parts: &Parts, id: &ContainerId) -> Result<Exit, Error> {
    loop {
        match parts.executor.wait(id).await {
            Err(error @ Error::Unreachable(_)) => {
                tracing::debug!(%error, "lost the connection while waiting for a container; retrying");
                tokio::time::sleep(RETRY).await;
            }
            answer => return answer,
        }
    }
}
