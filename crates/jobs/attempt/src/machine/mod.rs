//! The interface to the machine on which an attempt runs (docs/adr/0083). It knows nothing of the attempt's progress.
//! The calls that need that are in [`crate::executor`].

pub mod container_features;
pub mod files;
pub mod size;
pub mod step;
pub mod workspace;

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use common::system::System;
use containers::Error as MachineError;
use futures::future::BoxFuture;
use job_protocol::wire::Order;
use safe_fs::Folder;
use storage::artifacts::SharedDirectory;
use storage::logs::RemoteFiles;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use container_features::ContainerFeatures;
use files::MachineFiles;

/// Where one attempt runs.
pub trait Machine: MachineFiles {
    /// Returns where the job will find its files. `github_folder` is the `NAME` in `/home/runner/work/NAME/NAME`, for a
    /// job that expects its workspace there.
    fn layout(&self, github_folder: Option<&str>) -> JobLayout;
    /// Gives access to what only containers have, such as container steps, spares and snapshots. None for a driver's machine.
    fn containers(&self) -> Option<&dyn ContainerFeatures>;

    /// Never waits for the init. Blocking for an order and a permit.
    fn send(&self, message: &InitMessage) -> io::Result<()>;
    fn open_shell(&self) -> io::Result<ShellChannel>;

    /// Pauses or resumes all processes of the job. No error if they are in that state already, or have ended.
    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Ends the job's processes at once. Its workspace stays. With [`MachineState::Paused`], the processes are paused and
    /// must not run again even for a moment.
    fn stop(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Removes the machine. Tries until it knows that nothing of the attempt runs.
    fn destroy(&self) -> BoxFuture<'_, ()>;
}

/// What a job's machine is, and where the job finds its files. Paths are absolute, and in their portable form.
#[derive(Debug, Clone)]
pub struct JobLayout {
    pub system: System,
    /// As Rust names it.
    pub architecture: String,
    /// Whether the job starts from an image, and has a file system and a network of its own.
    pub is_isolated: bool,
    /// The loopback port at which the job reaches the cache and artifact services.
    pub services_port: u16,
    /// None in a container, where each step may have another home directory.
    pub home: Option<String>,
    pub tool_cache: String,
    pub workspace: String,
    /// The workspace itself, or for a remote machine the node's copy of its checkouts.
    pub workspace_on_node: Folder,
    /// The file with the event's payload.
    pub event: String,
    pub temp: String,
    pub temp_on_node: Folder,
    /// Has a directory for each published action.
    pub actions: String,
    /// Has a directory `nodeVERSION` for each version of Node.js.
    pub runtimes: String,
    /// The directories in which the node can read the problem matchers that the job names.
    pub readable: Vec<SharedDirectory>,
    /// None if the machine shares these directories with the node.
    pub remote: Option<Arc<dyn RemoteFiles>>,
}

impl JobLayout {
    pub(crate) fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// Returns whether the job runs as plain processes on the node's machine.
    pub(crate) fn shares_network(&self) -> bool {
        !self.is_isolated && !self.is_remote()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MachineState {
    Running,
    Paused,
}

pub enum InitMessage {
    /// The order for a step. It may hold secrets, so `Debug` prints only its number.
    Order {
        number: u32,
        order: Box<Order>,
    },
    /// Sending this fails with `NotFound` before the machine is prepared.
    Permit(RunPermit),
    /// Ends the running step gracefully. Steps with `always()` still run.
    Cancel,
    Kill,
    /// The node has run the step of this order.
    StepDone {
        order: u32,
        exit_code: i32,
    },
}

impl fmt::Debug for InitMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order { number, .. } => write!(f, "Order({number})"),
            Self::Permit(permit) => write!(f, "Permit({permit:?})"),
            Self::Cancel => f.write_str("Cancel"),
            Self::Kill => f.write_str("Kill"),
            Self::StepDone { order, exit_code } => write!(f, "StepDone({order}, exit code {exit_code})"),
        }
    }
}

/// How long the init may run without hearing from its node.
#[derive(Debug, Clone, Copy)]
pub struct RunPermit {
    /// None if the init must end at once.
    pub until: Option<Instant>,
    /// The total time for which the job was paused.
    pub paused: Duration,
}

/// Carries the messages of [`job_protocol::shell`] for one shell. Closing it hangs the shell up.
pub struct ShellChannel {
    pub requests: Box<dyn AsyncWrite + Send + Unpin>,
    pub replies: Box<dyn AsyncRead + Send + Unpin>,
    /// What the init needs in order to find the channel. Drop it once the init has answered.
    pub setup_guard: Box<dyn Send>,
}
