//! What an executor does for an attempt: it prepares a machine, starts or adopts it, and serves it until the job ends.
//!
//! The machine runs the init, which gets its steps as orders. An executor whose machines share no files with the node must
//! keep these on the node all the same:
//!
//! - the attempt's spool file, with all that the init reports;
//! - copies of the files that [`crate::machine::JobLayout::readable`] and a [`storage::artifacts::JobFileSystem`] are to show;
//! - a connection from the job to the socket in [`crate::node::toolkit::socket_directory`].

use std::time::Duration;

use containers::{Error as MachineError, Exit};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::attempt_state::RunningAttempt;
use crate::error::AttemptError;
use crate::machine::{Machine, MachineState};
use crate::steps::outcome::Conclusion;
use crate::work::Task;

/// The phases of an attempt on a [`Machine`]. Only [`crate::running`] calls these.
pub trait MachineLifecycle: Machine {
    /// Comes before every other call but [`Machine::destroy`]. Creates the machine, if the layout depends on it.
    fn open<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>>;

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

    /// Begins to serve the running job, until the result is dropped.
    fn serve(&self, running: &RunningAttempt) -> MachineEvents<'_>;
    /// Keeps what later jobs can use, and stops whatever ran beside the job. Call after the init has ended.
    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        conclusion: Conclusion,
    ) -> BoxFuture<'a, Conclusion>;
}

pub trait PreparedMachine: Send {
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

/// What a running machine tells its attempt.
pub struct MachineEvents<'a> {
    /// Completes when the init has ended.
    pub ended: BoxFuture<'a, Result<Exit, MachineError>>,
    /// Completes when none of the job's processes is left, which can be before `ended`. May never complete.
    pub processes_ended: BoxFuture<'a, ()>,
    /// Yields when the spool may hold events other than output. Never ends. The job can cause any number of these.
    pub wakeups: BoxStream<'static, ()>,
    pub notices: mpsc::UnboundedReceiver<MachineNotice>,
    /// The tasks that serve the job.
    pub tasks: JoinSet<()>,
}

pub enum MachineNotice {
    /// A line for the job's log.
    Note(String),
    /// This node cannot give the job what it needs, but another may.
    MustMove(String),
}
