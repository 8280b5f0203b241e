//! The address, token and limits of the services that give a job its caches and artifacts.
//!
//! A job cannot reach its node over the network. The node listens on a Unix socket in a directory that the job
//! can only read, and the init of each container forwards a loopback address to it.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use cluster_state::JobView;
use domain::RunId;
use job_context::contexts::urls;
use job_protocol::wire::TOOLKIT_ADDRESS;
use job_services::{Access, ApiRoute, Limits};
use traced::blocking;

use super::services::NodeServices;
use crate::disk::directories::AttemptDirectory;
use crate::disk::stored;

const ACCESS_FILE: &str = "access.json";

pub fn limits(node: &NodeServices) -> Limits {
    Limits {
        artifact: node.artifact_limits(),
        artifacts_quota: node.artifacts_quota(),
        cache_bytes: node.options.cache.bytes,
        caches_quota: node.caches_quota(),
    }
}

/// Returns the URL of the forge's API, if the services can stand in for it in this run's jobs.
pub(crate) fn forge_api_url(state: &JobView, run: RunId) -> Option<String> {
    let id = state.repo_of(run)?;
    Some(urls::forge_urls(state.repos().get(&id)?).api).filter(|url| !url.is_empty())
}

/// Creates and stores the services' address and token. The files are not synced, because a machine crash also
/// ends the job. Blocking.
pub(crate) fn create_access(
    directories: &AttemptDirectory,
    address: SocketAddr,
    api_route: ApiRoute,
) -> io::Result<Access> {
    let access = Access { api_route, ..Access::new(address) };
    let mounted = socket_directory(directories);
    directories.create_root()?;
    fs::create_dir_all(&mounted)?;
    fs::write(mounted.join(TOOLKIT_ADDRESS), address.to_string())?;
    // The container may run as any user.
    fs::set_permissions(mounted.join(TOOLKIT_ADDRESS), Permissions::from_mode(0o644))?;
    fs::set_permissions(mounted, Permissions::from_mode(0o755))?;
    fs::write(directories.toolkit.join(ACCESS_FILE), serde_json::to_vec(&access)?)?;
    Ok(access)
}

/// Reads the stored address and token. A file left incomplete by a crash counts as missing. Blocking.
pub(crate) fn stored_access(directories: &AttemptDirectory) -> io::Result<Option<Access>> {
    match stored::read(&directories.toolkit, ACCESS_FILE) {
        Err(error) if error.raw_os_error().is_none() => Ok(None),
        read => read,
    }
}

/// Returns the address and token of the cache and artifact services, or `None` if the attempt has none.
pub async fn read_access(directories: AttemptDirectory) -> io::Result<Option<Access>> {
    blocking(move || stored_access(&directories)).await
}

/// Returns the directory with the services' socket, which an executor must let the job reach.
pub fn socket_directory(directories: &AttemptDirectory) -> PathBuf {
    directories.toolkit.join("mounted")
}
