//! Starts a job's rootless Docker engine when the job first uses it, and collects what either kind of engine leaves.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use containers::kernel::KernelObstacle;
use containers::sidecar::Bytestream;
use containers::{ContainerExtras, ContainerId, ContainerRole, Error, Mount, SidecarEngine, SidecarSpec};
use domain::{NodeName, Outcome, Resources, TrustLevel};
use futures::TryStreamExt;
use job_protocol::docker_wire::{
    ENGINE_DIRECTORY, ENGINE_ROOT, KERNEL_REFUSED_EXIT_CODE, NEW_LAYERS_FILE, Report,
};
use runner_image::{DEFAULT_NAME, NAME_PREFIX};
use rustix::fs::StatVfsMountFlags;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;
use traced::blocking;

use super::images::ImageSource;
use super::requests::MAX_ENGINE_TRIES;
use super::reuse::{EngineReuse, EngineWork};
use super::{ContainerExecutor, job_engine, mounts};
use attempt::attempt_state::{RunningAttempt, container_lease};
use attempt::disk::directories::AttemptDirectory;
use attempt::error::{AttemptError, EXECUTOR_RETRY_DELAY};

/// The name of the engine's container among the materials of a job.
const MATERIAL_NAME: &str = "engine";
/// The memory for what stays outside the job's own limit: the set-up, forwarding ports, and archiving layers.
const HELPER_MEMORY_MIB: u32 = 256;
/// The job controls its engine, and may have made it hang.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(900);
const MAX_REPORT_BYTES: usize = 4096;

#[derive(Debug, thiserror::Error)]
pub(super) enum EngineError {
    #[error("node {node} cannot run Docker for jobs: {obstacle}")]
    Kernel { node: NodeName, obstacle: KernelObstacle },
    #[error("cannot start the job's Docker engine: {0}")]
    Executor(#[from] Error),
    #[error("cannot prepare the job's Docker engine: {0}")]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Attempt(#[from] AttemptError),
    /// Holds the last output of the engine's container.
    #[error("the job's Docker engine ended while it started: {0}")]
    Ended(String),
}

/// What it takes to start the engine while the job runs.
pub(super) struct RootlessEngine {
    executor: Arc<ContainerExecutor>,
    job: ContainerId,
    /// The job's image, if the node has chosen it.
    chosen_image: Option<String>,
    /// Lacks the image.
    spec: SidecarSpec,
    directories: AttemptDirectory,
    reuse: EngineReuse,
    /// Whether the job's layers may be spares. Nothing that a stranger's code has had goes to another job.
    may_borrow: bool,
}

impl RootlessEngine {
    pub(super) fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt, job: ContainerId) -> Self {
        let directories = running.directories.clone();
        let containers = &running.inputs.containers;
        // The daemon gets its folders from the job's container.
        let mut mounts = vec![Mount::writable(directories.engine.clone(), ENGINE_DIRECTORY)];
        mounts.extend(mounts::for_reclaiming(&directories));
        let spec = SidecarSpec {
            attempt: running.task.attempt,
            fence: running.task.fence,
            part: ContainerRole::RootlessEngine,
            image: String::new(),
            permit: directories.permit.clone(),
            mounts,
            workdir: None,
            env: running.inputs.network.variables(),
            entrypoint: None,
            command: None,
            resources: Resources { memory_mib: HELPER_MEMORY_MIB, ..containers.resources },
            pids: running.node.options.pids,
            slot: running.task.slot,
            extras: ContainerExtras {
                cpu_weight_millis: containers.extras.cpu_weight_millis,
                ..Default::default()
            },
            lease: container_lease(&running.task),
        };
        Self {
            executor: Arc::clone(executor),
            job,
            chosen_image: containers.is_on_host.then(|| running.inputs.image.clone()),
            spec,
            directories,
            reuse: EngineReuse::new(executor, running),
            may_borrow: executor.spares.are_on() && running.inputs.event.trust() != TrustLevel::Fork,
        }
    }

    /// Starts the engine, or finds the one from before a restart of this node. Returns once it answers.
    pub(super) async fn start(&self, note: &(dyn Fn(String) + Sync)) -> Result<(), EngineError> {
        for _ in 0..MAX_ENGINE_TRIES {
            match self.try_start(note).await {
                Err(EngineError::Executor(Error::Unreachable(_) | Error::NoLease)) => {
                    tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
                }
                done => return done,
            }
        }
        self.try_start(note).await
    }

    async fn try_start(&self, note: &(dyn Fn(String) + Sync)) -> Result<(), EngineError> {
        let executor = &self.executor;
        let refused = |obstacle| EngineError::Kernel { node: executor.node.options.name.clone(), obstacle };
        if let Some(obstacle) = KernelObstacle::detect() {
            return Err(refused(obstacle));
        }
        let sidecars =
            executor.engine.sidecars().ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))?;
        let image = self.pull_image(sidecars, note).await?;
        let _pinned = executor.pinned_images.pin(&image);
        let source = ImageSource { executor, name: &image, credentials: None };
        source.with_repull(|| executor.record_image(self.spec.attempt, MATERIAL_NAME, &image)).await?;
        if !self.directories.has_rootless_engine() {
            let has_own_root = self.may_borrow && self.create_root().await?;
            self.reuse.before_start(has_own_root).await?.into_iter().for_each(note);
            self.directories.mark_rootless_engine()?;
        }
        let max_bytes = self.reuse.max_layer_bytes().unwrap_or(0);
        let mut spec = SidecarSpec { image: image.clone(), ..self.spec.clone() };
        let root = self.directories.engine_root();
        spec.mounts.extend(root.exists().then(|| Mount::writable(root, ENGINE_ROOT)));
        let id =
            source.with_repull(|| sidecars.start_rootless_engine(spec.clone(), &self.job, max_bytes)).await?;
        let mut reports = Reports::new(sidecars.follow_output(&id)?);
        loop {
            match reports.next().await {
                Some(Report::Ready) => break,
                Some(Report::Note(line)) => note(line),
                Some(_) => {}
                None if executor.engine.wait(&id).await?.code == i64::from(KERNEL_REFUSED_EXIT_CODE) => {
                    note(reports.last_other_line);
                    return Err(refused(KernelObstacle::NoUserNamespaces));
                }
                None => return Err(EngineError::Ended(reports.last_other_line)),
            }
        }
        note(format!("started {image}, rootless"));
        self.reuse.after_start(&id, &self.spec.part).await?.into_iter().for_each(note);
        Ok(())
    }

    /// Gives the engine a root directory into which layers can be renamed. Returns false if it needs a volume, because the
    /// node's own disk may be unfit for containers.
    async fn create_root(&self) -> io::Result<bool> {
        let Ok(engines) = self.executor.engine.data_directories().await else { return Ok(false) };
        let directories = self.directories.clone();

        blocking(move || {
            let is_beside =
                |engines: &PathBuf| safe_fs::open_on_one_mount(engines, &directories.root).is_ok();
            let flags = rustix::fs::statvfs(&directories.root)?.f_flag;
            let is_fit = rustix::process::geteuid().is_root()
                && engines.first().is_some_and(is_beside)
                && !flags.intersects(StatVfsMountFlags::NOEXEC | StatVfsMountFlags::NOSUID);

            // A node that has restarted may have lent layers already.
            safe_fs::remove_tree(&directories.engine_root())?;
            if is_fit {
                std::fs::create_dir_all(directories.engine_root())?;
            }
            Ok(is_fit)
        })
        .await
    }

    /// The set-up runs programs of this image with rights on the node, so no workflow may choose it.
    async fn pull_image(
        &self,
        sidecars: &dyn SidecarEngine,
        note: &(dyn Fn(String) + Sync),
    ) -> Result<String, Error> {
        let name = match &self.chosen_image {
            Some(image) if sidecars.identify_image(image).await?.is_runner => image.clone(),
            _ => format!("{NAME_PREFIX}{DEFAULT_NAME}"),
        };
        if let Some(images) = self.executor.node.runner_images.get() {
            // This only logs what the job waits for. The pull reports a failure.
            let _resolved = images.resolve(&name, |line| note(format!("image {name}: {line}"))).await;
        }
        let source = ImageSource { executor: &self.executor, name: &name, credentials: None };
        let ready = self.executor.pull_image(self.spec.attempt, MATERIAL_NAME, source).await?;
        ready.warning.into_iter().for_each(note);
        Ok(ready.name)
    }

    /// Returns whether the job would get another attempt if this one were lost, and another node might run its engine.
    pub(super) fn may_move(&self) -> bool {
        let node = &self.executor.node;
        let attempt = self.spec.attempt;
        let retry = node.replica.view().jobs().get(&attempt.job).map(|job| job.retry);
        retry.is_some_and(|retry| retry.lost && attempt.number < retry.attempts)
            && node.peer.may_run_engine_elsewhere()
    }
}

/// The output of an engine's container.
struct Reports {
    lines: FramedRead<
        StreamReader<futures::stream::BoxStream<'static, io::Result<bytes::Bytes>>, bytes::Bytes>,
        LinesCodec,
    >,
    /// The last line that was no report. It explains a failed start.
    last_other_line: String,
}

impl Reports {
    fn new(output: Bytestream) -> Self {
        let reader = StreamReader::new(Box::pin(output.map_err(io::Error::other)) as _);
        let lines = FramedRead::new(reader, LinesCodec::new_with_max_length(MAX_REPORT_BYTES));
        Self { lines, last_other_line: String::new() }
    }

    /// Returns None when the container has ended, or its output cannot be read.
    async fn next(&mut self) -> Option<Report> {
        loop {
            let line = self.lines.try_next().await.ok()??;
            match Report::parse(&line) {
                Some(report) => return Some(report),
                None => self.last_other_line = line,
            }
        }
    }
}

/// Keeps the layers that the job's engine has built, and notes which images it has pulled. Call after the job's
/// container has ended, and before the engine's is removed.
pub(super) async fn finish(
    executor: &Arc<ContainerExecutor>,
    running: &mut RunningAttempt,
    outcome: Outcome,
) {
    let has_engine = running.directories.has_rootless_engine() || running.inputs.containers.engine.is_some();
    // A build is as good if a later step fails.
    if !has_engine || !matches!(outcome, Outcome::Succeeded | Outcome::Failed) {
        return;
    }
    let collecting = tokio::time::timeout(ARCHIVE_TIMEOUT, collect(executor, running, outcome));
    let lines = match running.unless_ended(collecting).await {
        Ok(Ok(lines)) => lines,
        Ok(Err(_)) => vec!["built layers are not kept: timed out archiving them".to_owned()],
        Err(_) => Vec::new(),
    };
    for line in lines {
        running.log.write_message(0, &format!("Docker engine: {line}")).await;
    }
}

/// Returns lines for the job's log.
async fn collect(
    executor: &Arc<ContainerExecutor>,
    running: &RunningAttempt,
    outcome: Outcome,
) -> Vec<String> {
    let Some(sidecars) = executor.engine.sidecars() else { return Vec::new() };
    let (mut work, mut lines) = match running.directories.has_rootless_engine() {
        true => read_rootless(sidecars, running).await,
        false => Box::pin(read_rootful(executor, sidecars, running)).await,
    };
    if outcome != Outcome::Succeeded {
        work.pulled.clear();
    }

    lines.extend(Box::pin(EngineReuse::new(executor, running).collect(work)).await);
    lines
}

/// Also returns lines for the job's log.
async fn read_rootless(sidecars: &dyn SidecarEngine, running: &RunningAttempt) -> (EngineWork, Vec<String>) {
    let mut work = EngineWork::default();
    let mut lines = Vec::new();
    let id = ContainerId(
        sidecars.names(running.task.attempt, &ContainerRole::RootlessEngine, running.task.slot).id,
    );
    let Ok(mut reports) = sidecars.follow_output(&id).map(Reports::new) else { return (work, lines) };

    // What comes before was logged at the start.
    while reports.next().await.is_some_and(|report| report != Report::Ready) {}
    while let Some(report) = reports.next().await {
        match report {
            Report::Note(line) => lines.push(line),
            Report::Pulled(image) => work.pulled.push(image),
            Report::Layer(layer) => work.large_layers.push(layer),
            Report::Archived => work.has_archived_layers = true,
            Report::Ready | Report::Ended => break,
        }
    }
    (work, lines)
}

/// Also returns lines for the job's log.
async fn read_rootful(
    executor: &ContainerExecutor,
    sidecars: &dyn SidecarEngine,
    running: &RunningAttempt,
) -> (EngineWork, Vec<String>) {
    let id = ContainerId(sidecars.names(running.task.attempt, &ContainerRole::Engine, running.task.slot).id);
    let mut work =
        EngineWork { pulled: job_engine::pulled_images(executor, &id).await, ..EngineWork::default() };
    let mut lines = Vec::new();
    if !running.directories.engine.join(NEW_LAYERS_FILE).exists() {
        return (work, lines);
    }

    let output = sidecars.finish_engine(&id).await.unwrap_or_else(|error| error.to_string());
    for line in output.lines() {
        match Report::parse(line) {
            Some(Report::Note(note)) => lines.push(note),
            Some(Report::Layer(layer)) => work.large_layers.push(layer),
            Some(Report::Archived) => work.has_archived_layers = true,
            _ => lines.push(format!("built layers are not kept: {line}")),
        }
    }
    (work, lines)
}
