//! The state of a running attempt, and what all its phases need.

use std::sync::Arc;
use std::time::Duration;

use common::duration;
use containers::{Error, Lease, Mount};
use domain::{Action, Artifact, Outcome, Runtime};
use expansion::contexts::needs;
use expansion::traced::spawn_blocking;
use storage::logs;
use tokio::time::Instant;

use super::permit::Permits;
use crate::builtin::checkout::OBJECTS;
use crate::disk::directories::{Directories, ENGINE_SOCKET, Note};
use crate::disk::stored;
use crate::inputs::containers::SOCKET;
use crate::inputs::job::Given;
use crate::inputs::{plan, tokens};
use crate::node::services::{Parts, RETRY};
use crate::steps::driver::Lead;
use crate::steps::log_pump::Tap;
use crate::work::{Finished, Task};

/// Number of retries when the executor does not answer. After that the attempt is lost and may be placed
/// elsewhere.
const TRIES: u32 = 30;

pub(super) enum NoStart {
    /// The attempt was cancelled or cannot continue.
    Ended(Outcome, String),
    /// The container existed, but has disappeared.
    Gone,
}

pub(super) struct Life {
    pub(super) parts: Arc<Parts>,
    pub(super) task: Task,
    pub(super) given: Given,
    pub(super) directories: Directories,
    pub(super) tap: Tap,
    pub(super) permits: Permits,
    /// Pauses before a restart of this node.
    pub(super) note: Note,
    /// Whether the executor was asked to start a container. If so, one may exist whatever the executor
    /// answered.
    pub(super) exposed: bool,
    /// What the container sees of published actions.
    pub(super) published: Vec<Mount>,
}

pub(super) fn lease_of(task: &Task) -> Lease {
    Lease { until: task.lease.clone(), kill: task.kill.clone() }
}

impl Life {
    pub(super) async fn open(parts: Arc<Parts>, task: Task) -> Result<Self, Finished> {
        let attempt = task.attempt;
        let directories = Directories::of(parts.directory(attempt));
        // A failure of this node's files is not the job's fault: another node may succeed.
        let trouble = |error: std::io::Error| {
            let why = format!("cannot make {}: {error}", directories.root.display());
            Finished::bare(Outcome::Lost, why)
        };
        let (state, own) = (parts.replica.state(), directories.clone());
        let now = needs::variables_of_job(&state, attempt.job);
        let kept = spawn_blocking(move || {
            own.make()?;
            stored::or(&own.root, stored::VARIABLES, now)
        });
        let variables =
            kept.await.unwrap_or_else(|join| Err(std::io::Error::other(join))).map_err(trouble)?;
        let token = tokens::obtain(&parts, attempt, &directories.root).await.map_err(trouble)?;
        let input = (Arc::clone(&parts), task.slot, directories.clone());
        // Both evaluate expressions, which can take seconds.
        let read = spawn_blocking(move || {
            let (parts, slot, directories) = input;
            let given = Given::read(&parts, attempt, slot, &directories, &variables, token)?;
            Ok((Lead::new(given.course()), given))
        });
        let read = read.await.unwrap_or_else(|join| Err(format!("cannot prepare the job: {join}")));
        let (lead, given) = read.map_err(|why| Finished::bare(Outcome::Failed, why))?;
        let (events, progress) = (plan::events(&given.spec), task.progress.clone());
        let listening = given.listening(&parts, &directories);
        let tap = Tap::open(&parts.logs, attempt, &directories.spool, lead, events, listening, progress)
            .await
            .map_err(|error| {
                let own = matches!(error, logs::Error::Unmasked { .. });
                Finished::bare(if own { Outcome::Failed } else { Outcome::Lost }, error.to_string())
            })?;
        let of_note = directories.clone();
        let note = spawn_blocking(move || of_note.noted_pause()).await.unwrap_or_default();
        let permits = Permits::begin(attempt, directories.clone(), lease_of(&task), note.total);
        Ok(Self {
            parts,
            task,
            given,
            directories,
            tap,
            permits,
            note,
            exposed: false,
            published: Vec::new(),
        })
    }

    /// Whether the job was cancelled or preempted, even if this node has not been told yet.
    pub(super) fn asked(&self) -> bool {
        self.parts.replica.state().must_stop(self.task.attempt.job) || self.task.cancel.is_cancelled()
    }

    /// Loose files that actions have uploaded.
    pub(super) fn uploaded(&self) -> Vec<Artifact> {
        self.tap.lead().map(|lead| lead.uploaded.clone()).unwrap_or_default()
    }

    /// Whether the attempt may have containers besides the job's own.
    pub(super) fn has_other_containers(&self) -> bool {
        let is_container = |action: &Action| match action {
            Action::Program(program) => matches!(program.runtime, Runtime::Container { .. }),
            other => matches!(other, Action::Docker { .. }),
        };
        let containers = &self.given.containers;
        containers.has_services()
            || containers.engine.is_some()
            || plan::may_have(&self.given.spec.steps, &is_container)
    }

    /// Sends a line to the init. On failure, logs a warning and returns false.
    pub(super) fn tell(&self, line: &str) -> bool {
        let told = self.directories.tell(line);
        if let Err(error) = &told {
            tracing::warn!(attempt = %self.task.attempt, line, %error, "cannot send a command to the init of an attempt");
        }
        told.is_ok()
    }

    /// The objects of the mirror, without which git cannot read a checkout.
    pub(super) fn objects(&self) -> Option<Mount> {
        self.given
            .checked_out()
            .map(|repo| Mount::readable(self.parts.mirrors.dir(repo).join("objects"), OBJECTS))
    }

    /// The job's time limit. The preparation before its first step may take as long, in total.
    pub(super) fn limit(&self) -> Duration {
        Duration::from_secs(u64::from(self.given.spec.timeout_seconds))
    }

    /// Ends the attempt if its preparation takes longer than the job's time limit. `doing` completes "timed
    /// out ...".
    pub(super) async fn until<T>(
        &self,
        deadline: Instant,
        doing: &str,
        work: impl Future<Output = Result<T, NoStart>>,
    ) -> Result<T, NoStart> {
        let done = self.unless_ended(tokio::time::timeout_at(deadline, work)).await?;
        done.unwrap_or_else(|_| {
            let why = format!(
                "timed out {doing} after the job's limit of {}",
                duration::format(self.limit().as_millis() as u64)
            );
            Err(NoStart::Ended(Outcome::TimedOut, why))
        })
    }

    /// Repeats a request until the executor answers, the attempt is ended, or there were too many tries. A
    /// running request is never abandoned, because only its answer tells for certain what happened.
    pub(super) async fn patiently<T, F>(&self, mut ask: impl FnMut() -> F) -> Result<T, NoStart>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut tries = 0;
        loop {
            if self.task.kill.is_cancelled() {
                return Err(killed());
            }
            if self.task.cancel.is_cancelled() {
                return Err(cancelled());
            }
            match ask().await {
                Ok(value) => return Ok(value),
                Err(error @ (Error::Unreachable(_) | Error::NoLease)) if tries < TRIES => {
                    tries += 1;
                    tracing::warn!(attempt = %self.task.attempt, %error, "the executor does not answer an attempt yet; retrying");
                    self.unless_ended(tokio::time::sleep(RETRY)).await?;
                }
                Err(
                    error @ (Error::Unreachable(_)
                    | Error::NoLease
                    | Error::Machine { .. }
                    | Error::Gone(_)
                    | Error::ImageGone(_)),
                ) => {
                    return Err(NoStart::Ended(Outcome::Lost, error.to_string()));
                }
                // The job asks for something impossible, such as a missing image or one that cannot start.
                Err(
                    error @ (Error::ImageMissing { .. } | Error::NotAllowed { .. } | Error::Refused { .. }),
                ) => {
                    return Err(NoStart::Ended(Outcome::Failed, error.to_string()));
                }
            }
        }
    }

    /// Runs work that can be abandoned at any time when the attempt is ended.
    pub(super) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, NoStart> {
        tokio::select! {
            done = work => Ok(done),
            () = self.task.kill.cancelled() => Err(killed()),
            () = self.task.cancel.cancelled() => Err(cancelled()),
        }
    }

    /// Lets a container use the job's own engine, if it has one.
    pub(super) fn engine_socket(&self) -> Option<Mount> {
        let socket = || Mount::writable(self.directories.engine.join(ENGINE_SOCKET), SOCKET);
        self.given.containers.engine.is_some().then(socket)
    }

    /// The job's outcome according to its steps.
    pub(super) fn said(&self) -> Option<(Outcome, String)> {
        self.tap.lead()?.end.as_ref().map(|end| (end.outcome, self.tap.masked(&end.reason)))
    }
}

pub(crate) fn cancelled() -> NoStart {
    NoStart::Ended(Outcome::Cancelled, "cancelled before it began".to_owned())
}

pub(crate) fn killed() -> NoStart {
    NoStart::Ended(Outcome::Lost, "given up by its node before it started".to_owned())
}
