//! The containers of one attempt, as its machine.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use containers::{ContainerId, Error, Exit, FirstProcess};
use domain::{AttemptId, Fence};
use job_protocol::permit::Permit;
use parking_lot::Mutex;
use safe_fs::Passage;
use tokio::sync::OnceCell;
use tokio::time::Instant;
use traced::spawn_blocking;

use super::ContainerExecutor;
use super::memory::MemoryGuard;
use super::prepared::template::Template;
use super::work_folders::WorkFolders;
use attempt::disk::directories::AttemptDirectory;
use attempt::error::EXECUTOR_RETRY_DELAY;
use attempt::machine::RunPermit;
use spares::Recipe;

pub struct ContainerMachine {
    pub(super) executor: Arc<ContainerExecutor>,
    pub(super) attempt: AttemptId,
    pub(super) fence: Fence,
    pub(super) directories: AttemptDirectory,
    pub(super) folders: WorkFolders,
    /// The job's own container, once it was started or adopted.
    pub(super) container: OnceLock<ContainerId>,
    /// Unknown for an adopted container, and if the node cannot see the engine's processes.
    pub(super) first_process: OnceLock<FirstProcess>,
    /// The ids of the job's user, for files that the node writes before the init has started. Known once the image is.
    pub(super) expected_owner: OnceLock<(u32, u32)>,
    /// The kind of warm container to ask for once the attempt has ended.
    pub(super) template: OnceLock<Template>,
    pub(super) memory_guard: MemoryGuard,
    /// The snapshot whose trees are waiting, whole, to be moved into the container.
    pub(super) snapshot: Mutex<Option<Recipe>>,
    /// The top layer of a builder's container, if the node has seen its mount.
    pub(super) upper_layer: OnceLock<PathBuf>,
    passage: OnceCell<Option<Arc<Passage>>>,
}

impl ContainerMachine {
    pub fn new(executor: Arc<ContainerExecutor>, attempt: AttemptId, fence: Fence) -> Self {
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
            snapshot: Mutex::default(),
            upper_layer: OnceLock::new(),
            passage: OnceCell::new(),
        }
    }

    pub(super) fn container(&self) -> Result<&ContainerId, Error> {
        self.container.get().ok_or_else(|| Error::Gone(self.attempt.to_string()))
    }

    /// Returns None if the workspace is a mount, or if files must be copied into the container.
    pub(super) async fn passage(&self) -> Option<Arc<Passage>> {
        let root = Some(self.folders.root.clone()).filter(|root| root.is_reachable())?;
        let porch = self.directories.staging.clone();
        let open = async || {
            let opened = spawn_blocking(move || Passage::open(root, &porch)).await.ok()?;
            let log =
                |why: &_| tracing::debug!(attempt = %self.attempt, %why, "copying files into a container");
            opened.inspect_err(log).ok().map(Arc::new)
        };
        self.passage.get_or_init(open).await.clone()
    }

    pub(super) fn is_isolated(&self) -> bool {
        self.executor.engine.sidecars().is_some()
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
}

/// Converts a permit to time since boot, which the init in a container reads from the same clock.
pub(super) fn permit_since_boot(RunPermit { until, paused }: RunPermit) -> Permit {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let until = until
        .map(|until| clock::since_boot().saturating_add(until.saturating_duration_since(Instant::now())));
    Permit { until_ms: until.map_or(0, millis), paused_ms: millis(paused) }
}
