//! The machine of one attempt, and the connection to its agent.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use common::lock;
use common::system::System;
use domain::{AttemptId, Fence, Outcome};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use job_protocol::message::Bytes;
use job_protocol::wire::Order;
use machines::{Connection, Facts, Files, Instruction, JobEnd, ShellStream};
use storage::artifacts::SharedDirectory;
use storage::logs::RemoteFiles;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use workflow::expression::Value;

use super::{AgentExecutor, host_disk, start};
use crate::builtin::context::StepContext;
use crate::builtin::error::ContainerStepError;
use crate::disk::directories::AttemptDirectory;
use crate::error::AttemptError;
use crate::executor::files::MachineFiles;
use crate::executor::{
    ContainerStep, Exit, InitMessage, JobLayout, Machine, MachineError, MachineEvents, MachineNotice,
    MachineState, PreparedMachine, RunPermit, ShellChannel,
};
use crate::inputs::containers::JobContainers;
use crate::running::attempt::RunningAttempt;
use crate::steps::results::ContainerStepOutput;
use crate::work::Task;

/// The log waits for a problem matcher's file, so a broken link may hold it up only for this long.
const MATCHER_TIMEOUT: Duration = Duration::from_secs(20);
/// For work on files that belongs to no step, and so has no other limit.
const FILES_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub(super) struct AgentMachine {
    pub(super) executor: Arc<AgentExecutor>,
    pub(super) attempt: AttemptId,
    pub(super) fence: Fence,
    pub(super) directories: AttemptDirectory,
    pub(super) agent: OnceLock<Agent>,
}

/// A machine that exists, or did before this node restarted.
pub(super) struct Agent {
    pub(super) facts: Facts,
    pub(super) connection: Arc<Connection>,
    /// None if the machine is from before a restart.
    pub(super) creation_time: Option<Duration>,
    pub(super) spool_has_grown: Arc<Notify>,
    /// None once the job is served.
    pub(super) notices: Mutex<Option<mpsc::UnboundedReceiver<MachineNotice>>>,
}

impl Agent {
    /// Returns the portable path of something in the job's directory.
    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.facts.stated.directory)
    }

    /// Operations fail after `stop` has fired.
    pub(super) fn files(&self, stop: CancellationToken) -> Files {
        let check =
            move || if stop.is_cancelled() { Err(io::Error::other("the step has ended")) } else { Ok(()) };
        Files::new(Arc::clone(&self.connection), check)
    }

    pub(super) fn files_outside_steps(&self) -> Files {
        Files::with_time_limit(Arc::clone(&self.connection), FILES_TIMEOUT)
    }

    /// Runs blocking work with the machine's files. The work fails soon after the future is dropped.
    pub(super) async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(Files) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let stop = CancellationToken::new();
        let _stop_when_dropped = stop.clone().drop_guard();
        let files = self.files(stop);
        storage::traced::blocking(move || work(files)).await
    }
}

impl AgentMachine {
    pub(super) fn new(executor: Arc<AgentExecutor>, attempt: AttemptId, fence: Fence) -> Self {
        let directories = AttemptDirectory::new(executor.node.attempt_directory(attempt));
        Self { executor, attempt, fence, directories, agent: OnceLock::new() }
    }

    pub(super) fn agent(&self) -> &Agent {
        self.agent.get().expect("only `destroy` is called before `open` has succeeded")
    }

    fn instruct(&self, instruction: Instruction) {
        self.agent().connection.instruct(instruction);
    }

    fn disconnect(&self) {
        if let Some(agent) = self.agent.get() {
            self.executor.note_permit(self.attempt, self.fence, agent.connection.close().into());
        }
    }
}

impl Drop for AgentMachine {
    fn drop(&mut self) {
        self.disconnect();
    }
}

impl Machine for AgentMachine {
    fn open<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>> {
        start::open(self, task).boxed()
    }

    fn layout(&self, github_folder: Option<&str>) -> JobLayout {
        let agent = self.agent();
        let name = github_folder.unwrap_or("workspace");
        let workspace = agent.path(&format!("work/{name}/{name}"));
        let [temp, actions] = ["temp", "actions"].map(|name| agent.path(name));
        let AttemptDirectory { workspace: own_workspace, temp: own_temp, actions: own_actions, .. } =
            &self.directories;
        let copies = [(own_workspace, &workspace), (own_temp, &temp), (own_actions, &actions)];
        let readable = copies.map(|(on_node, in_job)| SharedDirectory {
            on_node: safe_fs::Folder::new(on_node),
            in_job: PathBuf::from(in_job),
        });
        let remote = MatcherFiles { system: agent.facts.system, connection: Arc::clone(&agent.connection) };
        JobLayout {
            system: agent.facts.system,
            architecture: agent.facts.stated.architecture.clone(),
            tool_cache: agent.facts.stated.tool_cache.clone(),
            workspace,
            event: agent.path(start::EVENT_FILE),
            temp,
            actions,
            runtimes: agent.path("runtimes"),
            readable: readable.into(),
            remote: Some(Arc::new(remote)),
        }
    }

    fn is_isolated(&self) -> bool {
        false
    }

    fn services_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.agent().facts.stated.services_port).into()
    }

    fn job_context(&self, _: &JobContainers, _: u16) -> Option<Value> {
        None
    }

    fn prepare<'m: 'r, 'r>(
        &'m self,
        running: &'r mut RunningAttempt,
    ) -> BoxFuture<'r, Result<Box<dyn PreparedMachine + 'm>, AttemptError>> {
        Box::pin(async move { Ok(Box::new(start::prepare(self, running).await?) as _) })
    }

    fn adopt<'a>(
        &'a self,
        _: &'a RunningAttempt,
    ) -> BoxFuture<'a, Result<Option<MachineState>, AttemptError>> {
        start::adopt(self).boxed()
    }

    fn has_started(&self) -> bool {
        self.directories.init_has_started()
    }

    fn read_usage(&self, _: u64) -> String {
        String::new()
    }

    fn send_order(&self, number: u32, order: Order) -> BoxFuture<'_, io::Result<()>> {
        self.instruct(Instruction::Order { number, order: Bytes(order.encode()) });
        std::future::ready(Ok(())).boxed()
    }

    fn send(&self, message: InitMessage) -> io::Result<()> {
        self.instruct(match message {
            InitMessage::Cancel => Instruction::Cancel,
            InitMessage::Kill => Instruction::Kill,
            InitMessage::StepDone { order, exit_code } => Instruction::StepDone { order, exit_code },
        });
        Ok(())
    }

    /// The agent asks for each permit, and measures its pauses itself.
    fn renew_permit(&self, _: RunPermit) -> io::Result<()> {
        Ok(())
    }

    fn serve(&self, _: &RunningAttempt) -> MachineEvents {
        let agent = self.agent();
        let wakeups = stream::unfold(Arc::clone(&agent.spool_has_grown), async |grown| {
            grown.notified().await;
            Some(((), grown))
        });
        let notices = lock(&agent.notices).take().unwrap_or_else(|| mpsc::unbounded_channel().1);
        MachineEvents { wakeups: wakeups.boxed(), notices, tasks: JoinSet::new() }
    }

    fn run_container_step<'a>(
        &'a self,
        _: &'a StepContext,
        _: ContainerStep,
    ) -> BoxFuture<'a, Result<ContainerStepOutput, ContainerStepError>> {
        std::future::ready(Err(ContainerStepError::OtherMachine(self.agent().facts.system.name()))).boxed()
    }

    fn remove_container_step(&self, _: u32) -> BoxFuture<'_, Result<(), MachineError>> {
        std::future::ready(Ok(())).boxed()
    }

    fn open_shell(&self) -> io::Result<ShellChannel> {
        let (socket, stream) = self.agent().connection.open_shell()?;
        socket.set_nonblocking(true)?;
        let (from, requests) = tokio::net::UnixStream::from_std(socket)?.into_split();
        let replies = ShellReplies { from, _hangs_up: stream };
        Ok(ShellChannel {
            requests: Box::new(requests),
            replies: Box::new(replies),
            setup_guard: Box::new(()),
        })
    }

    fn files(&self) -> &dyn MachineFiles {
        self
    }

    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>> {
        self.instruct(Instruction::Pause { is_paused: state == MachineState::Paused });
        std::future::ready(Ok(())).boxed()
    }

    /// Without a link, the end of the permit does the same.
    fn stop(&self, _: MachineState) -> BoxFuture<'_, Result<(), MachineError>> {
        self.instruct(Instruction::Kill);
        std::future::ready(Ok(())).boxed()
    }

    fn wait(&self) -> BoxFuture<'_, Result<Exit, MachineError>> {
        Box::pin(async move {
            match self.agent().connection.ended().await {
                JobEnd::Exited { exit_code, error } => {
                    let error = Some(error).filter(|error| !error.is_empty());
                    if let Some(error) = &error {
                        tracing::warn!(attempt = %self.attempt, error, "the agent of a job reports an error");
                    }
                    Ok(Exit { code: exit_code.into(), oom_killed: false, error })
                }
                JobEnd::Lost(why) => Err(MachineError::Driver(why)),
            }
        })
    }

    fn processes_ended(&self) -> BoxFuture<'_, ()> {
        std::future::pending().boxed()
    }

    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        outcome: Outcome,
        reason: String,
    ) -> BoxFuture<'a, (Outcome, String)> {
        host_disk::conclude(self, running, outcome, reason).boxed()
    }

    fn destroy(&self) -> BoxFuture<'_, ()> {
        self.disconnect();
        self.executor.delete(self.attempt, self.fence).boxed()
    }
}

struct ShellReplies {
    from: OwnedReadHalf,
    _hangs_up: ShellStream,
}

impl AsyncRead for ShellReplies {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.from).poll_read(context, to)
    }
}

struct MatcherFiles {
    system: System,
    connection: Arc<Connection>,
}

impl std::fmt::Debug for MatcherFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("MatcherFiles").field(&self.system).finish()
    }
}

impl RemoteFiles for MatcherFiles {
    fn system(&self) -> System {
        self.system
    }

    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        Files::with_time_limit(Arc::clone(&self.connection), MATCHER_TIMEOUT).read(path, limit)
    }
}
