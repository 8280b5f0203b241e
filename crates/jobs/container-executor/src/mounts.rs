//! The directories of this node that an attempt's containers get.

use std::{fs, io};

use containers::Mount;
use job_context::contexts::environment::WORKSPACE;
use job_protocol::docker_wire::DEFAULT_SOCKET;
use job_protocol::wire::TOOLKIT;
use job_protocol::work_wire::WORK_FOLDER;

use super::machine::ContainerMachine;
use attempt::disk::directories::{
    AttemptDirectory, CONTROL_MOUNT, TEMP_MOUNT, WORKSPACE_MOUNT, WORKSPACE_PARENT_MOUNT,
};
use attempt::inputs::folders::WorkspaceVolume;
use attempt::machine::workspace::Workspace;
use attempt::node::toolkit;

/// Where container steps see the workspace, as on GitHub.
pub(super) const GITHUB_WORKSPACE: &str = "/github/workspace";

/// The home directory that a job's container steps share, as on GitHub.
pub(super) const GITHUB_HOME: &str = job_protocol::work_wire::CONTAINER_HOME;

/// Returns where the job's container has the workspace that `GITHUB_WORKSPACE` names.
pub(super) fn workspace_path(github_folder: Option<&str>) -> String {
    github_folder.map_or(WORKSPACE.to_owned(), |name| format!("{WORK_FOLDER}/{name}/{name}"))
}

/// Returns the mounts that put the workspace at [`workspace_path`].
pub(super) fn workspace(workspace: &Workspace, directories: &AttemptDirectory) -> Vec<Mount> {
    let name = workspace.github_folder.as_deref();
    let own = Mount::writable(directories.workspace.clone(), workspace_path(name));
    let Some(name) = name else { return vec![own] };
    vec![Mount::writable(directories.workspace_parent.clone(), format!("{WORK_FOLDER}/{name}")), own]
}

pub(super) fn temp(machine: &ContainerMachine) -> Mount {
    Mount::writable(machine.directories.temp.clone(), machine.folders.temp_path())
}

/// Returns the mounts of an engine's container through which the node takes back what the job's containers write.
pub(super) fn for_reclaiming(directories: &AttemptDirectory) -> [Mount; 3] {
    [
        Mount::writable(directories.workspace.clone(), workspace_for_reclaiming(directories)),
        Mount::writable(directories.workspace_parent.clone(), WORKSPACE_PARENT_MOUNT),
        Mount::writable(directories.temp.clone(), TEMP_MOUNT),
    ]
}

/// An attempt that release 0.6 has prepared may have an engine of either release, so both use the same path for it.
pub(super) fn workspace_for_reclaiming(directories: &AttemptDirectory) -> &'static str {
    if directories.has_second_paths() { WORKSPACE } else { WORKSPACE_MOUNT }
}

pub(super) fn docker_socket(directories: &AttemptDirectory) -> Mount {
    Mount::writable(directories.docker_socket(), DEFAULT_SOCKET)
}

/// Returns the mount for the socket of the cache and artifact services. It mounts the whole directory, because a
/// restarted node creates a new socket.
pub(super) fn toolkit(directories: &AttemptDirectory) -> Mount {
    Mount::read_only(toolkit::socket_directory(directories), format!("{CONTROL_MOUNT}/{TOOLKIT}"))
}

/// Creates the folder in advance, because the engine would create it owned by root. Blocking.
pub(super) fn create_folder(volume: &WorkspaceVolume, directories: &AttemptDirectory) -> io::Result<()> {
    let mut at = directories.workspace.clone();
    for part in &volume.path {
        at.push(part);
        fs::create_dir_all(&at)?;
        fs::set_permissions(&at, std::os::unix::fs::PermissionsExt::from_mode(0o777))?;
    }
    Ok(())
}

pub(super) fn folder(volume: &WorkspaceVolume, directories: &AttemptDirectory) -> Mount {
    Mount {
        from: directories.workspace.join(&volume.path),
        to: volume.to.clone(),
        read_only: volume.read_only,
    }
}
