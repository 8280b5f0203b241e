//! Runs the containers of attempts.

mod docker;
pub mod eviction;
mod fake;
pub mod init_binary;
pub mod options;
mod reachable;
pub mod shares;
pub mod sidecar;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use domain::{AttemptId, Fence, NodeId, Resources};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use docker::{DockerExecutor, DockerOptions, Registry};
pub use fake::FakeExecutor;
pub use reachable::Reachable;
pub use sidecar::{ContainerExtras, ContainerRole, SidecarExecutor, SidecarSpec};

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ContainerId(pub String);

/// Everything that a container may be given. It has no field for privileges or host namespaces.
#[derive(Debug, Clone)]
pub struct ContainerSpec {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
    pub image: String,
    /// Mounted at `/troupe`.
    pub control_dir: PathBuf,
    /// Mounted at `/workspace`.
    pub workspace: PathBuf,
    pub mounts: Vec<Mount>,
    pub env: BTreeMap<String, String>,
    /// CPU and memory limits; 0 means unlimited.
    pub resources: Resources,
    /// Maximum number of processes and threads at one time.
    pub pids: u32,
    /// Decides which network the container joins.
    pub slot: u16,
    /// The job's own Docker engine. The container shares its network, so that ports that the engine publishes are
    /// reachable at `localhost`.
    pub engine: Option<ContainerId>,
    /// Options, volumes and devices that a workflow file asks for.
    pub extras: ContainerExtras,
    /// The container starts only while this lease holds.
    pub lease: Lease,
}

/// A directory or file of this machine that appears in a container. The node names it, never a workflow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    /// The engine follows symbolic links in this path, so a job must not be able to write to any part of it.
    pub from: PathBuf,
    /// The path in the container. A job cannot move or replace the mount.
    pub to: String,
    pub read_only: bool,
}

impl Mount {
    pub fn writable(from: PathBuf, to: impl Into<String>) -> Self {
        Self { from, to: to.into(), read_only: false }
    }

    pub fn read_only(from: PathBuf, to: impl Into<String>) -> Self {
        Self { from, to: to.into(), read_only: true }
    }
}

/// A device of this machine. The node's configuration names it, never a workflow.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Device {
    /// A device file. It has the same path in the container.
    Path(String),
    /// A device that a driver of the engine provides, such as a GPU.
    Driver { driver: String, id: String },
}

/// Says whether an attempt may still start here. Checked just before the start, because the node may have
/// been suspended since it decided.
#[derive(Debug, Clone)]
pub struct Lease {
    /// When the node's lease ends; updated as the lease is renewed.
    pub until: watch::Receiver<Option<Instant>>,
    /// Cancelled when the attempt is given up.
    pub kill: CancellationToken,
}

impl Lease {
    /// When the attempt must stop, as far as is known now. None when it may not run.
    #[must_use]
    pub fn end(&self) -> Option<Instant> {
        // Read the lease first: whoever takes a new lease has already cancelled this attempt if it must end.
        let until = *self.until.borrow();
        until.filter(|_| !self.kill.is_cancelled())
    }

    /// Whether the attempt may start now.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.end().is_some_and(|until| until > Instant::now())
    }
}

/// A container of this node, running or not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedContainer {
    pub id: ContainerId,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub part: ContainerRole,
    /// Decides the network. None for executors without networks.
    pub slot: Option<u16>,
    pub state: ListedState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListedState {
    /// Created but never started: nothing of the attempt has run.
    Created,
    Running,
    Paused,
    Ended,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exit {
    /// 128 + n after signal n.
    pub code: i64,
    /// The kernel's OOM killer ended a process in the container.
    pub oom_killed: bool,
    /// The engine's own error text.
    pub error: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot pull image {image}: {why}; check its name, the credentials, and that its registry is reachable"
    )]
    ImageMissing {
        image: String,
        /// The engine's own error text.
        why: String,
    },
    /// The image was here a moment ago. Has the engine's own error text.
    #[error("the image was removed from this node before it was used: {0}")]
    ImageGone(String),
    /// The engine does not answer, or reports an internal error. Worth a retry.
    #[error("Docker daemon unavailable: {0}; check that it is running and healthy")]
    Unreachable(String),
    /// The container was not started, because the node may not run the attempt now.
    #[error("cannot start the container: this node has no valid lease for the attempt")]
    NoLease,
    /// This machine lacks something. The job is not at fault, and another machine may have it.
    #[error(
        "this node's Docker daemon cannot {action}: {why}; see docs/operations/install.md for what a node needs"
    )]
    Machine {
        action: &'static str,
        /// The engine's own error text.
        why: String,
    },
    #[error("container {0} no longer exists")]
    Gone(String),
    /// The job asks for something that Troupe does not allow, or cannot read.
    #[error("cannot {action} in Troupe: {why}")]
    NotAllowed { action: &'static str, why: String },
    /// The engine refused something that the job or its image asks for.
    #[error("Docker refused to {action}: {why}")]
    Refused {
        action: &'static str,
        /// The engine's own error text.
        why: String,
    },
}

pub trait Executor: Send + Sync + 'static {
    /// The path at which a job sees `directory`, which is mounted at `inside`.
    fn path_in_job(&self, directory: &Path, inside: &str) -> PathBuf;
    /// Pulls the image if it is missing.
    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>>;
    /// Creates and starts a container. If the same attempt and fence already have one, adopts it.
    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>>;
    /// Waits until the container ends.
    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>>;
    /// Pauses all processes of the container. No error if it is paused already or has ended.
    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>>;
    /// Resumes the container. No error if it is running already or has ended.
    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>>;
    /// Sends TERM, and KILL after the grace period. No error if the container is gone.
    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>>;
    /// Removes the container by force. No error if it is gone.
    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>>;
    /// All containers of this node.
    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>>;
    /// Whether a container that is listed as [`ListedState::Created`] has started after all. Unlike the list, this
    /// waits for a start that is under way.
    fn has_started(&self, _: &ContainerId) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(std::future::ready(Ok(true)))
    }
    /// Removes the networks of slots from this number on, unless something still uses them.
    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), Error>>;
    /// Keeps the firewall rules for jobs in place. Cheap unless they are due to be set again.
    fn ensure_firewall(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// The names of the images that are here. Tags come before digests, and newer images first.
    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Runs services and container steps. None if this executor has no containers.
    fn sidecars(&self) -> Option<&dyn SidecarExecutor> {
        None
    }
}
