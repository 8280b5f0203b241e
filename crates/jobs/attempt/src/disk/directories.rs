//! An attempt's directory on disk, and the FIFOs between the node and the init.
//!
//! The job can write anything into `control/`, `temp/` and `workspace/`. So the node follows no symlink below
//! them. It also uses nothing below them as a mount source, because the engine follows symlinks. Files that
//! the node provides in the container's control directory are stored elsewhere
//! ([`AttemptDirectory::event_mount`]) and mounted over placeholders.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::error::with_context;
use containers::Mount;
use domain::{AttemptId, Fence};
use job_protocol::permit::{self, Permit};
use job_protocol::wire::{Order, TOOLKIT};
use job_protocol::{docker_wire, trace};
use rustix::fs::{FileType, Mode, OFlags};
use storage::artifacts::UPLOAD_RECORD_FILE;
use storage::logs::LogStore;
use storage::materials::MaterialLog;
use tokio::net::unix::pipe;

use super::stored::{NETWORK_PROGRESS, NETWORK_RULES, RENEWED_TOKENS, TOKEN, VARIABLES};
use storage::trash::Trash;

/// The control directory's path in the container.
pub const CONTROL_MOUNT: &str = "/troupe";
/// The temporary folder of a job without GitHub's paths, such as an ad hoc job, and in the container of an engine.
pub const TEMP_MOUNT: &str = "/troupe/temp";

/// The workspace and its parent in the container of an engine, at paths that do not depend on the repository.
pub const WORKSPACE_MOUNT: &str = "/troupe/workspace";
pub const WORKSPACE_PARENT_MOUNT: &str = "/troupe/around";

/// The container directory that holds the job's published actions.
pub const ACTIONS_MOUNT: &str = "/troupe/actions";

/// The container directory that holds Node.js, with one `nodeVERSION` subdirectory per version.
pub const RUNTIMES_MOUNT: &str = "/troupe/runtimes";

/// Marks in [`AttemptDirectory::engine`] that the node has begun to start a rootless engine.
const ROOTLESS_ENGINE_FILE: &str = "rootless";
/// The file from which steps read the event's payload.
const EVENT_FILE: &str = "event.json";
pub const PLAN_FILE: &str = "plan";
pub const MACHINE_FILE: &str = "machine";
const WAKEUP_FIFO: &str = "bell";
const FENCE_FILE: &str = "fence";
const PAUSE_FILE: &str = "paused";
/// A file in the staging directory, which release 0.6 did not write. See [`AttemptDirectory::has_second_paths`].
const SINGLE_PATHS_FILE: &str = "single-paths";

/// An attempt's pause times. Stored where the job cannot write, so that a restarted node can recover them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PauseRecord {
    /// When the container was paused, in time since boot. Zero while it runs.
    pub since: Duration,
    /// Total time of earlier pauses.
    pub total: Duration,
}

/// The paths of an attempt's files on the node.
#[derive(Debug, Clone)]
pub struct AttemptDirectory {
    pub root: PathBuf,
    pub control: PathBuf,
    /// Kept outside of the control directory, but mounted into it for the init.
    pub permit: PathBuf,
    pub(crate) event: PathBuf,
    pub temp: PathBuf,
    pub workspace: PathBuf,
    /// The job sees this directory as its workspace's parent. The node never reads its contents.
    pub workspace_parent: PathBuf,
    pub staging: PathBuf,
    /// The files of actions from other repositories.
    pub actions: PathBuf,
    /// The Node.js runtimes that the actions need, or links to them.
    pub runtimes: PathBuf,
    /// What the node shares with the container of the job's Docker engine, such as its socket.
    pub engine: PathBuf,
    /// Files of the job's cache and artifact services, which start before the other directories are prepared.
    pub(crate) toolkit: PathBuf,
    pub spool: PathBuf,
}

impl AttemptDirectory {
    pub fn new(root: PathBuf) -> Self {
        let control = root.join("control");
        Self {
            workspace: root.join("workspace"),
            workspace_parent: root.join("around"),
            staging: root.join("staging"),
            actions: root.join("actions"),
            runtimes: root.join("runtimes"),
            engine: root.join("engine"),
            toolkit: root.join(TOOLKIT),
            spool: control.join("spool"),
            permit: root.join(permit::FILE),
            event: root.join(EVENT_FILE),
            temp: root.join("temp"),
            control,
            root,
        }
    }

    /// Returns the directories that must be empty when a new container starts.
    fn job_directories(&self) -> [&PathBuf; 8] {
        let Self { control, workspace, workspace_parent, staging, temp, actions, runtimes, engine, .. } =
            self;
        [control, workspace, workspace_parent, staging, temp, actions, runtimes, engine]
    }

    pub fn event_mount(&self) -> Mount {
        Mount::writable(self.event.clone(), format!("{CONTROL_MOUNT}/{EVENT_FILE}"))
    }

    /// Returns the home directory that container steps share. The job's own container cannot replace it with
    /// a symlink.
    pub fn step_home(&self) -> PathBuf {
        self.staging.join("home")
    }

    /// Returns whether release 0.6 has prepared the attempt. Its containers then also have the workspace at `/workspace`.
    pub fn has_second_paths(&self) -> bool {
        !self.staging.join(SINGLE_PATHS_FILE).exists()
    }

    /// Returns the read-only mount through which the init reads the permit.
    pub fn permit_mount(&self) -> Mount {
        Mount::read_only(self.permit.clone(), format!("{CONTROL_MOUNT}/{}", permit::FILE))
    }

    /// Creates the attempt's directory, which no other user of this machine may enter. Blocking.
    pub fn create_root(&self) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.root)?;
        fs::set_permissions(&self.root, Permissions::from_mode(0o700))
    }

    /// Marks the directory as this attempt's, so that a restarted node cleans it up. Blocking.
    pub fn write_fence(&self, attempt: AttemptId, fence: Fence) -> io::Result<()> {
        fs::write(self.root.join(FENCE_FILE), format!("{attempt} {fence}"))
    }

    /// Creates everything that a new container needs. Removes what an earlier try left. Blocking.
    pub fn prepare(
        &self,
        attempt: AttemptId,
        fence: Fence,
        plan: &[u8],
        permit: Permit,
        payload: &str,
    ) -> io::Result<()> {
        for directory in self.job_directories() {
            safe_fs::remove_tree(directory)?;
        }
        for file in [UPLOAD_RECORD_FILE, PAUSE_FILE, permit::FILE, EVENT_FILE] {
            remove_file(&self.root.join(file))?;
        }
        // The container may run as any user, so these directories are world-writable. Other users of this
        // machine cannot reach them: see `create_root`.
        self.create_root()?;
        self.write_fence(attempt, fence)?;
        for directory in [&self.control, &self.workspace, &self.workspace_parent, &self.temp] {
            fs::create_dir(directory)?;
            fs::set_permissions(directory, Permissions::from_mode(0o777))?;
        }
        fs::create_dir(&self.engine)?;
        fs::write(self.control.join(PLAN_FILE), plan)?;
        fs::write(&self.permit, permit.encode())?;
        fs::write(&self.event, payload)?;
        fs::create_dir(&self.staging)?;
        File::create(self.staging.join(SINGLE_PATHS_FILE))?;
        // Placeholders for the mounts.
        for name in [permit::FILE, EVENT_FILE] {
            File::create(self.control.join(name))?;
        }
        for name in [TOOLKIT, "actions", "runtimes"] {
            fs::create_dir(self.control.join(name))?;
        }
        for name in ["control", WAKEUP_FIFO] {
            let fifo = self.control.join(name);
            rustix::fs::mknodat(rustix::fs::CWD, &fifo, FileType::Fifo, Mode::from(0o666), 0)?;
            fs::set_permissions(&fifo, Permissions::from_mode(0o666))?;
        }
        Ok(())
    }

    /// Creates the directories for copies of the files on a driver's machine. Removes what an earlier try left. Blocking.
    pub fn create_copies(&self) -> io::Result<()> {
        remove_file(&self.root.join(MACHINE_FILE))?;
        self.job_directories().into_iter().try_for_each(|directory| {
            safe_fs::remove_tree(directory)?;
            fs::create_dir(directory)
        })
    }

    /// Empties the directories that the job can write to, except for the spool. Call after its containers are gone.
    /// Blocking.
    pub(crate) fn delete_job_files(&self) -> io::Result<()> {
        let mut result = Ok(());
        for directory in self.job_directories() {
            let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
            for path in paths.filter(|path| *path != self.spool) {
                result = result.and(safe_fs::remove_tree(&path));
            }
        }
        result
    }

    /// The file itself stays, because it tells a restarted node that the steps have begun. Blocking.
    pub(crate) fn empty_spool(&self) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::TRUNC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        match rustix::fs::open(&self.spool, flags, Mode::empty()) {
            Ok(_) | Err(rustix::io::Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes an order for the init. One that is just starting looks for the first order itself, so the file must appear
    /// whole. Blocking.
    pub fn write_order(&self, number: u32, order: &Order) -> io::Result<()> {
        let path = self.control.join(Order::file_name(number));
        let partial = path.with_extension("part");
        remove_file(&partial)?;

        // Use `create_new`, so that the write cannot go through a link that the job has put there.
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o644).open(&partial)?;
        file.write_all(&order.encode())?;
        fs::rename(partial, path)
    }

    /// Opens the FIFO through which the init wakes the node for events other than output. Needs a Tokio
    /// runtime.
    pub fn open_wakeup_fifo(&self) -> io::Result<pipe::Receiver> {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let fifo = File::from(rustix::fs::open(self.control.join(WAKEUP_FIFO), flags, Mode::empty())?);
        pipe::Receiver::from_file(fifo)
    }

    /// Creates a FIFO in the control directory of a running job, and opens both of its ends without blocking.
    pub fn create_fifo(&self, name: &str) -> io::Result<File> {
        let path = self.control.join(name);
        rustix::fs::mknodat(rustix::fs::CWD, &path, FileType::Fifo, Mode::from(0o600), 0)?;
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let fifo = File::from(rustix::fs::open(&path, flags, Mode::empty())?);
        if !fifo.metadata()?.file_type().is_fifo() {
            return Err(io::Error::other("the job has replaced a FIFO"));
        }
        // The container may run as any user.
        fifo.set_permissions(Permissions::from_mode(0o666))?;
        Ok(fifo)
    }

    /// Returns the job's user and group ids on this machine, or `None` if the job runs as this process's user. Fails
    /// until the init has started.
    pub async fn owner(&self) -> io::Result<Option<(u32, u32)>> {
        // The init created the spool as the job's user.
        let spool = tokio::fs::symlink_metadata(&self.spool).await.map_err(|error| {
            let context = format!("cannot find the job's user from {}", self.spool.display());
            io::Error::new(error.kind(), with_context(context, error))
        })?;
        Ok((spool.uid() != rustix::process::geteuid().as_raw()).then(|| (spool.uid(), spool.gid())))
    }

    /// Returns whether the attempt may have a container with a rootless engine.
    pub fn has_rootless_engine(&self) -> bool {
        self.engine.join(ROOTLESS_ENGINE_FILE).exists()
    }

    pub fn mark_rootless_engine(&self) -> io::Result<()> {
        File::create(self.engine.join(ROOTLESS_ENGINE_FILE)).map(drop)
    }

    pub fn docker_socket(&self) -> PathBuf {
        self.engine.join(docker_wire::SOCKET)
    }

    /// Links the socket at which the init listens for Docker's clients to [`Self::docker_socket`], where the job
    /// cannot replace it before it is mounted.
    pub fn link_docker_socket(&self) -> io::Result<()> {
        let link = self.docker_socket();
        remove_file(&link)?;
        fs::hard_link(self.control.join(docker_wire::SOCKET), &link)?;
        if fs::symlink_metadata(&link)?.file_type().is_socket() {
            return Ok(());
        }
        remove_file(&link)?;
        Err(io::Error::other("the job has replaced its Docker socket"))
    }

    /// Returns whether the init has started, judging by whether its spool exists.
    pub fn init_has_started(&self) -> bool {
        fs::symlink_metadata(&self.spool).is_ok()
    }

    /// Returns whether a process has the control FIFO open for reading, as the init does until it exits.
    pub fn is_init_listening(&self) -> bool {
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        rustix::fs::open(self.control.join("control"), flags, Mode::empty()).err()
            != Some(rustix::io::Errno::NXIO)
    }

    /// Makes the init trace the steps. Call before the container starts. Blocking.
    pub fn create_trace(&self) -> io::Result<()> {
        File::create(self.control.join(trace::FILE))?.set_permissions(Permissions::from_mode(0o666))
    }

    /// Opens a file that the init has written, and that the job may have replaced.
    pub fn open_control_file(&self, name: &str) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(File::from(rustix::fs::open(self.control.join(name), flags, Mode::empty())?))
    }

    /// Returns the root directory of a rootless engine to which the node lends layers. Other engines have a volume.
    pub fn engine_root(&self) -> PathBuf {
        self.staging.join("engine-root")
    }

    /// Returns where a snapshot's trees are, unpacked, until they are moved into the job's directories.
    pub fn snapshot_trees(&self) -> PathBuf {
        self.staging.join("snapshot")
    }

    /// Overwrites the permit. Blocking.
    pub fn write_permit(&self, permit: Permit) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(&self.permit, flags, Mode::empty())?);
        file.write_all_at(&permit.encode(), 0)
    }

    /// Stores the pause times, so that they survive a node restart. Blocking.
    pub fn write_pause_record(&self, record: PauseRecord) -> io::Result<()> {
        let PauseRecord { since, total } = record;
        fs::write(self.root.join(PAUSE_FILE), format!("{} {}", since.as_millis(), total.as_millis()))
    }

    /// Reads the stored pause times. Returns the default if the file is missing or invalid. Blocking.
    pub fn read_pause_record(&self) -> PauseRecord {
        let text = fs::read_to_string(self.root.join(PAUSE_FILE)).unwrap_or_default();
        let mut millis = text.split(' ').map(|word| word.parse().map(Duration::from_millis));
        match (millis.next(), millis.next()) {
            (Some(Ok(since)), Some(Ok(total))) => PauseRecord { since, total },
            _ => PauseRecord::default(),
        }
    }

    /// Sends a line to the init. Blocks only while the FIFO is opened.
    pub fn send_to_init(&self, line: &str) -> io::Result<()> {
        // Open for reading too, so that this succeeds before the init has opened the FIFO.
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut fifo = File::from(rustix::fs::open(self.control.join("control"), flags, Mode::empty())?);
        if !fifo.metadata()?.file_type().is_fifo() {
            return Err(io::Error::other("the job has replaced its control FIFO"));
        }
        fifo.write_all(format!("{line}\n").as_bytes())
    }
}

/// Lists the attempts that were prepared on this node, from their directories. Blocking.
pub fn list_prepared(root: &Path) -> io::Result<Vec<(AttemptId, Fence)>> {
    let entries = match fs::read_dir(root) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        if let Ok(text) = fs::read_to_string(entry?.path().join(FENCE_FILE)) {
            found.extend(parse_fence_file(&text));
        }
    }
    Ok(found)
}

fn parse_fence_file(text: &str) -> Option<(AttemptId, Fence)> {
    let (attempt, fence) = text.split_once(' ')?;
    Some((attempt.parse().ok()?, Fence(fence.parse().ok()?)))
}

/// Moves an attempt's directories to the trash. Returns false if they belong to another attempt. Blocking.
pub fn discard(root: &Path, fence: Fence, trash: &Trash) -> io::Result<bool> {
    let stored = match fs::read_to_string(root.join(FENCE_FILE)) {
        Ok(text) => parse_fence_file(&text),
        Err(e) if e.kind() == io::ErrorKind::NotFound => None,
        Err(e) => return Err(e),
    };
    // The directory now belongs to a later attempt with the same number.
    if stored.is_some_and(|(_, present)| present != fence) {
        return Ok(false);
    }
    let all = AttemptDirectory::new(root.to_owned());
    trash.discard(all.job_directories().into_iter().chain([&all.toolkit])).map(|()| true)
}

/// Removes an attempt's files, except its log and any unreported result. Blocking.
pub fn clear(root: &Path, fence: Fence, trash: &Trash) -> io::Result<()> {
    if !discard(root, fence, trash)? {
        return Ok(());
    }
    // Remove the fence file last: as long as it exists, the cleanup is retried.
    for file in [
        UPLOAD_RECORD_FILE,
        PAUSE_FILE,
        permit::FILE,
        EVENT_FILE,
        VARIABLES,
        TOKEN,
        RENEWED_TOKENS,
        NETWORK_RULES,
        NETWORK_PROGRESS,
        MACHINE_FILE,
        LogStore::REPLAY_LOG_FILE,
        MaterialLog::FILE,
    ] {
        remove_file(&root.join(file))?;
    }
    remove_file(&root.join(FENCE_FILE))
}

/// Removes a file. A missing file is not an error.
fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
