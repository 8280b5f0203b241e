//! The interface through which a runner executes an attempt. Nodes implement it with containers, and tests
//! with a fake.

mod clearance;

use std::sync::Arc;

use common::error::Cause;
use domain::{
    Annotation, Artifact, AttemptDetails, AttemptId, Fence, JobId, NodeContents, Outcome, ShellId,
    StepResult, Timestamp,
};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::shells::{InputResult, ShellEvent, ShellInput};
pub use clearance::{Clearance, StartRefused};

/// One attempt to run.
pub struct Task {
    pub attempt: AttemptId,
    pub fence: Fence,
    /// The node's slot that the attempt occupies, counted from 0.
    pub slot: u16,
    /// Whether the attempt started before this node restarted.
    pub adopted: bool,
    /// Lets the attempt's steps start.
    pub start: Arc<dyn Clearance>,
    /// The attempt must stop at this time. Updated when the lease is renewed. None if it may not run.
    pub lease: watch::Receiver<Option<Instant>>,
    /// Whether the attempt must be paused, because its run is.
    pub paused: watch::Receiver<bool>,
    /// Fires when the attempt must stop gracefully.
    pub cancel: CancellationToken,
    /// Fires when the attempt must stop at once, because its job may soon run on another node.
    pub kill: CancellationToken,
    /// Receives the attempt's progress.
    pub progress: watch::Sender<AttemptProgress>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttemptProgress {
    /// The steps so far.
    pub steps: Vec<StepResult>,
    /// When the attempt was paused: `Some(None)` if it is not paused, None if that is not known yet.
    pub paused: Option<Option<Timestamp>>,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptResult {
    pub outcome: Outcome,
    /// Why the attempt did not succeed. Empty if it did.
    pub reason: String,
    pub steps: Vec<StepResult>,
    pub artifacts: Vec<Artifact>,
    /// Bytes of output in the attempt's log.
    pub log_bytes: u64,
    /// Names and values for the jobs that need this one.
    pub outputs: Vec<(String, String)>,
    pub annotations: Vec<Annotation>,
    /// None until the whole cluster can store them.
    pub details: Option<AttemptDetails>,
}

impl AttemptResult {
    /// Creates a result without steps, artifacts or outputs.
    #[must_use]
    pub fn new(outcome: Outcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            reason: reason.into(),
            steps: Vec::new(),
            artifacts: Vec::new(),
            log_bytes: 0,
            outputs: Vec::new(),
            annotations: Vec::new(),
            details: None,
        }
    }
}

/// An attempt that left something on this node, such as a container, before a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Survivor {
    pub attempt: AttemptId,
    pub fence: Fence,
    /// None if the attempt has only a prepared directory and no container.
    pub slot: Option<u16>,
}

#[derive(Debug, thiserror::Error)]
#[error("cannot list what earlier attempts left: {source}")]
pub struct SurvivorsError {
    source: Cause,
}

impl SurvivorsError {
    pub fn new(source: impl Into<Cause>) -> Self {
        Self { source: source.into() }
    }
}

pub trait Work: Send + Sync + 'static {
    /// Runs an attempt from preparation to completion. Every failure is reported as an outcome with a reason.
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult>;
    /// Lists the attempts that left a container or directory on this node, without duplicates.
    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>>;
    /// Removes everything that an attempt used, except its log. Its files may be deleted later, by
    /// [`Work::free_space`].
    fn clean(&self, attempt: AttemptId, fence: Fence) -> BoxFuture<'_, ()>;
    /// Removes unused resources that belong to no attempt: the networks of slots numbered `slots` and higher,
    /// and the mirrors and volumes of removed repositories. Call only when the local state is up to date.
    /// Failures are logged.
    fn tidy(&self, slots: u16) -> BoxFuture<'_, ()>;
    /// Runs until `stop` fires, deleting the files of cleaned-up attempts and whatever exceeds the disk
    /// budget, and stopping attempts that fill a disk.
    fn free_space(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(stop.cancelled_owned())
    }
    /// Returns whether a disk that attempts write to is low (`runner.disk_low_mib`).
    fn is_disk_low(&self) -> bool {
        false
    }
    /// Returns whether this node takes jobs with an allow-list that blocks. It can change once the engine has answered.
    fn takes_restricted_jobs(&self) -> bool {
        false
    }
    /// Runs until `stop` fires, preparing spares and warm containers.
    fn prepare_for_jobs(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(stop.cancelled_owned())
    }

    /// Lists the slots in which something is prepared for a job, the best first.
    fn prepared_slots(&self, _: JobId) -> Vec<u16> {
        Vec::new()
    }

    /// Lists the images and repository mirrors on this node. Returns `None` if they cannot be listed right
    /// now.
    fn contents(&self) -> BoxFuture<'_, Option<NodeContents>> {
        Box::pin(std::future::ready(Some(NodeContents::default())))
    }

    /// Opens a shell that the replicated state allows. Dropping the stream hangs the shell up.
    fn open_shell(&self, _: AttemptId, _: ShellId) -> BoxStream<'static, ShellEvent> {
        Box::pin(futures::stream::iter([ShellEvent::Failed("this node has no shells".to_owned())]))
    }

    fn write_to_shell(&self, _: ShellId, _: ShellInput) -> InputResult {
        InputResult::Ended
    }
}
