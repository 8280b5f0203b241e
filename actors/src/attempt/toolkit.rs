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
use domain::{Annotation, AttemptId, Fence, Level, Outcome, limits};
use futures::FutureExt;
use init::wire::{TOOLKIT, TOOLKIT_ADDRESS, TOOLKIT_SOCKET};
use storage::blobs::blocking;
use storage::caches::CacheAccess;
use toolkit::{Access, Job, Limits, Server};

use super::control::{Directories, INSIDE};
use super::{Parts, kept, life};
use crate::contexts;
use crate::runner::work::{Finished, Task};

/// Above the ports that Linux gives to outgoing connections.
const PORT: u16 = 61_087;
const ACCESS: &str = "access.json";

/// Runs an attempt with its services. Ad hoc jobs have none.
pub(super) async fn run(parts: Arc<Parts>, task: Task) -> Finished {
    let (attempt, fence, kill) = (task.attempt, task.fence, task.kill.clone());
    let caches = contexts::cache_access(&parts.replica.state(), attempt.job);
    let mut server = None;
    if let Some(caches) = caches {
        let parts = Arc::clone(&parts);
        match blocking(move || start(&parts, (attempt, fence), caches)).await {
            Ok(started) => server = started,
            // Its container may be running, and may not need them.
            Err(error) if task.adopted => {
                tracing::warn!(%attempt, %error, "cannot restart the cache and artifact services of a job")
            }
            Err(error) => {
                return Finished::bare(
                    Outcome::Lost,
                    format!("cannot start the job's cache and artifact services: {error}"),
                );
            }
        }
    }
    let mut finished = life::run(parts, task).boxed().await;
    if let Some(server) = server
        && let Some(Some(warning)) = kill.run_until_cancelled(server.finish()).await
    {
        tracing::warn!(%attempt, warning, "a job lost a part of its build cache");
        annotate(&mut finished.annotations, warning);
    }
    finished
}

/// Adds a warning if the job's own annotations leave room for it.
fn annotate(all: &mut Vec<Annotation>, message: String) {
    let bytes: usize = all.iter().map(|one| one.message.len() + one.title.len() + one.file.len()).sum();
    if all.len() < limits::MAX_ANNOTATIONS && bytes + message.len() <= limits::MAX_ANNOTATION_BYTES {
        let (title, file) = Default::default();
        all.push(Annotation { level: Level::Warning, message, title, file, line: 0, column: 0, step: 0 });
    }
}

/// None for a container that an earlier release started without the services. Blocking.
fn start(
    parts: &Arc<Parts>,
    (attempt, fence): (AttemptId, Fence),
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
    match kept::read(&directories.toolkit, ACCESS) {
        Err(error) if error.raw_os_error().is_none() => Ok(None),
        read => read,
    }
}

/// None if the attempt has no services.
pub(super) async fn access(directories: Directories) -> io::Result<Option<Access>> {
    blocking(move || stored_access(&directories)).await
}

fn mounted(directories: &Directories) -> PathBuf {
    directories.toolkit.join("mounted")
}

/// The whole directory, because a restarted node makes a new socket.
pub(super) fn mount(directories: &Directories) -> Mount {
    Mount::readable(mounted(directories), format!("{INSIDE}/{TOOLKIT}"))
}
