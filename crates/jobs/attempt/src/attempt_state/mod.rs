//! The state of a running attempt, which its phases and its executor share.

pub(crate) mod network_watch;
pub(crate) mod permit;
pub(crate) mod timing;

use std::sync::Arc;
use std::time::Duration;

use common::duration;
use containers::Lease;
use domain::{Artifact, Outcome};
use tokio::time::Instant;

use crate::disk::directories::{AttemptDirectory, PauseRecord};
use crate::disk::watched::WatchedAttempt;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;
use crate::job_files::JobFiles;
use crate::machine::{InitMessage, Machine};
use crate::node::services::NodeServices;
use crate::published::provider::ActionProvider;
use crate::steps::log_pump::LogPump;
use crate::work::Task;
use network_watch::AttemptNetwork;
use permit::PermitWriter;
use shortcuts::JobShortcuts;
use timing::Stopwatch;

pub struct RunningAttempt {
    pub node: Arc<NodeServices>,
    pub task: Task,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) files: Arc<JobFiles>,
    pub inputs: JobInputs,
    pub shortcuts: JobShortcuts,
    pub layer_use: Arc<parking_lot::Mutex<domain::LayerUse>>,
    pub directories: AttemptDirectory,
    pub(crate) disk: Arc<WatchedAttempt>,
    /// False once the job's files were deleted, because they filled a disk.
    pub has_files: bool,
    pub log: LogPump,
    pub network: AttemptNetwork,
    pub permits: PermitWriter,
    /// The pause times that were stored before this node restarted.
    pub(crate) pause_record: PauseRecord,
    /// Whether the executor was asked to start the machine. If so, the machine may exist even if the request
    /// failed.
    pub(crate) start_requested: bool,
    pub stopwatch: Stopwatch,
}

pub fn container_lease(task: &Task) -> Lease {
    Lease { until: task.lease.clone(), kill: task.kill.clone() }
}

impl RunningAttempt {
    pub fn action_provider(&self) -> ActionProvider {
        ActionProvider::new(&self.node, &self.machine, &self.files, &self.inputs)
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
    pub fn send_to_init(&self, message: InitMessage) -> bool {
        let sent = self.machine.send(&message);
        if let Err(error) = &sent {
            tracing::warn!(attempt = %self.task.attempt, ?message, %error, "cannot send a command to the init of an attempt");
        }
        sent.is_ok()
    }

    /// Returns the job's time limit. Preparation before the first step gets a separate limit of the same
    /// length.
    pub fn time_limit(&self) -> Duration {
        Duration::from_secs(u64::from(self.inputs.spec.timeout_seconds))
    }

    /// Runs a preparation task, and ends the attempt as timed out if `deadline` passes. `activity` completes
    /// the message "timed out ...".
    pub async fn with_deadline<T>(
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
    pub async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, AttemptError> {
        tokio::select! {
            done = self.unless_killed(work) => done,
            () = self.task.cancel.cancelled() => Err(AttemptError::Cancelled),
        }
    }

    /// Like [`Self::unless_ended`], for a job whose first step may run already. A cancel must then go through the
    /// init, so that the steps with `always()` run.
    pub async fn unless_killed<T>(&self, work: impl Future<Output = T>) -> Result<T, AttemptError> {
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
