//! What an attempt needs of whatever runs it: prepare a machine, run steps on it, move files, adopt it after a restart,
//! and destroy it (docs/adr/0083).
//!
//! The machine runs the init, which gets its steps as orders. An executor whose machines share no files with the node must
//! keep these on the node all the same:
//!
//! - the attempt's spool file, with all that the init reports;
//! - copies of the files that [`JobLayout::readable`] and a [`storage::artifacts::JobFileSystem`] are to show;
//! - a connection from the job to the socket in [`crate::node::toolkit::socket_directory`].

pub(crate) mod files;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::system::System;
pub(crate) use containers::{Error as MachineError, Exit};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use job_protocol::wire::Order;
use safe_fs::Folder;
use storage::artifacts::SharedDirectory;
use storage::logs::RemoteFiles;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use workflow::steps::{Args, Image};

use crate::builtin::context::RawInputs;
use crate::container_executor::ContainerMachine;
use crate::error::AttemptError;
use crate::running::attempt::RunningAttempt;
use crate::steps::outcome::Conclusion;
use crate::work::Task;
use files::MachineFiles;

/// Where one attempt runs.
pub(crate) trait Machine: MachineFiles {
    /// Comes before every other call but [`Self::destroy`]. Creates the machine, if the layout depends on it.
    fn open<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>>;

    /// Returns where the job will find its files. `github_folder` is the `NAME` in `/home/runner/work/NAME/NAME`, for a
    /// job that expects its workspace there.
    fn layout(&self, github_folder: Option<&str>) -> JobLayout;
    /// Gives access to what only containers have, such as container steps, spares and snapshots. None for a driver's machine.
    fn containers(&self) -> Option<&ContainerMachine>;

    /// Gets everything that the job needs. Runs nothing of the job, because the cluster has not confirmed its start.
    fn prepare<'m: 'r, 'r>(
        &'m self,
        running: &'r mut RunningAttempt,
    ) -> BoxFuture<'r, Result<Box<dyn PreparedMachine + 'm>, AttemptError>>;
    /// Finds the machine from before a restart of this node. Returns None if nothing of the job has run, so that it can be
    /// prepared anew.
    fn adopt<'a>(
        &'a self,
        running: &'a RunningAttempt,
    ) -> BoxFuture<'a, Result<Option<MachineState>, AttemptError>>;

    /// Never waits for the init. Blocking for an order and a permit.
    fn send(&self, message: &InitMessage) -> io::Result<()>;
    /// Begins to serve the running job, until the result is dropped.
    fn serve(&self, running: &RunningAttempt) -> MachineEvents<'_>;
    fn open_shell(&self) -> io::Result<ShellChannel>;

    /// Pauses or resumes all processes of the job. No error if they are in that state already, or have ended.
    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Ends the job's processes at once. Its workspace stays. With [`MachineState::Paused`], the processes are paused and
    /// must not run again even for a moment.
    fn stop(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Keeps what later jobs can use, and stops whatever ran beside the job. Call after the init has ended.
    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        conclusion: Conclusion,
    ) -> BoxFuture<'a, Conclusion>;
    /// Removes the machine. Tries until it knows that nothing of the attempt runs.
    fn destroy(&self) -> BoxFuture<'_, ()>;
}

pub(crate) trait PreparedMachine: Send {
    /// Starts the job's services and its init. The time that the job has `waited` since the preparation does not count
    /// towards its limit. After an error the machine may exist all the same.
    fn start<'r>(
        self: Box<Self>,
        running: &'r mut RunningAttempt,
        waited: Duration,
    ) -> BoxFuture<'r, Result<(), AttemptError>>
    where
        Self: 'r;
}

/// What a job's machine is, and where the job finds its files. Paths are absolute, and in their portable form.
#[derive(Debug, Clone)]
pub(crate) struct JobLayout {
    pub(crate) system: System,
    /// As Rust names it.
    pub(crate) architecture: String,
    /// Whether the job starts from an image, and has a file system and a network of its own.
    pub(crate) is_isolated: bool,
    /// The loopback port at which the job reaches the cache and artifact services.
    pub(crate) services_port: u16,
    /// None in a container, where each step may have another home directory.
    pub(crate) home: Option<String>,
    pub(crate) tool_cache: String,
    pub(crate) workspace: String,
    /// The workspace itself, or for a remote machine the node's copy of its checkouts.
    pub(crate) workspace_on_node: Folder,
    /// The file with the event's payload.
    pub(crate) event: String,
    pub(crate) temp: String,
    pub(crate) temp_on_node: Folder,
    /// Has a directory for each published action.
    pub(crate) actions: String,
    /// Has a directory `nodeVERSION` for each version of Node.js.
    pub(crate) runtimes: String,
    /// The directories in which the node can read the problem matchers that the job names.
    pub(crate) readable: Vec<SharedDirectory>,
    /// None if the machine shares these directories with the node.
    pub(crate) remote: Option<Arc<dyn RemoteFiles>>,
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
pub(crate) enum MachineState {
    Running,
    Paused,
}

pub(crate) enum InitMessage {
    /// The order for a step. It may hold secrets, so `Debug` prints only its number.
    Order {
        number: u32,
        order: Box<Order>,
    },
    /// Sending this fails with `NotFound` before [`Machine::prepare`].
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
pub(crate) struct RunPermit {
    /// None if the init must end at once.
    pub(crate) until: Option<Instant>,
    /// The total time for which the job was paused.
    pub(crate) paused: Duration,
}

/// What a running machine tells its attempt.
pub(crate) struct MachineEvents<'a> {
    /// Completes when the init has ended.
    pub(crate) ended: BoxFuture<'a, Result<Exit, MachineError>>,
    /// Completes when none of the job's processes is left, which can be before `ended`. May never complete.
    pub(crate) processes_ended: BoxFuture<'a, ()>,
    /// Yields when the spool may hold events other than output. Never ends. The job can cause any number of these.
    pub(crate) wakeups: BoxStream<'static, ()>,
    pub(crate) notices: mpsc::UnboundedReceiver<MachineNotice>,
    /// The tasks that serve the job.
    pub(crate) tasks: JoinSet<()>,
}

pub(crate) enum MachineNotice {
    /// A line for the job's log.
    Note(String),
    /// This node cannot give the job what it needs, but another may.
    MustMove(String),
}

/// A step with `uses: docker://IMAGE`, or an action with a Dockerfile.
pub(crate) struct ContainerStep {
    pub(crate) image: Image,
    /// The user and password for the image's registry.
    pub(crate) credentials: Option<(String, String)>,
    pub(crate) entrypoint: String,
    pub(crate) args: Args,
    pub(crate) with: RawInputs,
}

/// Carries the messages of [`job_protocol::shell`] for one shell. Closing it hangs the shell up.
pub(crate) struct ShellChannel {
    pub(crate) requests: Box<dyn AsyncWrite + Send + Unpin>,
    pub(crate) replies: Box<dyn AsyncRead + Send + Unpin>,
    /// What the init needs in order to find the channel. Drop it once the init has answered.
    pub(crate) setup_guard: Box<dyn Send>,
}
