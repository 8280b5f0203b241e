//! What an attempt needs of whatever runs it: prepare a machine, run steps on it, move files, adopt it after a restart,
//! and destroy it (docs/adr/0058).
//!
//! The machine runs the init, which gets its steps as orders. An executor whose machines share no files with the node must
//! keep these on the node all the same:
//!
//! - the attempt's spool file, with all that the init reports;
//! - copies of the files that [`JobLayout::readable`] and a [`storage::artifacts::JobFileSystem`] are to show;
//! - a connection from the job to the socket in [`crate::node::toolkit::socket_directory`].

pub(crate) mod files;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::system::System;
pub(crate) use containers::{Error as MachineError, Exit};
use domain::{AttemptId, Fence, JobId, Outcome, RepoId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use job_protocol::wire::Order;
use storage::artifacts::SharedDirectory;
use storage::logs::RemoteFiles;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use workflow::expression::Value;
use workflow::steps::{Args, Image};

use crate::builtin::context::{RawInputs, StepContext};
use crate::builtin::error::ContainerStepError;
use crate::error::AttemptError;
use crate::inputs::containers::JobContainers;
use crate::running::attempt::RunningAttempt;
use crate::steps::results::ContainerStepOutput;
use crate::work::{Survivor, Task};
use files::MachineFiles;

/// Gives attempts their machines, and looks after what it keeps between them.
pub(crate) trait Executor: Send + Sync {
    /// Returns the machine of an attempt. It need not exist yet, and this call does not create it.
    fn machine(self: Arc<Self>, attempt: AttemptId, fence: Fence) -> Arc<dyn Machine>;
    /// Lists the machines that exist, running or not. One may appear several times.
    fn list(&self) -> BoxFuture<'_, Result<Vec<Survivor>, MachineError>>;
    /// Lists the names of the images from which a machine can start at once.
    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, MachineError>>;
    /// Removes what belongs to the slots numbered `from` and higher.
    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Removes what belongs to the repositories for which `is_used` returns false.
    fn forget_repositories<'a>(
        &'a self,
        is_used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), MachineError>>;
    /// Deletes what exceeds the disk budget. Never returns.
    fn keep_within_budget(&self) -> BoxFuture<'_, ()>;
    /// Lists the slots in which something is prepared for a job, the best first.
    fn prepared_slots(&self, job: JobId) -> Vec<u16>;
    /// Prepares for the jobs that are likely to come, until `stop` fires.
    fn keep_prepared(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, ()>;
}

/// Where one attempt runs.
pub(crate) trait Machine: Send + Sync {
    /// Comes before every other call but [`Self::destroy`]. Settles the layout, and creates the machine if that is needed for it.
    fn open<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>>;

    /// Returns where the job will find its files. `github_folder` is the `NAME` in `/home/runner/work/NAME/NAME`, for a
    /// job that expects its workspace there.
    fn layout(&self, github_folder: Option<&str>) -> JobLayout;
    /// Returns whether the job starts from an image, and has a file system and a network of its own.
    fn is_isolated(&self) -> bool;
    /// Chooses the address at which the job will reach the cache and artifact services.
    fn services_address(&self) -> SocketAddr;

    /// Returns the `job` context without `status`, or None if the machine cannot run containers.
    fn job_context(&self, containers: &JobContainers, slot: u16) -> Option<Value>;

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

    /// Returns whether the init has ever started, even if it has ended since.
    fn has_started(&self) -> bool;
    /// Returns up to `limit` bytes of the readings of [`job_protocol::usage`]. Empty if there are none. Blocking.
    fn read_usage(&self, limit: u64) -> String;
    /// Gives the init the order for a step.
    fn send_order(&self, number: u32, order: Order) -> BoxFuture<'_, io::Result<()>>;
    /// Must not wait for the init.
    fn send(&self, message: InitMessage) -> io::Result<()>;
    /// Tells the init how long it may go on. Fails with `NotFound` before [`Self::prepare`]. Blocking.
    fn renew_permit(&self, permit: RunPermit) -> io::Result<()>;
    /// Begins to serve the running job, until the result is dropped.
    fn serve(&self, running: &RunningAttempt) -> MachineEvents;
    /// Runs a step in a container of its own, or follows it again after a restart of this node.
    fn run_container_step<'a>(
        &'a self,
        context: &'a StepContext,
        step: ContainerStep,
    ) -> BoxFuture<'a, Result<ContainerStepOutput, ContainerStepError>>;
    /// Removes the container of a step. Call after its result is stored, or the step could run twice.
    fn remove_container_step(&self, order: u32) -> BoxFuture<'_, Result<(), MachineError>>;
    fn open_shell(&self) -> io::Result<ShellChannel>;
    fn files(&self) -> &dyn MachineFiles;

    /// Pauses or resumes all processes of the job. No error if they are in that state already, or have ended.
    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Ends the job's processes at once. Its workspace stays. With [`MachineState::Paused`], the processes are paused and
    /// must not run again even for a moment.
    fn stop(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>>;
    /// Waits until the init has ended.
    fn wait(&self) -> BoxFuture<'_, Result<Exit, MachineError>>;
    /// Waits until none of the job's processes is left, which can be known before [`Self::wait`] knows how they have ended.
    /// May never return.
    fn processes_ended(&self) -> BoxFuture<'_, ()>;
    /// Keeps what later jobs can use, and stops whatever ran beside the job. Call after the init has ended. Takes and
    /// returns the attempt's outcome and its reason.
    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        outcome: Outcome,
        reason: String,
    ) -> BoxFuture<'a, (Outcome, String)>;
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
    pub(crate) tool_cache: String,
    pub(crate) workspace: String,
    /// The file with the event's payload.
    pub(crate) event: String,
    pub(crate) temp: String,
    /// Has a directory for each published action.
    pub(crate) actions: String,
    /// Has a directory `nodeVERSION` for each version of Node.js.
    pub(crate) runtimes: String,
    /// The directories in which the node can read the problem matchers that the job names.
    pub(crate) readable: Vec<SharedDirectory>,
    /// None if the machine shares these directories with the node.
    pub(crate) remote: Option<Arc<dyn RemoteFiles>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MachineState {
    Running,
    Paused,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InitMessage {
    /// Ends the running step gracefully. Steps with `always()` still run.
    Cancel,
    Kill,
    /// The node has run the step of this order.
    StepDone {
        order: u32,
        exit_code: i32,
    },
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
pub(crate) struct MachineEvents {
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
