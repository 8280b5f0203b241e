//! The context and the output channel for steps that the node runs itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use cluster_state::{MissingPermission, ReadPermission};
use common::error::with_context;
use containers::Lease;
use domain::{Artifact, AttemptId, DockerAccess, Event, Fence, Influence, Repo, RepoId, Resources};
use storage::logs::Stream;
use tokio::sync::mpsc;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::executor::Machine;
use crate::inputs::notices::influence_notice;
use crate::inputs::size::JobSize;
use crate::inputs::workspace::Workspace;
use crate::job_files::JobFiles;
use crate::node::services::NodeServices;

/// Evaluated inputs of an action, by name.
pub(crate) type RawInputs = BTreeMap<String, String>;

/// The job data and node services available to a built-in action or a container step.
#[derive(Clone)]
pub(crate) struct StepContext {
    pub(crate) node: Arc<NodeServices>,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) files: Arc<JobFiles>,
    pub(crate) attempt: AttemptId,
    pub(crate) fence: Fence,
    pub(crate) slot: u16,
    pub(crate) lease: Lease,
    /// Resources of the job's own container.
    pub(crate) resources: Resources,
    pub(crate) cpu_weight_millis: Option<u32>,
    pub(crate) rights: containers::Rights,
    /// The resources of the whole job, including its services.
    pub(crate) size: JobSize,
    pub(crate) workspace: Workspace,
    pub(crate) repo: Option<(RepoId, Repo)>,
    pub(crate) event: Arc<Event>,
    /// Whether the attempt builds a snapshot.
    pub(crate) is_builder: bool,
    /// Whether `github.token` is replaced while the job runs.
    pub(crate) renews_token: bool,
    /// All values that `github.token` has had.
    pub(crate) job_tokens: Vec<String>,
    /// The value of `HOME` among the container's variables from the workflow.
    pub(crate) container_home: Option<String>,
    pub(crate) docker: Option<DockerAccess>,
    /// The repository whose git objects the job may read.
    pub(crate) visible_mirror: Option<RepoId>,
    /// The number of this step's order to the init. Unique within the attempt.
    pub(crate) order: u32,
    /// The step's environment, including the variables that no step can change.
    pub(crate) env: Vec<(String, String)>,
    /// The proxy and the CAs, for a step with a container of its own.
    pub(crate) network_variables: Vec<(String, String)>,
    /// Loose files (files without an index entry) that earlier steps of this attempt uploaded.
    pub(crate) uploaded: Vec<Artifact>,
    pub(crate) output: OutputSender,
    /// Hold a clone while writing to the workspace. Later work then waits for the write, even if the step's
    /// future was dropped.
    pub(crate) write_guard: TaskTrackerToken,
}

impl StepContext {
    /// Fails or warns if the job lacks the permission. `credentials` are the tokens and keys among the step's inputs.
    /// As on GitHub, the job's `permissions` limit only `github.token`.
    pub(crate) async fn require(
        &self,
        permission: ReadPermission,
        credentials: &[&str],
    ) -> Result<(), MissingPermission> {
        let is_other =
            |given: &str| !given.is_empty() && self.job_tokens.iter().all(|own| own.as_str() != given);
        // A side run may lack the secret that its original has used.
        let has_other_login = credentials.iter().copied().any(is_other)
            || self.node.replica.view().purpose(self.attempt.job.run).is_side_run();
        let missing = self.node.replica.view().missing_permission(self.attempt.job, permission);
        match missing.filter(|missing| missing.is_removed_by_policy || !has_other_login) {
            Some(missing) if missing.is_enforced => return Err(missing),
            Some(missing) => self.output.warn(&missing.warning()).await,
            None => {}
        }
        Ok(())
    }

    /// Records what the step is about to give the job, and says in its log what follows from that.
    pub(crate) async fn add_influences(&self, influences: Vec<Influence>) -> io::Result<()> {
        let known = self.node.replica.view().influences_on(self.attempt).len();
        let added = self.node.storage.add_influences(self.attempt, self.fence, influences).await;
        added.map_err(|error| io::Error::other(with_context("cannot record what the job uses", error)))?;
        let new =
            Vec::from_iter(self.node.replica.view().influences_on(self.attempt).iter().skip(known).cloned());
        for influence in new {
            let notice = influence_notice(&*self.node.replica.view(), self.attempt, &influence, &self.event);
            self.output.write_line(&notice).await;
        }
        Ok(())
    }
}

pub(crate) type OutputChunk = (Stream, Vec<u8>);

#[derive(Debug, Clone)]
pub(crate) struct OutputSender(pub(crate) mpsc::Sender<OutputChunk>);

impl OutputSender {
    pub(crate) async fn write_line(&self, line: &str) {
        self.write(Stream::Stdout, format!("{line}\n").into_bytes()).await;
    }

    /// Adds a warning, which also becomes an annotation of the job.
    pub(crate) async fn warn(&self, line: &str) {
        let escaped = line.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
        self.write_line(&format!("::warning::{escaped}")).await;
    }

    /// Adds output. Secrets in it are masked and workflow commands take effect.
    pub(crate) async fn write(&self, stream: Stream, bytes: Vec<u8>) {
        // Sending fails when the attempt is over, and then nobody needs the output.
        let _unsent = self.0.send((stream, bytes)).await;
    }
}
