//! The context and the output channel for steps that the node runs itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use containers::Lease;
use domain::{Artifact, AttemptId, DockerAccess, Event, Fence, Repo, RepoId, Resources};
use shortcuts::JobShortcuts;
use storage::logs::Stream;
use tokio::sync::mpsc;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::size::JobSize;
use super::workspace::Workspace;
use crate::node::services::NodeServices;

/// Evaluated inputs of an action, by name.
pub type RawInputs = BTreeMap<String, String>;

/// The job data and node services available to a built-in action or a container step.
#[derive(Clone)]
pub struct StepContext {
    pub node: Arc<NodeServices>,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub slot: u16,
    pub lease: Lease,
    /// Resources of the job's own container.
    pub resources: Resources,
    pub cpu_weight_millis: Option<u32>,
    pub rights: containers::Rights,
    /// The resources of the whole job, including its services.
    pub size: JobSize,
    pub workspace: Workspace,
    pub repo: Option<(RepoId, Repo)>,
    pub event: Arc<Event>,
    pub shortcuts: JobShortcuts,
    /// Whether the attempt builds a snapshot.
    pub(crate) is_builder: bool,
    /// Whether `github.token` is replaced while the job runs.
    pub(crate) renews_token: bool,
    /// All values that `github.token` has had.
    pub(crate) job_tokens: Vec<String>,
    /// The value of `HOME` among the container's variables from the workflow.
    pub container_home: Option<String>,
    pub docker: Option<DockerAccess>,
    /// The number of this step's order to the init. Unique within the attempt.
    pub order: u32,
    /// The step's environment, including the variables that no step can change.
    pub env: Vec<(String, String)>,
    /// The proxy and the CAs, for a step with a container of its own.
    pub network_variables: Vec<(String, String)>,
    /// Loose files (files without an index entry) that earlier steps of this attempt uploaded.
    pub(crate) uploaded: Vec<Artifact>,
    pub output: OutputSender,
    /// Hold a clone while writing to the workspace. Later work then waits for the write, even if the step's
    /// future was dropped.
    pub write_guard: TaskTrackerToken,
}

pub(crate) type OutputChunk = (Stream, Vec<u8>);

#[derive(Debug, Clone)]
pub struct OutputSender(pub(crate) mpsc::Sender<OutputChunk>);

impl OutputSender {
    pub async fn write_line(&self, line: &str) {
        self.write(Stream::Stdout, format!("{line}\n").into_bytes()).await;
    }

    /// Adds a warning, which also becomes an annotation of the job.
    pub async fn warn(&self, line: &str) {
        let escaped = line.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
        self.write_line(&format!("::warning::{escaped}")).await;
    }

    /// Adds output. Secrets in it are masked and workflow commands take effect.
    pub async fn write(&self, stream: Stream, bytes: Vec<u8>) {
        // Sending fails when the attempt is over, and then nobody needs the output.
        let _unsent = self.0.send((stream, bytes)).await;
    }
}
