//! The state of a running attempt, and helpers shared by its phases.

use std::sync::Arc;
use std::time::Duration;

use common::duration;
use containers::{Error, Lease, Mount};
use domain::{Action, Artifact, Outcome, Runtime};
use domain::{AttemptId, JobState, RecordJobSecrets, Release};
use init::docker_wire::DEFAULT_SOCKET;
use init::wire::GIT_OBJECTS_MOUNT;
use storage::traced::spawn_blocking;
use tokio::time::Instant;

use super::permit::PermitWriter;
use super::timing::Stopwatch;
use crate::disk::directories::{AttemptDirectory, PauseRecord};
use crate::disk::stored;
use crate::disk::watched::WatchedAttempt;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;
use crate::inputs::{plan, tokens, variables};
use crate::node::images::ImageSource;
use crate::node::services::{EXECUTOR_RETRY_DELAY, NodeServices};
use crate::prepared::warm::Template;
use crate::steps::driver::StepDriver;
use crate::steps::log_pump::LogPump;
use crate::work::Task;

/// Number of retries when the executor does not answer. After that the attempt is lost and may be placed
/// elsewhere.
pub(super) const MAX_EXECUTOR_TRIES: u32 = 30;

pub(super) struct RunningAttempt {
    pub(super) node: Arc<NodeServices>,
    pub(super) task: Task,
    pub(super) inputs: JobInputs,
    pub(super) directories: AttemptDirectory,
    pub(super) disk: Arc<WatchedAttempt>,
    /// False once the job's files were deleted, because they filled a disk.
    pub(super) has_files: bool,
    pub(super) log: LogPump,
    pub(super) permits: PermitWriter,
    /// The pause times that were stored before this node restarted.
    pub(super) pause_record: PauseRecord,
    /// Whether the executor was asked to start a container. If so, a container may exist even if the request
    /// failed.
    pub(super) start_requested: bool,
    /// Mounts that give the container its published actions and Node.js.
    pub(super) action_mounts: Vec<Mount>,
    /// The kind of warm container to ask for once the attempt has ended.
    pub(super) template: Option<Template>,
    pub(super) stopwatch: Stopwatch,
}

pub(super) fn container_lease(task: &Task) -> Lease {
    Lease { until: task.lease.clone(), kill: task.kill.clone() }
}

/// Writes the names of a job's secrets to the audit log, before the job starts. An attempt that a restarted node
/// takes over has its record already, and must not wait for a leader. For a worker, the peer writes it.
async fn record_secrets(
    node: &NodeServices,
    attempt: AttemptId,
    names: &[String],
) -> Result<(), AttemptError> {
    let state = node.replica.state();
    let is_new = state.jobs.get(&attempt.job).is_some_and(|job| job.state == JobState::Placed);
    if names.is_empty() || !is_new || state.release < Release::THIRD || node.peer.get().is_some() {
        return Ok(());
    }
    let record = RecordJobSecrets { node: node.options.node, attempt, names: names.to_vec() };
    node.storage.propose_and_apply(record.into()).await.map_err(|error| {
        AttemptError::Node(format!("cannot write the job's secrets to the audit log: {error}"))
    })
}

impl RunningAttempt {
    pub(super) async fn open(node: Arc<NodeServices>, task: Task) -> Result<Self, AttemptError> {
        let (attempt, stopwatch) = (task.attempt, Stopwatch::start());
        let directories = AttemptDirectory::new(node.attempt_directory(attempt));
        let disk_error = |error| AttemptError::cannot_prepare(&directories.root, &error);
        let (state, own) = (node.replica.state(), directories.clone());
        let now = variables::of_job(&state, attempt.job);
        let stored = spawn_blocking(move || {
            own.create_root()?;
            stored::read_or_write(&own.root, stored::VARIABLES, now)
        });
        let variables =
            stored.await.unwrap_or_else(|join| Err(std::io::Error::other(join))).map_err(disk_error)?;
        let token = tokens::obtain(&node, attempt, &directories.root).await.map_err(|error| {
            AttemptError::Node(format!("cannot get the job's tokens and secrets: {error}"))
        })?;
        let input = (Arc::clone(&node), task.slot, directories.clone());
        // Reading the inputs and creating the driver both evaluate expressions, which can take seconds.
        let read = spawn_blocking(move || {
            let (node, slot, directories) = input;
            let inputs = JobInputs::read(&node, attempt, slot, &directories, &variables, token)?;
            let driver = StepDriver::new(inputs.sequencer_inputs());
            let driver = if inputs.keep.is_some() { driver.keeping_init() } else { driver };
            Ok((if inputs.is_builder { driver.recording() } else { driver }, inputs))
        });
        let read = read.await.unwrap_or_else(|join| Err(format!("cannot prepare the job: {join}")));
        let (driver, inputs) = read.map_err(AttemptError::Job)?;
        record_secrets(&node, attempt, &inputs.used_secrets).await?;
        let (events, progress) = (plan::max_events(&inputs.spec), task.progress.clone());
        let listening = inputs.log_filter_settings(&node, &directories);
        let log = LogPump::open(&node.logs, attempt, &directories.spool, driver, events, listening, progress)
            .await?;
        let directory = directories.clone();
        let pause_record = spawn_blocking(move || directory.read_pause_record()).await.unwrap_or_default();
        let permits =
            PermitWriter::start(attempt, directories.clone(), container_lease(&task), pause_record.total);
        let reserved_mib = state.jobs.get(&attempt.job).map_or(0, |job| job.requirements().disk_mib);
        let watched =
            WatchedAttempt::new(attempt, task.fence, directories.clone(), u64::from(reserved_mib) << 20);
        Ok(Self {
            disk: node.disk_guard.watch(watched),
            has_files: true,
            node,
            task,
            inputs,
            directories,
            log,
            permits,
            pause_record,
            start_requested: false,
            action_mounts: Vec::new(),
            template: None,
            stopwatch,
        })
    }

    /// Returns whether the job was cancelled or preempted, even if the leader's stop request has not arrived
    /// yet.
    pub(super) fn is_cancel_requested(&self) -> bool {
        self.node.replica.state().must_stop(self.task.attempt.job) || self.task.cancel.is_cancelled()
    }

    /// Returns the loose files (files without an index entry) that actions have uploaded.
    pub(super) fn uploaded(&self) -> Vec<Artifact> {
        self.log.driver().map(|driver| driver.uploaded.clone()).unwrap_or_default()
    }

    /// Whether the attempt may have containers besides the job's own.
    pub(super) fn may_have_sidecars(&self) -> bool {
        let is_container = |action: &Action| match action {
            Action::Program(program) => matches!(program.runtime, Runtime::Container { .. }),
            other => matches!(other, Action::Docker { .. }),
        };
        let containers = &self.inputs.containers;
        containers.has_services()
            || containers.engine.is_some()
            || plan::may_have_action(&self.inputs.spec.steps, &is_container)
    }

    /// Sends a line to the init. On failure, logs a warning and returns false.
    pub(super) fn send_to_init(&self, line: &str) -> bool {
        let sent = self.directories.send_to_init(line);
        if let Err(error) = &sent {
            tracing::warn!(attempt = %self.task.attempt, line, %error, "cannot send a command to the init of an attempt");
        }
        sent.is_ok()
    }

    /// Returns the mount of the mirror's objects, which git needs to read a checkout that shares them.
    pub(super) fn git_objects_mount(&self) -> Option<Mount> {
        self.inputs
            .visible_mirror()
            .map(|repo| Mount::read_only(self.node.mirrors.dir(repo).join("objects"), GIT_OBJECTS_MOUNT))
    }

    /// Returns the job's time limit. Preparation before the first step gets a separate limit of the same
    /// length.
    pub(super) fn time_limit(&self) -> Duration {
        Duration::from_secs(u64::from(self.inputs.spec.timeout_seconds))
    }

    /// Runs a preparation task, and ends the attempt as timed out if `deadline` passes. `activity` completes
    /// the message "timed out ...".
    pub(super) async fn with_deadline<T>(
        &self,
        deadline: Instant,
        activity: &str,
        work: impl Future<Output = Result<T, AttemptError>>,
    ) -> Result<T, AttemptError> {
        let done = self.unless_ended(tokio::time::timeout_at(deadline, work)).await?;
        done.unwrap_or_else(|_| {
            let why = format!(
                "timed out {activity} after the job's limit of {}",
                duration::format(self.time_limit().as_millis() as u64)
            );
            Err(AttemptError::TimedOut(why))
        })
    }

    /// Retries a request until the executor answers, the attempt is stopped, or the retries run out. Never
    /// abandons an in-flight request, because only the response tells whether it took effect.
    pub(super) async fn retry_executor<T, F>(&self, mut request: impl FnMut() -> F) -> Result<T, AttemptError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut tries = 0;
        loop {
            if self.task.kill.is_cancelled() {
                return Err(AttemptError::Killed);
            }
            if self.task.cancel.is_cancelled() {
                return Err(AttemptError::Cancelled);
            }
            match request().await {
                Ok(value) => return Ok(value),
                Err(error @ (Error::Unreachable(_) | Error::NoLease)) if tries < MAX_EXECUTOR_TRIES => {
                    tries += 1;
                    tracing::warn!(attempt = %self.task.attempt, %error, "the executor does not answer an attempt yet; retrying");
                    self.unless_ended(tokio::time::sleep(EXECUTOR_RETRY_DELAY)).await?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Pulls the image for one of the attempt's containers. Returns its name, which a rebuild may have replaced.
    pub(super) async fn pull(
        &self,
        image: ImageSource<'_>,
        container: &str,
        deadline: Instant,
        activity: &str,
    ) -> Result<String, AttemptError> {
        let pulled = self.retry_executor(|| self.node.pull_image(self.task.attempt, container, image));
        self.with_deadline(deadline, activity, pulled).await
    }

    pub(super) async fn record_image(
        &self,
        image: ImageSource<'_>,
        container: &str,
    ) -> Result<(), AttemptError> {
        self.retry_executor(|| {
            image.with_repull(|| self.node.record_image(self.task.attempt, container, image.name))
        })
        .await
    }

    /// Runs `work`, but drops it and fails as soon as the attempt is cancelled or killed, or has filled a disk.
    pub(super) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, AttemptError> {
        tokio::select! {
            done = work => Ok(done),
            () = self.task.kill.cancelled() => Err(AttemptError::Killed),
            () = self.task.cancel.cancelled() => Err(AttemptError::Cancelled),
            why = self.disk.stopped() => Err(AttemptError::Job(why)),
        }
    }

    /// Returns the mount of the Docker socket, if the job has a rootful engine.
    pub(super) fn engine_socket(&self) -> Option<Mount> {
        let socket = || Mount::writable(self.directories.docker_socket(), DEFAULT_SOCKET);
        self.inputs.containers.engine.is_some().then(socket)
    }

    /// The job's outcome according to its steps.
    pub(super) fn steps_outcome(&self) -> Option<(Outcome, String)> {
        self.log.driver()?.end.as_ref().map(|end| (end.outcome, self.log.masked(&end.reason)))
    }
}
