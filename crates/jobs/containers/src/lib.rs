//! Runs the containers of attempts.

mod docker;
pub mod eviction;
mod fake;
mod first_process;
mod footprint;
mod images;
pub mod job_client;
pub mod kernel;
mod memory;
pub mod prepared;
mod reachable;
mod rights;
pub mod runner_images;
pub mod sidecar;
mod start_ledger;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::error::Cause;
use domain::{AttemptId, Fence, NodeId, Resources};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use container_options::{RUNNER_IMAGE_PREFIX, options};
pub use docker::{DockerEngine, DockerOptions, EngineFacts, OwnFolders, Registry, RemovalError};
pub use fake::FakeEngine;
pub use first_process::FirstProcess;
pub use footprint::Footprint;
pub use images::{BuildLayers, Freshness, ImageBuild, ReadyImage};
pub use memory::{MemoryEngine, MemoryReading};
pub use prepared::PreparingEngine;
pub use reachable::Reachable;
pub use rights::Rights;
pub use sidecar::{Bytestream, ContainerExtras, ContainerRole, SidecarEngine, SidecarSpec};
pub use start_ledger::StartFault;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ContainerId(pub String);

/// The settings of a job's container. There is deliberately no field for privileges or host namespaces.
#[derive(Debug, Clone)]
pub struct ContainerSpec {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
    pub image: String,
    /// Mounted at `/troupe`.
    pub control_dir: PathBuf,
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

/// A host directory or file mounted into a container. Only the node chooses the source, never a workflow.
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

/// A device on this machine. Only the node's configuration can name a device, never a workflow.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Device {
    /// A device file. It has the same path in the container.
    Path(String),
    /// A device that a driver of the engine provides, such as a GPU.
    Driver { driver: String, id: String },
}

/// Tells whether an attempt may still start on this node. Checked right before a container starts, because
/// the node may have been suspended in the meantime.
#[derive(Debug, Clone)]
pub struct Lease {
    /// When the node's lease ends; updated as the lease is renewed.
    pub until: watch::Receiver<Option<Instant>>,
    /// Fires when the node abandons the attempt.
    pub kill: CancellationToken,
}

impl Lease {
    /// Returns the time at which the attempt must stop unless the lease is renewed, or `None` if it may not
    /// run.
    #[must_use]
    pub fn end(&self) -> Option<Instant> {
        // Read `until` before `kill`. A node kills its old attempts before taking a new lease, so this order
        // never applies the new lease to a killed attempt.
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
    /// The slot whose network the container uses. `None` for executors without networks.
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
    /// The exit code, or 128 + n if signal n killed the process.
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
    /// The image was removed between the pull and its use. Holds the engine's error text.
    #[error("the image was removed from this node before it was used: {0}")]
    ImageGone(String),
    /// The engine does not answer, or reports an internal error. Worth a retry.
    #[error("Docker daemon unavailable: {0}; check that it is running and healthy")]
    Unreachable(#[source] Cause),
    /// The container was not started, because the node may not run the attempt now.
    #[error("cannot start the container: this node has no valid lease for the attempt")]
    NoLease,
    /// This machine lacks something that the job needs. The job is not at fault and may succeed on another
    /// node.
    #[error(
        "this node's Docker daemon cannot {action}: {why}; see docs/operations/install.md for what a node needs"
    )]
    Machine {
        action: &'static str,
        #[source]
        why: Cause,
    },
    /// The driver of a node without containers has failed, or has lost a machine. Holds the whole message.
    #[error("{0}")]
    Driver(String),
    #[error("container {0} no longer exists")]
    Gone(String),
    /// The job asks for something that Troupe does not allow or cannot parse.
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

impl From<container_options::NotAllowed> for Error {
    fn from(container_options::NotAllowed { action, why }: container_options::NotAllowed) -> Self {
        Self::NotAllowed { action, why }
    }
}

pub trait ContainerEngine: Send + Sync + 'static {
    /// The path at which a job sees `directory`, which is mounted at `inside`.
    fn path_in_job(&self, directory: &Path, inside: &str) -> PathBuf;
    /// Pulls the image if it is missing. An engine with sidecars has [`SidecarEngine::ensure_image_as`] for jobs.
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
    /// Lists this node's containers, including stopped ones.
    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>>;
    /// Returns whether a container listed as [`ListedState::Created`] has in fact started. Unlike `list`,
    /// waits for a start in progress.
    fn has_started(&self, _: &ContainerId) -> BoxFuture<'_, Result<bool, Error>> {
        Box::pin(std::future::ready(Ok(true)))
    }
    /// Removes the networks of slots numbered `from` and higher, unless they are still in use.
    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), Error>>;
    /// Keeps the firewall rules for jobs in place. Cheap unless they are due to be set again.
    fn ensure_firewall(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Returns None if nothing records or restricts the connections of jobs.
    fn network_guard(&self) -> Option<&network_guard::NetworkGuard> {
        None
    }
    /// Checks that the engine answers.
    fn ping(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Checks, by its answers so far, that the engine starts containers. Sends no request.
    ///
    /// # Errors
    /// Returns the evidence that it does not.
    fn check_starts(&self) -> Result<(), StartFault> {
        Ok(())
    }
    /// Starts an empty container if a request was slow or has failed, and none has started since.
    fn run_trial_if_in_doubt(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    /// Starts the network guard, unless it is serving already or is off.
    fn ensure_network_guard(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Returns whether jobs can run under allow-lists. Turns false once the engine proves to be Podman.
    fn enforces_network_rules(&self) -> bool {
        false
    }
    /// Lists the names of local images. Tags come before digests, and newer images come first.
    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Lists where the engine keeps layers and volumes. The first directory has the layers. There is none if jobs run
    /// as plain processes.
    fn data_directories(&self) -> BoxFuture<'_, Result<Vec<PathBuf>, Error>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Returns where a container has files of its own.
    fn footprint(&self, _: &ContainerId) -> BoxFuture<'_, Result<Footprint, Error>> {
        Box::pin(std::future::ready(Ok(Footprint::default())))
    }
    /// Returns the executor for services and container steps, or `None` if jobs run as plain processes.
    fn sidecars(&self) -> Option<&dyn SidecarEngine> {
        None
    }

    /// Returns the executor for snapshots and warm containers, or `None` if jobs run as plain processes.
    fn preparing(&self) -> Option<&dyn PreparingEngine> {
        None
    }

    /// Returns what limits and measures the memory of attempts, or `None` if jobs run as plain processes.
    fn memory(&self) -> Option<&dyn MemoryEngine> {
        None
    }

    /// Returns what builds runner images, or `None` if jobs run as plain processes.
    fn image_builder(&self) -> Option<&dyn runner_images::ImageBuilder> {
        None
    }
}
