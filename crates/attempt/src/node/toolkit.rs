//! Serves caches and artifacts to the programs of a job for as long as its attempt runs.
//!
//! A job cannot reach its node over the network. The node listens on a Unix socket in a directory that the job
//! can only read, and the init of each container forwards a loopback address to it.

use std::fs::{self, Permissions};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;

use containers::Mount;
use domain::{AttemptId, Fence};
use expansion::traced::blocking;
use init::wire::{TOOLKIT, TOOLKIT_ADDRESS, TOOLKIT_SOCKET};
use job_services::{Access, Job, Limits, Server};
use storage::caches::CacheAccess;

use super::services::Parts;
use crate::disk::directories::{Directories, INSIDE};
use crate::disk::stored;

/// Above the ports that Linux gives to outgoing connections.
const PORT: u16 = 61_087;
const ACCESS: &str = "access.json";

/// None for a container that an earlier release started without the services. Blocking.
pub(crate) fn start(
    parts: &Arc<Parts>,
    attempt: AttemptId,
    fence: Fence,
    caches: CacheAccess,
) -> io::Result<Option<Server>> {
    let directories = Directories::of(parts.directory(attempt));
    let access = match stored_access(&directories)? {
        Some(access) => access,
        None if directories.begun() => return Ok(None),
        None => create_access(&directories, address(parts))?,
    };
    let limits = Limits {
        artifact: parts.artifact_limits(),
        artifacts_quota: parts.artifacts_quota(),
        cache_bytes: parts.options.cache.bytes,
        caches_quota: parts.caches_quota(),
    };
    let (storage, directory) = (parts.storage.clone(), directories.toolkit.clone());
    let job = Job { storage, attempt, fence, caches, access, limits, directory };
    Server::start(job, &mounted(&directories).join(TOOLKIT_SOCKET)).map(Some)
}

/// Jobs that run as plain processes share the machine's loopback network, so each gets an address of its own.
fn address(parts: &Parts) -> SocketAddr {
    let host = match parts.executor.beside() {
        Some(_) => Ipv4Addr::LOCALHOST,
        None => Ipv4Addr::new(127, rand::random_range(1..255), rand::random(), rand::random()),
    };
    (host, PORT).into()
}

/// Needs no sync, because a crash of the machine also ends the job. Blocking.
fn create_access(directories: &Directories, address: SocketAddr) -> io::Result<Access> {
    let (access, mounted) = (Access::new(address), mounted(directories));
    directories.make()?;
    fs::create_dir_all(&mounted)?;
    fs::write(mounted.join(TOOLKIT_ADDRESS), address.to_string())?;
    // The container may run as any user.
    fs::set_permissions(mounted.join(TOOLKIT_ADDRESS), Permissions::from_mode(0o644))?;
    fs::set_permissions(mounted, Permissions::from_mode(0o755))?;
    fs::write(directories.toolkit.join(ACCESS), serde_json::to_vec(&access)?)?;
    Ok(access)
}

/// A file that a crash left incomplete counts as missing. Blocking.
fn stored_access(directories: &Directories) -> io::Result<Option<Access>> {
    match stored::read(&directories.toolkit, ACCESS) {
        Err(error) if error.raw_os_error().is_none() => Ok(None),
        read => read,
    }
}

/// None if the attempt has no services.
pub(crate) async fn access(directories: Directories) -> io::Result<Option<Access>> {
    blocking(move || stored_access(&directories)).await
}

fn mounted(directories: &Directories) -> PathBuf {
    directories.toolkit.join("mounted")
}

/// The whole directory, because a restarted node makes a new socket.
pub(crate) fn mount(directories: &Directories) -> Mount {
    Mount::readable(mounted(directories), format!("{INSIDE}/{TOOLKIT}"))
}
