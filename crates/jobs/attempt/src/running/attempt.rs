//! The state of a running attempt, and helpers shared by its phases.

use std::sync::Arc;
use std::time::Duration;

use common::duration;
use common::error::with_context;
use containers::Lease;
use domain::{Artifact, Outcome};
use job_protocol::wire::COMPILER_CACHES_VARIABLE;
use storage::traced::{blocking, spawn_blocking};
use tokio::time::Instant;

use super::network_watch::AttemptNetwork;
use super::permit::PermitWriter;
use super::timing::Stopwatch;
use crate::disk::directories::{AttemptDirectory, PauseRecord};
use crate::disk::stored;
use crate::disk::watched::WatchedAttempt;
use crate::error::AttemptError;
use crate::executor::{InitMessage, Machine};
use crate::inputs::job::JobInputs;
use crate::inputs::permissions::JobPermissions;
use crate::inputs::secrets::only_mentioned;
use crate::inputs::{plan, tokens, variables};
use crate::job_files::JobFiles;
use crate::node::payoffs::AttemptPayoffs;
use crate::node::services::NodeServices;
use crate::shortcuts::{self, Denial, Shortcut, Stamp};
use crate::steps::driver::StepDriver;
use crate::steps::log_pump::LogPump;
use crate::work::Task;

pub(crate) struct RunningAttempt {
    pub(crate) node: Arc<NodeServices>,
    pub(crate) task: Task,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) files: Arc<JobFiles>,
    pub(crate) inputs: JobInputs,
    /// Marks the work that the job keeps for later jobs.
    pub(crate) stamp: Result<Stamp, Denial>,
    pub(crate) payoffs: AttemptPayoffs,
    pub(crate) layer_use: Arc<parking_lot::Mutex<domain::LayerUse>>,
    pub(crate) directories: AttemptDirectory,
    pub(crate) disk: Arc<WatchedAttempt>,
    /// False once the job's files were deleted, because they filled a disk.
    pub(crate) has_files: bool,
    pub(crate) log: LogPump,
    pub(crate) network: AttemptNetwork,
    pub(crate) permits: PermitWriter,
    /// The pause times that were stored before this node restarted.
    pub(crate) pause_record: PauseRecord,
    /// Whether the executor was asked to start the machine. If so, the machine may exist even if the request
    /// failed.
    pub(crate) start_requested: bool,
    pub(crate) stopwatch: Stopwatch,
}

pub(crate) fn container_lease(task: &Task) -> Lease {
    Lease { until: task.lease.clone(), kill: task.kill.clone() }
}

fn stamp_of(node: &NodeServices, task: &Task, tokens: &tokens::Tokens) -> Result<Stamp, Denial> {
    // The job may have started with other secrets, or with what an earlier release gave it.
    if task.adopted {
        return Err(Denial::Adopted);
    }
    let state = node.replica.view();
    let secrets = only_mentioned(&state, task.attempt.job, tokens.secrets.clone());
    let has_identity = JobPermissions::of(&state, task.attempt.job).asks_for_identity;
    Stamp::for_attempt(&state, task.attempt, node.options.snapshot_lifetime, &secrets, has_identity)
}

impl RunningAttempt {
    pub(super) async fn open(
        node: Arc<NodeServices>,
        machine: Arc<dyn Machine>,
        task: Task,
        stopwatch: Stopwatch,
    ) -> Result<Self, AttemptError> {
        let attempt = task.attempt;
        let directories = AttemptDirectory::new(node.attempt_directory(attempt));
        let state = node.replica.view();
        let current_variables = variables::of_job(&state, attempt.job);
        let own = directories.clone();
        let variables = blocking(move || {
            own.create_root()?;
            stored::read_or_write(&own.root, stored::VARIABLES, current_variables)
        });
        let variables =
            variables.await.map_err(|error| AttemptError::cannot_prepare(&directories.root, error))?;
        let engine = machine.containers().map(|containers| containers.engine());
        let network = Box::pin(AttemptNetwork::open(&node, &task, engine, &directories.root)).await?;
        // An adopted machine must be stopped in order, which takes its inputs.
        let tokens = tokio::select! {
            biased;
            tokens = tokens::obtain(&node, attempt, &directories.root) => tokens,
            () = task.kill.cancelled(), if !task.adopted => return Err(AttemptError::Killed),
            () = task.cancel.cancelled(), if !task.adopted => return Err(AttemptError::Cancelled),
        };
        let tokens = tokens.map_err(|error| {
            AttemptError::node(with_context("cannot get the job's tokens and secrets", error))
        })?;
        let stamp = stamp_of(&node, &task, &tokens).map(|stamp| stamp.under(&network.rules));
        // Reading the inputs and creating the driver both evaluate expressions, which can take seconds.
        let read = spawn_blocking({
            let node = Arc::clone(&node);
            let machine = Arc::clone(&machine);
            let slot = task.slot;
            move || {
                let inputs = JobInputs::read(&node, &*machine, attempt, slot, &variables, tokens)?;
                let driver = StepDriver::new(inputs.sequencer_inputs());
                let driver = if inputs.keep.is_some() { driver.keeping_init() } else { driver };
                let driver = match inputs.setup.as_ref().ok().filter(|_| inputs.is_builder) {
                    Some(setup) => {
                        driver.recording(setup.sequencer(inputs.setup_inputs()), inputs.runtime_token())
                    }
                    None => driver,
                };
                Ok::<_, AttemptError>((driver, inputs))
            }
        });
        let (driver, inputs) =
            read.await.map_err(|join| AttemptError::job(with_context("cannot prepare the job", join)))??;
        let audited = node.peer.audit_secrets(attempt, inputs.used_secrets.clone()).await;
        audited.map_err(AttemptError::node)?;
        let events = plan::max_events(&inputs.spec);
        let listening = inputs.log_filter_settings(state.release());
        let progress = task.progress.clone();
        let log = LogPump::open(&node.logs, attempt, &directories.spool, driver, events, listening, progress)
            .await?;
        let directory = directories.clone();
        let pause_record = spawn_blocking(move || directory.read_pause_record()).await.unwrap_or_default();
        let permits =
            PermitWriter::start(attempt, Arc::clone(&machine), container_lease(&task), pause_record.total);
        let reserved_mib = state.jobs().get(&attempt.job).map_or(0, |job| job.requirements().disk_mib);
        let watched =
            WatchedAttempt::new(attempt, task.fence, directories.clone(), u64::from(reserved_mib) << 20);
        let files = JobFiles::new(
            Arc::clone(&node),
            Arc::clone(&machine),
            directories.clone(),
            inputs.layout.clone(),
        );
        Ok(Self {
            files: Arc::new(files),
            disk: node.disk_guard.watch(watched),
            has_files: true,
            node,
            task,
            inputs,
            stamp,
            payoffs: AttemptPayoffs::default(),
            layer_use: Arc::default(),
            directories,
            log,
            network,
            permits,
            pause_record,
            start_requested: false,
            machine,
            stopwatch,
        })
    }

    /// Call before the machine is prepared.
    pub(super) fn drop_slow_shortcuts(&mut self, payoffs: AttemptPayoffs) {
        if let Err(denial) = payoffs.check(Shortcut::Compilers)
            && self.inputs.env.remove(COMPILER_CACHES_VARIABLE).is_some()
        {
            self.inputs.restriction_notices.push(format!("compilers start without their caches: {denial}"));
        }
        self.payoffs = payoffs;
    }

    /// Returns the stamp of the earlier work that the job may take.
    pub(crate) fn check_shortcut(&self, shortcut: Shortcut) -> Result<Stamp, Denial> {
        shortcuts::check(&self.node.replica.view(), self.task.attempt.job, shortcut)?;
        self.payoffs.check(shortcut)?;
        self.stamp.clone()
    }

    /// Returns whether the job was cancelled or preempted, even if the leader's stop request has not arrived
    /// yet.
    pub(crate) fn is_cancel_requested(&self) -> bool {
        self.node.replica.view().must_stop(self.task.attempt.job) || self.task.cancel.is_cancelled()
    }

    /// Returns the loose files (files without an index entry) that actions have uploaded.
    pub(crate) fn uploaded(&self) -> Vec<Artifact> {
        self.log.driver().map(|driver| driver.uploaded.clone()).unwrap_or_default()
    }

    /// Sends a message to the init. On failure, logs a warning and returns false.
    pub(crate) fn send_to_init(&self, message: InitMessage) -> bool {
        let sent = self.machine.send(&message);
        if let Err(error) = &sent {
            tracing::warn!(attempt = %self.task.attempt, ?message, %error, "cannot send a command to the init of an attempt");
        }
        sent.is_ok()
    }

    /// Returns the job's time limit. Preparation before the first step gets a separate limit of the same
    /// length.
    pub(crate) fn time_limit(&self) -> Duration {
        Duration::from_secs(u64::from(self.inputs.spec.timeout_seconds))
    }

    /// Runs a preparation task, and ends the attempt as timed out if `deadline` passes. `activity` completes
    /// the message "timed out ...".
    pub(crate) async fn with_deadline<T>(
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

    /// Runs `work`, but drops it and fails as soon as the attempt is cancelled or killed, or has filled a disk.
    pub(crate) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, AttemptError> {
        tokio::select! {
            done = self.unless_killed(work) => done,
            () = self.task.cancel.cancelled() => Err(AttemptError::Cancelled),
        }
    }

    /// Like [`Self::unless_ended`], for a job whose first step may run already. A cancel must then go through the
    /// init, so that the steps with `always()` run.
    pub(crate) async fn unless_killed<T>(&self, work: impl Future<Output = T>) -> Result<T, AttemptError> {
        tokio::select! {
            done = work => Ok(done),
            () = self.task.kill.cancelled() => Err(AttemptError::Killed),
            why = self.disk.stopped() => Err(AttemptError::job(why)),
        }
    }

    /// The job's outcome according to its steps.
    pub(crate) fn steps_outcome(&self) -> Option<(Outcome, String)> {
        self.log.driver()?.end.as_ref().map(|end| (end.outcome, self.log.masked(&end.reason)))
    }
}
