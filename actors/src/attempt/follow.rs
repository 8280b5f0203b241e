//! Follows a running container until it has ended and all its output is in the log.

use std::sync::Arc;
use std::time::Duration;

use domain::Outcome;
use init::wire;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use workflow::steps::{Image, Order, What};

use super::end::{Cause, conclude};
use super::host::{Done, Hosts};
use super::lead::{Did, Lead, Noted};
use super::life::{Life, RETRY, lease_of};
use super::lookups::Lookups;
use super::native::{self, Line, Lines, NativeContext};
use super::pausing::Pausing;
use super::{Parts, plan};
use crate::clock;
use containers::{ContainerId, Error, Exit, Part};
use faults::Point;
use storage::logs::Stream;

/// Pause between two reads of the spool: none while there is more data, short after output, longer without
/// output. The longest pause is most of the time that a line takes to reach a follower.
const LOOK_MIN: Duration = Duration::from_millis(5);
const LOOK_MAX: Duration = Duration::from_millis(40);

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
    pause: Duration,
    hosts: Hosts,
    lookups: Lookups,
    /// Requests to stop the container, as tasks, because the executor may hang.
    stops: JoinSet<Result<(), Error>>,
    pausing: Pausing,
}

impl Life {
    /// Waits until the container has ended and all its output is in the log.
    pub(super) async fn follow(&mut self, id: &ContainerId, still: bool) -> (Outcome, String) {
        let parts = Arc::clone(&self.parts);
        let mut ended = Box::pin(wait(&parts, id));
        let mut watch = Watch {
            bell: self.directories.bell().ok(),
            rang: false,
            deaf: false,
            lines: mpsc::channel(64),
            cause: None,
            patience: self.patience(),
            pause: Duration::ZERO,
            hosts: Hosts::default(),
            lookups: Lookups::default(),
            stops: JoinSet::new(),
            pausing: Pausing::of(still, self.note),
        };
        self.tap.stands_still(still.then(clock::now));
        let exit = loop {
            self.look(&mut watch).await;
            let killed = matches!(watch.cause, Some(Cause::Killed));
            // Do not resume a paused container only to kill it: the attempt may be over, and the next one may
            // already run.
            if !killed {
                self.pause_or_resume(id, &mut watch.pausing, watch.cause.is_some()).await;
            }
            // Biased and with one read of the spool per turn, so that a job that writes without end can still
            // be ended.
            tokio::select! {
                biased;
                () = self.task.kill.cancelled(), if !killed => {
                    watch.cause = Some(Cause::Killed);
                    watch.gives_up();
                    // Tell the init here too, not only below: an engine that hangs in an earlier stop must
                    // not keep the job alive.
                    self.tell("kill");
                    watch.patience = Instant::now();
                }
                () = self.task.cancel.cancelled(), if watch.cause.is_none() => {
                    watch.cause = Some(Cause::Cancelled);
                    watch.gives_up();
                    watch.patience = self.ask_to_end();
                }
                exit = &mut ended => break exit,
                Some((order, done)) = watch.hosts.next() => {
                    while let Ok((stream, bytes)) = watch.lines.1.try_recv() {
                        self.output(&mut watch, stream, bytes).await;
                    }
                    self.answer(&mut watch, order, done).await;
                }
                Some(answer) = watch.lookups.next() => {
                    if let Err(error) = self.tap.note(answer).await {
                        watch.breaks(Cause::of(error));
                    }
                }
                Some(done) = watch.stops.join_next() => {
                    if !matches!(done, Ok(Ok(()))) {
                        tracing::error!(attempt = %self.task.attempt, ?done, "cannot stop a container; retrying");
                    }
                    watch.patience = Instant::now() + RETRY;
                }
                // Handled at the start of the loop.
                Ok(()) = self.task.paused.changed() => {}
                Some(answer) = watch.pausing.answered() => {
                    let stood = self.paused_or_resumed(&mut watch.pausing, answer).await;
                    // A container that is about to end has its own time limit.
                    watch.patience += if watch.cause.is_none() { stood } else { Duration::ZERO };
                }
                () = tokio::time::sleep_until(watch.patience),
                    if watch.stops.is_empty() && (watch.cause.is_some() || !watch.pausing.is_still()) => {
                    watch.cause.get_or_insert(Cause::Overdue);
                    self.tell("kill");
                    let (parts, id, still) = (Arc::clone(&parts), id.clone(), watch.pausing.is_still());
                    watch.stops.spawn(async move {
                        if killed && still {
                            return parts.executor.remove(&id).await;
                        }
                        parts.executor.stop(&id, Duration::ZERO).await
                    });
                }
                Some((stream, bytes)) = watch.lines.1.recv() => self.output(&mut watch, stream, bytes).await,
                () = rung(&mut watch.bell), if !watch.deaf => watch.rang = true,
                () = rest(watch.pause) => {}
            }
        };
        faults::at(Point::Exited).await;
        watch.hosts.over().await;
        if !matches!(exit, Ok(_) | Err(Error::Gone(_))) {
            // The executor did not confirm that the container has ended.
            parts.end_container(self.task.attempt, self.task.fence).await;
        }
        if let Err(cause) = self.drain().await {
            watch.cause.get_or_insert(cause);
        }
        conclude(watch.cause, self.said(), &exit, self.asked(), self.given.size)
    }

    /// Copies new data from the spool, gives the init its next order, and starts or ends steps that the node
    /// itself runs.
    async fn look(&mut self, watch: &mut Watch) {
        let more = self.tap.pump().await.unwrap_or_else(|error| {
            watch.breaks(Cause::of(error));
            false
        });
        watch.pause = if more { Duration::ZERO } else { (watch.pause * 2).clamp(LOOK_MIN, LOOK_MAX) };
        watch.deaf = !more && (watch.deaf || watch.rang);
        watch.rang = false;
        if more {
            return;
        }
        // Only when all data has been read: the rest of the spool may show that an order was already given
        // before a restart.
        if let Some((number, order)) = self.tap.give()
            && let Err(cause) = self.order(number, order).await
        {
            watch.breaks(cause);
        }
        if watch.lookups.is_idle()
            && let Some(question) = self.tap.lead().and_then(Lead::asked).cloned()
            && self.may_go_on(watch.cause.as_ref())
        {
            self.look_up(&mut watch.lookups, question);
        }
        let lead = self.tap.lead();
        let (wanted, answered) = (lead.and_then(Lead::wanted).cloned(), lead.and_then(Lead::answered));
        let number = wanted.as_ref().map(|order| order.number);
        if watch.hosts.under_way().is_some_and(|order| number != Some(order)) {
            watch.hosts.abort();
        }
        match (wanted, answered) {
            (Some(_), Some((number, code))) if watch.hosts.ready_for(number) => {
                watch.hosts.skip(number);
                self.tell(&format!("host {number} {code}"));
            }
            // An order to run after a cancel takes the cancel into account.
            (Some(order), None)
                if matches!(watch.cause, None | Some(Cause::Cancelled))
                    && watch.hosts.ready_for(order.number) =>
            {
                self.host(order, watch);
            }
            _ => {}
        }
    }

    /// Whether the node may still work for a step. After a cancel, only for steps that were ordered after it.
    fn may_go_on(&self, cause: Option<&Cause>) -> bool {
        match cause {
            None => true,
            Some(Cause::Cancelled) => self.tap.lead().is_some_and(Lead::is_stopping),
            Some(_) => false,
        }
    }

    async fn order(&mut self, number: u32, order: wire::Order) -> Result<(), Cause> {
        let directories = self.directories.clone();
        let written = tokio::task::spawn_blocking(move || directories.order(number, &order)).await;
        match written.unwrap_or_else(|join| Err(std::io::Error::other(join))) {
            Ok(()) => {
                self.tell(&format!("order {number}"));
                Ok(())
            }
            Err(error) => Err(Cause::of_order(number, &error)),
        }
    }

    /// When the init must have ended by the job's own limit. The init enforces the limit itself; this is for
    /// an init that hangs. Restarts with the node: only the wall clock could tell how long the job has run.
    fn patience(&self) -> Instant {
        Instant::now() + plan::longest(&self.given.spec, self.parts.options.grace)
    }

    /// Asks the init to end. Returns when it must have ended.
    fn ask_to_end(&self) -> Instant {
        let told = self.tell("cancel");
        let may_take = if told { plan::winding_up(self.parts.options.grace) } else { Duration::ZERO };
        Instant::now() + may_take
    }

    fn host(&self, order: Order, watch: &mut Watch) {
        let (parts, task, given) = (Arc::clone(&self.parts), &self.task, &self.given);
        let (attempt, fence, event) = (task.attempt, task.fence, Arc::clone(&given.event));
        let (repo, directories) = (given.repo.clone(), self.directories.clone());
        let (slot, lease, resources) = (task.slot, lease_of(task), given.containers.resources);
        let (uploaded, engine, objects) = (self.uploaded(), self.engine_socket(), self.objects());
        let (workspace, size, weight) =
            (given.workspace.clone(), given.size, given.containers.extras.cpu_weight_millis);
        let lines = Lines(watch.lines.0.clone());
        let credentials = match &order.what {
            What::Docker { image: Image::Name(image), .. } => given.credentials_for(native::image_of(image)),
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
                    native::run(&context, (what, version), &with).await.map(Did::Native)
                }
                What::Native { what, with, post: Some(state), .. } => {
                    native::post(&context, what, &with, &state).await.map(Did::Native)
                }
                What::Docker { image, entrypoint, args, with, .. } => {
                    let command = (entrypoint, args);
                    native::container(&context, (image, credentials), command, &with).await.map(Did::Docker)
                }
                What::Run { .. } => Err("the node cannot run this kind of step".to_owned()),
            }
        });
    }

    /// Stores the result of a step that the node ran, and tells the init.
    async fn answer(&mut self, watch: &mut Watch, order: u32, done: Done) {
        let done = done.map_err(|why| self.tap.masked(&why));
        let container = matches!(done, Ok(Did::Docker(_)));
        if let Err(error) = self.tap.note(Noted::Answer(order, done)).await {
            watch.breaks(Cause::of(error));
            return;
        }
        if let Some((number, code)) = self.tap.lead().and_then(Lead::answered) {
            self.tell(&format!("host {number} {code}"));
        }
        if let (true, Ok(step)) = (container, u16::try_from(order)) {
            let (parts, attempt, fence) = (Arc::clone(&self.parts), self.task.attempt, self.task.fence);
            watch.hosts.afterwards(async move {
                let removed = parts.try_to_end(attempt, fence, |part| *part == Part::Step(step)).await;
                if let Err(error) = removed {
                    tracing::warn!(%attempt, %error, "cannot remove the container of a step yet; it will be removed with its attempt");
                }
            });
        }
    }

    async fn output(&mut self, watch: &mut Watch, stream: Stream, bytes: Vec<u8>) {
        let Some(step) = self.tap.lead().and_then(Lead::wanted).map(|order| order.step) else { return };
        if let Err(error) = self.tap.output(step, stream, bytes).await {
            watch.breaks(Cause::of(error));
        }
    }

    /// The job's outcome according to its steps.
    pub(super) fn said(&self) -> Option<(Outcome, String)> {
        self.tap.lead()?.end.as_ref().map(|end| (end.outcome, self.tap.masked(&end.reason)))
    }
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

/// Waits until the bell rings. Never returns without a bell.
async fn rung(bell: &mut Option<pipe::Receiver>) {
    let Some(heard) = bell else { return std::future::pending().await };
    let mut strokes = [0; 256];
    // The job can damage the FIFO. If reading fails, do without it.
    if heard.read(&mut strokes).await.is_err() {
        *bell = None;
    }
}

/// Returns at once if there is no pause.
async fn rest(pause: Duration) {
    if !pause.is_zero() {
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
