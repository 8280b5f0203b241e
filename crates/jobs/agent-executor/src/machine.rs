//! The machine of one attempt, and the connection to its agent.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use common::system::System;
use containers::{Error as MachineError, Exit};
use domain::{AttemptId, Fence};
use futures::FutureExt;
use futures::future::BoxFuture;
use job_protocol::message::Bytes;
use machines::{Connection, Facts, Files, Instruction, JobEnd, ShellStream};
use parking_lot::Mutex;
use safe_fs::Folder;
use storage::artifacts::SharedDirectory;
use storage::logs::RemoteFiles;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;

use super::AgentExecutor;
use attempt::disk::directories::AttemptDirectory;
use attempt::executor::MachineNotice;
use attempt::machine::container_features::ContainerFeatures;
use attempt::machine::{InitMessage, JobLayout, Machine, MachineState, ShellChannel};

pub(super) const EVENT_FILE: &str = "event.json";

/// The log waits for a problem matcher's file, so a broken link may hold it up only for this long.
const MATCHER_TIMEOUT: Duration = Duration::from_secs(20);
/// For work on files that belongs to no step, and so has no other limit.
const FILES_TIMEOUT: Duration = Duration::from_secs(30 * 60);

pub struct AgentMachine {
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
        traced::blocking(move || work(files)).await
    }
}

impl AgentMachine {
    pub fn new(executor: Arc<AgentExecutor>, attempt: AttemptId, fence: Fence) -> Self {
        let directories = AttemptDirectory::new(executor.node.attempt_directory(attempt));
        Self { executor, attempt, fence, directories, agent: OnceLock::new() }
    }

    pub(super) fn agent(&self) -> &Agent {
        self.agent.get().expect("only `destroy` is called before `open` has succeeded")
    }

    fn instruct(&self, instruction: Instruction) {
        self.agent().connection.instruct(instruction);
    }

    pub(super) async fn wait(&self) -> Result<Exit, MachineError> {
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
    fn layout(&self, github_folder: Option<&str>) -> JobLayout {
        let agent = self.agent();
        let name = github_folder.unwrap_or("workspace");
        let workspace = agent.path(&format!("work/{name}/{name}"));
        let [temp, actions] = ["temp", "actions"].map(|name| agent.path(name));
        let AttemptDirectory { workspace: own_workspace, temp: own_temp, actions: own_actions, .. } =
            &self.directories;
        let copies = [(own_workspace, &workspace), (own_temp, &temp), (own_actions, &actions)];
        let readable = copies.map(|(on_node, in_job)| SharedDirectory {
            on_node: Folder::new(on_node),
            in_job: PathBuf::from(in_job),
        });
        let remote = MatcherFiles { system: agent.facts.system, connection: Arc::clone(&agent.connection) };
        JobLayout {
            system: agent.facts.system,
            architecture: agent.facts.stated.architecture.clone(),
            tool_cache: agent.facts.stated.tool_cache.clone(),
            is_isolated: false,
            services_port: agent.facts.stated.services_port,
            home: Some(agent.facts.stated.home.clone()),
            workspace,
            workspace_on_node: Folder::new(own_workspace),
            temp_on_node: Folder::new(own_temp),
            event: agent.path(EVENT_FILE),
            temp,
            actions,
            runtimes: agent.path("runtimes"),
            readable: readable.into(),
            remote: Some(Arc::new(remote)),
        }
    }

    fn containers(&self) -> Option<&dyn ContainerFeatures> {
        None
    }

    fn send(&self, message: &InitMessage) -> io::Result<()> {
        self.instruct(match *message {
            InitMessage::Order { number, ref order } => {
                Instruction::Order { number, order: Bytes(order.encode()) }
            }
            // The agent asks for each permit, and measures its pauses itself.
            InitMessage::Permit(_) => return Ok(()),
            InitMessage::Cancel => Instruction::Cancel,
            InitMessage::Kill => Instruction::Kill,
            InitMessage::StepDone { order, exit_code } => Instruction::StepDone { order, exit_code },
        });
        Ok(())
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

    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), MachineError>> {
        self.instruct(Instruction::Pause { is_paused: state == MachineState::Paused });
        std::future::ready(Ok(())).boxed()
    }

    /// Without a link, the end of the permit does the same.
    fn stop(&self, _: MachineState) -> BoxFuture<'_, Result<(), MachineError>> {
        self.instruct(Instruction::Kill);
        std::future::ready(Ok(())).boxed()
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
