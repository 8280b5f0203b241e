//! The containers of one attempt, as its machine. The node and the init talk through files in a shared directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use containers::{ContainerId, ContainerRole, Error, Exit, FirstProcess};
use domain::{AttemptId, Edition, Fence, NewDefault, Outcome};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use job_context::contexts::Platform;
use job_context::contexts::environment::WORKSPACE;
use job_protocol::permit::Permit;
use job_protocol::shell;
use safe_fs::Folder;
use storage::artifacts::SharedDirectory;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use workflow::expression::Value;

use super::memory::MemoryGuard;
use super::mounts::{self, GITHUB_HOME, GITHUB_WORKSPACE};
use super::prepared::template::Template;
use super::work_folders::WorkFolders;
use super::{
    ContainerExecutor, actions, container_step, docker_server, job_engine, rootless_engine, services,
    snapshot_build, start, work_link,
};
use crate::builtin::context::StepContext;
use crate::builtin::error::ContainerStepError;
use crate::disk::directories::{ACTIONS_MOUNT, AttemptDirectory, RUNTIMES_MOUNT};
use crate::error::AttemptError;
use crate::executor::{
    ContainerStep, InitMessage, JobLayout, Machine, MachineEvents, MachineState, PreparedMachine, RunPermit,
    ShellChannel,
};
use crate::inputs::containers::JobContainers;
use crate::node::services::EXECUTOR_RETRY_DELAY;
use crate::running::attempt::RunningAttempt;
use crate::steps::outcome::Conclusion;
use crate::steps::results::ContainerStepOutput;
use crate::work::Task;

/// The loopback port at which a job reaches the node's services. It is above Linux's ephemeral port range.
const SERVICES_PORT: u16 = 61_087;

pub(crate) struct ContainerMachine {
    pub(super) executor: Arc<ContainerExecutor>,
    pub(super) attempt: AttemptId,
    pub(super) fence: Fence,
    pub(super) directories: AttemptDirectory,
    pub(super) folders: WorkFolders,
    /// The job's own container, once it was started or adopted.
    pub(super) container: OnceLock<ContainerId>,
    /// Known only for a container that was warm.
    pub(super) first_process: OnceLock<FirstProcess>,
    /// The ids of the job's user, for files that the node writes before the init has started. Known once the image is.
    pub(crate) expected_owner: OnceLock<(u32, u32)>,
    /// The kind of warm container to ask for once the attempt has ended.
    pub(super) template: OnceLock<Template>,
    pub(super) memory_guard: MemoryGuard,
}

impl ContainerMachine {
    pub(crate) fn new(executor: Arc<ContainerExecutor>, attempt: AttemptId, fence: Fence) -> Self {
        let directories = AttemptDirectory::new(executor.node.attempt_directory(attempt));
        Self {
            folders: WorkFolders::new(&directories),
            directories,
            executor,
            attempt,
            fence,
            container: OnceLock::new(),
            first_process: OnceLock::new(),
            expected_owner: OnceLock::new(),
            template: OnceLock::new(),
            memory_guard: MemoryGuard::default(),
        }
    }

    fn container(&self) -> Result<&ContainerId, Error> {
        self.container.get().ok_or_else(|| Error::Gone(self.attempt.to_string()))
    }

    pub(crate) fn engine(&self) -> Arc<dyn containers::ContainerEngine> {
        Arc::clone(&self.executor.engine)
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.executor.engine.sidecars().is_some()
    }

    /// Call before the job's paths are taken from [`Machine::layout`].
    pub(crate) fn choose_temp_path(&self, github_folder: Option<&str>, edition: Edition) {
        // The workspace of a repository with this name would be inside of the temporary folder.
        let has_room = github_folder.is_some_and(|name| name != "_temp");
        let wants_githubs = self.is_isolated() && has_room && edition.has(NewDefault::OneFileSystem);
        self.folders.choose_temp_path(&self.directories, wants_githubs);
    }

    /// Returns the `job` context without `status`, or None if this node runs jobs as plain processes.
    pub(crate) fn job_context(&self, containers: &JobContainers, slot: u16) -> Option<Value> {
        let sidecars = self.executor.engine.sidecars()?;
        Some(containers.job_context(|role| sidecars.names(self.attempt, role, slot)))
    }

    /// Runs a step in a container of its own, or follows it again after a restart of this node.
    pub(crate) fn run_step<'a>(
        &'a self,
        context: &'a StepContext,
        step: ContainerStep,
    ) -> BoxFuture<'a, Result<ContainerStepOutput, ContainerStepError>> {
        container_step::run(self, context, step).boxed()
    }

    /// Removes the container of a step. Call after its result is stored, or the step could run twice.
    pub(crate) fn remove_step(&self, order: u32) -> BoxFuture<'_, Result<(), Error>> {
        let is_its = move |role: &ContainerRole| matches!(role, ContainerRole::Step(step) if u32::from(*step) == order);
        self.executor.try_remove_containers(self.attempt, self.fence, is_its).boxed()
    }

    /// Waits until the init has ended. Asks again if the engine's own timeout comes first.
    pub(super) async fn wait(&self) -> Result<Exit, Error> {
        loop {
            match self.executor.engine.wait(self.container()?).await {
                Err(error @ Error::Unreachable(_)) => {
                    tracing::debug!(%error, "lost the connection while waiting for a container; retrying");
                    tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
                }
                answer => return answer,
            }
        }
    }

    pub(super) fn temp_in_job(&self) -> String {
        self.executor.path_in_job(&self.directories.temp, self.folders.temp_path())
    }

    pub(super) fn event_in_job(&self) -> String {
        let mount = self.directories.event_mount();
        self.executor.path_in_job(&mount.from, &mount.to)
    }

    /// Sends a line to the init. On failure, logs a warning and returns false.
    pub(super) fn send_line_or_warn(&self, line: &str) -> bool {
        let sent = self.directories.send_to_init(line);
        if let Err(error) = &sent {
            tracing::warn!(attempt = %self.attempt, line, %error, "cannot send a command to the init of an attempt");
        }
        sent.is_ok()
    }

    /// Asks for warm containers for the next run of this job.
    fn expect_similar_job(&self, running: &RunningAttempt) {
        let Some(template) = self.template.get() else { return };
        let setup = running.log.driver().and_then(|driver| driver.setup.as_ref());
        if setup.is_some_and(|setup| setup.report.reuse.next_builder().is_some()) {
            // A job that may get a snapshot has no volume but that of its tools.
            let for_snapshot = template.clone().with_volumes(actions::for_copying);
            self.executor.warm.expect_snapshot(self.attempt.job, for_snapshot);
        }
        self.executor.warm.expect(self.attempt.job, template.clone());
    }
}

impl Machine for ContainerMachine {
    fn open<'a>(&'a self, _: &'a Task) -> BoxFuture<'a, Result<(), AttemptError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn layout(&self, github_folder: Option<&str>) -> JobLayout {
        let directories = &self.directories;
        let in_job = |directory: &Path, mounted_at: &str| self.executor.path_in_job(directory, mounted_at);
        let shared = |on_node: &Folder, in_job: &str| SharedDirectory {
            on_node: on_node.clone(),
            in_job: in_job.into(),
        };
        let workspace = in_job(&directories.workspace, &mounts::workspace_path(github_folder));
        let event = self.event_in_job();
        let temp = self.temp_in_job();
        let actions = in_job(&directories.actions, ACTIONS_MOUNT);
        let readable = vec![
            shared(&self.folders.workspace, &workspace),
            shared(&self.folders.workspace, &in_job(&directories.workspace, WORKSPACE)),
            shared(&self.folders.workspace, GITHUB_WORKSPACE),
            shared(&self.folders.temp, &temp),
            shared(&Folder::new(directories.step_home()), GITHUB_HOME),
            shared(&Folder::new(&directories.actions), &actions),
        ];
        let platform = Platform::OF_CONTAINERS;
        JobLayout {
            system: platform.system,
            architecture: platform.architecture.to_owned(),
            tool_cache: platform.tool_cache.to_owned(),
            remote: None,
            is_isolated: self.is_isolated(),
            services_port: SERVICES_PORT,
            home: None,
            workspace_on_node: self.folders.workspace.clone(),
            temp_on_node: self.folders.temp.clone(),
            workspace,
            event,
            temp,
            actions,
            runtimes: in_job(&directories.runtimes, RUNTIMES_MOUNT),
            readable,
        }
    }

    fn containers(&self) -> Option<&ContainerMachine> {
        Some(self)
    }

    fn prepare<'m: 'r, 'r>(
        &'m self,
        running: &'r mut RunningAttempt,
    ) -> BoxFuture<'r, Result<Box<dyn PreparedMachine + 'm>, AttemptError>> {
        Box::pin(async move { Ok(Box::new(start::prepare(self, running).await?) as _) })
    }

    fn adopt<'a>(
        &'a self,
        running: &'a RunningAttempt,
    ) -> BoxFuture<'a, Result<Option<MachineState>, AttemptError>> {
        start::adopt(self, running).boxed()
    }

    fn send(&self, message: &InitMessage) -> io::Result<()> {
        match message {
            InitMessage::Order { number, order } => {
                self.directories.write_order(*number, order)?;
                self.send_line_or_warn(&format!("order {number}"));
                Ok(())
            }
            InitMessage::Permit(permit) => self.directories.write_permit(permit_since_boot(*permit)),
            InitMessage::Cancel => self.directories.send_to_init("cancel"),
            InitMessage::Kill => self.directories.send_to_init("kill"),
            InitMessage::StepDone { order, exit_code } => {
                self.directories.send_to_init(&format!("host {order} {exit_code}"))
            }
        }
    }

    fn serve(&self, running: &RunningAttempt) -> MachineEvents<'_> {
        let (sender, notices) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        self.memory_guard.start(&self.executor, running);
        if let Some(id) = self.container.get() {
            docker_server::start(&self.executor, running, id, sender, &mut tasks);
        }
        let processes_ended = match self.first_process.get() {
            Some(process) => process.ended().boxed(),
            None => std::future::pending().boxed(),
        };
        MachineEvents {
            ended: self.wait().boxed(),
            processes_ended,
            wakeups: wakeups(self.directories.open_wakeup_fifo().ok()),
            notices,
            tasks,
        }
    }

    fn open_shell(&self) -> io::Result<ShellChannel> {
        let number = rand::random();
        let names = shell::fifo_names(number);
        let setup_guard = FifoNames(names.each_ref().map(|name| self.directories.control.join(name)));
        let requests = pipe::Sender::from_file(self.directories.create_fifo(&names[0])?)?;
        let replies = pipe::Receiver::from_file(self.directories.create_fifo(&names[1])?)?;
        self.directories.send_to_init(&format!("shell {number}"))?;
        Ok(ShellChannel {
            requests: Box::new(requests),
            replies: Box::new(replies),
            setup_guard: Box::new(setup_guard),
        })
    }

    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match state {
                MachineState::Paused => self.executor.engine.pause(self.container()?).await,
                MachineState::Running => {
                    self.executor.engine.unpause(self.container()?).await?;
                    work_link::reconnect(self).await;
                    Ok(())
                }
            }
        })
    }

    fn stop(&self, state: MachineState) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match state {
                MachineState::Paused => self.executor.engine.remove(self.container()?).await,
                MachineState::Running => self.executor.engine.stop(self.container()?, Duration::ZERO).await,
            }
        })
    }

    fn finish<'a>(
        &'a self,
        running: &'a mut RunningAttempt,
        mut conclusion: Conclusion,
    ) -> BoxFuture<'a, Conclusion> {
        let executor = &self.executor;
        Box::pin(async move {
            if let Some(why) = self.memory_guard.finish()
                && matches!(conclusion.outcome, Outcome::Failed | Outcome::Lost)
            {
                conclusion = Conclusion::new(Outcome::Failed, why);
            }
            if conclusion.outcome == Outcome::Succeeded
                && running.inputs.is_builder
                && let Some(id) = self.container.get()
            {
                conclusion = snapshot_build::store(self, running, id).await;
            }
            let outcome = conclusion.outcome;
            self.expect_similar_job(running);
            if outcome == Outcome::Succeeded && running.node.replica.view().is_untouched(self.attempt) {
                job_engine::remember_images(executor, running).await;
            }
            if outcome == Outcome::Failed && running.has_files {
                job_engine::log_early_exit(executor, running).await;
                services::log_early_exits(executor, running).await;
            }
            Box::pin(rootless_engine::finish(executor, running, outcome)).await;
            if running.may_have_sidecars() || self.directories.has_rootless_engine() {
                executor.remove_sidecars(self.attempt, self.fence).await;
            }
            conclusion
        })
    }

    fn destroy(&self) -> BoxFuture<'_, ()> {
        self.folders.release();
        self.executor.remove_containers(self.attempt, self.fence).boxed()
    }
}

/// Converts a permit to time since boot, which the init in a container reads from the same clock.
pub(super) fn permit_since_boot(RunPermit { until, paused }: RunPermit) -> Permit {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let until = until
        .map(|until| clock::since_boot().saturating_add(until.saturating_duration_since(Instant::now())));
    Permit { until_ms: until.map_or(0, millis), paused_ms: millis(paused) }
}

/// Yields whenever the init writes to the FIFO. The job can damage the FIFO, and then the node only polls the spool.
fn wakeups(fifo: Option<pipe::Receiver>) -> BoxStream<'static, ()> {
    let rings = stream::unfold(fifo, async |fifo| {
        let mut fifo = fifo?;
        let mut bytes = [0; 256];
        let is_readable = fifo.read(&mut bytes).await.is_ok();
        Some(((), is_readable.then_some(fifo)))
    });
    rings.chain(stream::pending()).boxed()
}

/// Removes the names of a shell's FIFOs when it is dropped. What stays is removed with the control directory.
struct FifoNames([PathBuf; 2]);

impl Drop for FifoNames {
    fn drop(&mut self) {
        for path in &self.0 {
            let _kept = std::fs::remove_file(path);
        }
    }
}
