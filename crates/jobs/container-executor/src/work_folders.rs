//! Where a job's workspace and temporary folder are: among its container's own files, or mounted from the node
//! (docs/adr/0072).

use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use containers::sidecar::ImageIdentity;
use domain::{DeferredAction, DockerAccess, StepSpec};
use job_protocol::work_wire::{REQUEST_FILE, TEMP, WORK_FOLDER};
use rustix::fs::OFlags;
use safe_fs::{Folder, Location};
use storage::caches::{Paths, Root};
use storage::snapshots::Tree;

use super::{ContainerExecutor, job_image, requests};
use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::{AttemptDirectory, TEMP_MOUNT};
use attempt::inputs::plan;

/// Files in the staging directory, from which a restarted node learns how it has started the container. The second
/// holds the workspace's name.
const GITHUB_TEMP_FILE: &str = "github-temp";
const IN_CONTAINER_FILE: &str = "work-in-container";

pub(super) struct WorkFolders {
    pub(super) workspace: Folder,
    pub(super) temp: Folder,
    workspace_parent: Folder,
    /// The root of the container. Reachable only if the other folders are the container's own.
    pub(super) root: Folder,
    has_github_temp: OnceLock<bool>,
    /// The workspace's name, if the folders are the container's own.
    in_container: OnceLock<String>,
}

impl WorkFolders {
    pub(super) fn new(directories: &AttemptDirectory) -> Self {
        let root = Folder::new("");
        root.set_location(Location::Unreachable);
        Self {
            root,
            workspace: Folder::new(&directories.workspace),
            temp: Folder::new(&directories.temp),
            workspace_parent: Folder::new(&directories.workspace_parent),
            has_github_temp: OnceLock::new(),
            in_container: OnceLock::new(),
        }
    }

    /// A job that has started keeps its path, even if an earlier release has chosen it.
    pub(super) fn choose_temp_path(&self, directories: &AttemptDirectory, wants_githubs: bool) {
        self.has_github_temp.get_or_init(|| {
            directories.staging.join(GITHUB_TEMP_FILE).exists()
                || wants_githubs && !directories.init_has_started()
        });
    }

    pub(super) fn has_github_temp(&self) -> bool {
        self.has_github_temp.get() == Some(&true)
    }

    pub(super) fn temp_path(&self) -> &'static str {
        if self.has_github_temp() { TEMP } else { TEMP_MOUNT }
    }

    pub(super) fn are_in_container(&self) -> bool {
        self.in_container.get().is_some()
    }

    /// Decides where the folders of a new container are, and records that.
    pub(super) fn choose_place(
        &self,
        executor: &ContainerExecutor,
        running: &RunningAttempt,
        image: &ImageIdentity,
    ) -> io::Result<()> {
        let name = running.inputs.workspace.github_folder.as_ref();
        let Some(name) = name.filter(|_| self.has_github_temp()) else { return Ok(()) };
        let AttemptDirectory { staging, control, .. } = &running.directories;
        fs::write(staging.join(GITHUB_TEMP_FILE), "")?;
        if are_shared(running) || !can_create_folders(executor, running, image) {
            return Ok(());
        }
        fs::write(staging.join(IN_CONTAINER_FILE), name)?;
        self.in_container.get_or_init(|| name.clone());
        self.release();
        fs::write(control.join(REQUEST_FILE), "")
    }

    /// Reads what [`Self::choose_place`] has decided before a restart.
    pub(super) fn recall_place(&self, directories: &AttemptDirectory) {
        if let Ok(name) = fs::read_to_string(directories.staging.join(IN_CONTAINER_FILE)) {
            self.in_container.get_or_init(|| name);
            self.release();
        }
    }

    /// Returns the folders whose content belongs to a snapshot.
    pub(super) fn trees(&self) -> [(Tree, Folder); 3] {
        [
            (Tree::Workspace, self.workspace.clone()),
            (Tree::WorkspaceParent, self.workspace_parent.clone()),
            (Tree::Temp, self.temp.clone()),
        ]
    }

    /// Returns the folders that are the container's own, with their paths in it.
    pub(super) fn of_container(&self) -> Vec<(PathBuf, Folder)> {
        let Some(name) = self.in_container.get() else { return Vec::new() };
        let parent = Path::new(WORK_FOLDER).join(name);
        vec![
            (parent.join(name), self.workspace.clone()),
            (parent, self.workspace_parent.clone()),
            (TEMP.into(), self.temp.clone()),
        ]
    }

    /// Returns the workspace's path below the container's root. Empty if it is a mount.
    pub(super) fn workspace_in_container(&self) -> PathBuf {
        self.path_in_container(&self.workspace)
    }

    /// Like [`Self::workspace_in_container`], for any of [`Self::trees`].
    pub(super) fn path_in_container(&self, folder: &Folder) -> PathBuf {
        let (path, _) = self.of_container().into_iter().find(|(_, own)| own == folder).unzip();
        let path = path.unwrap_or_default();
        path.strip_prefix("/").unwrap_or(&path).to_owned()
    }

    /// Returns the folder for a cache's files outside the workspace. None if only the engine can reach them, because it
    /// follows links and knows how the container's users are numbered. Blocking.
    pub(super) fn folder_for_cache(&self, root: Root, home: &str, paths: &Paths) -> Option<Folder> {
        let top = rustix::fs::fstat(self.root.open().ok()?).ok()?;
        let path = Path::new(if root == Root::Home { home.trim_start_matches('/') } else { "" });
        let folder = self.root.below(path);
        let open = folder.open().ok()?;

        // A job can name any home, also one among the kernel's files, which this node could read with its own rights.
        let own = rustix::fs::fstat(&open).ok()?;
        let is_odd_home = root == Root::Home && (own.st_dev != top.st_dev || own.st_ino == top.st_ino);
        if top.st_uid != 0 || is_odd_home {
            return None;
        }

        let is_plain =
            |head: &String| match safe_fs::open_beneath(open.as_fd(), Path::new(head), OFlags::PATH) {
                _ if head.is_empty() => root == Root::Home,
                Ok(_) => true,
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            };
        paths.search_roots(root).iter().all(is_plain).then_some(folder)
    }

    /// Finds the folders below `work` from now on.
    pub(super) fn attach(&self, work: OwnedFd) {
        let work = Arc::new(work);
        for (path, folder) in self.of_container() {
            let relative = path.strip_prefix(WORK_FOLDER).unwrap_or(&path);
            folder.set_location(Location::Beneath(Arc::clone(&work), relative.to_owned()));
        }
    }

    /// Lets go of the container's file system, whose space the kernel cannot free until then.
    pub(super) fn release(&self) {
        let folders = self.of_container().into_iter().map(|(_, folder)| folder);
        let folders = folders.chain(self.root.is_reachable().then(|| self.root.clone()));
        let held = Vec::from_iter(folders.map(|folder| folder.set_location(Location::Unreachable)));
        // Whoever closes an overlay last waits until the whole disk below it is synced.
        if let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| !held.is_empty()) {
            runtime.spawn_blocking(move || drop(held));
        }
    }
}

impl Drop for WorkFolders {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns whether the node's engine must mount the workspace somewhere else too. It cannot safely do that with a
/// container's folder. The builder of a snapshot answers for the whole job, because tools such as pnpm install
/// differently on a mount.
fn are_shared(running: &RunningAttempt) -> bool {
    let inputs = &running.inputs;
    let whole = crate::reuse::whole_job(running);
    let docker = inputs.repo.as_ref().map(|(_, repo)| cluster_state::docker_access(repo, &inputs.event));
    // An action of the workspace is taken to be as in the commit. Only one that the commit lacks is unknown.
    let needs_container = |step: &StepSpec| {
        matches!(step.late.as_deref(), Some(DeferredAction::InWorkspace { digest: None, .. }))
            || requests::is_container_step(&step.action)
    };
    plan::any_step(&whole.as_ref().unwrap_or(&inputs.spec).steps, &needs_container)
        || docker == Some(DockerAccess::Rootful)
        || !inputs.containers.folders.is_empty()
        || !inputs.containers.service_folders().is_empty()
}

/// Returns whether the init can surely create the folders, and the node can write to them.
fn can_create_folders(executor: &ContainerExecutor, running: &RunningAttempt, image: &ImageIdentity) -> bool {
    let extras = &running.inputs.containers.extras;
    let options = &extras.options;
    let may_write = match job_image::job_user(executor, running, image).split(':').next() {
        Some("" | "0" | "root") => options.capabilities.keeps("DAC_OVERRIDE"),
        Some("runner") => image.is_runner,
        _ => false,
    };
    let is_covered = extras
        .mount_points()
        .any(|path| path.starts_with(WORK_FOLDER) || Path::new(WORK_FOLDER).starts_with(path));
    may_write && !is_covered && !options.read_only && rustix::process::geteuid().is_root()
}
