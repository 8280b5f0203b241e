//! The directories of a warm container, and how they become those of an attempt.
//!
//! A container's mounts are fixed when it is created, but a mount follows its source through a rename. So the warm
//! directories take in what the attempt has prepared, and then take its directories' places.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use containers::ContainerSpec;
use job_protocol::permit::Permit;
use job_protocol::wire::ENVIRONMENT_FILE;
use traced::blocking;

use attempt::disk::directories::{AttemptDirectory, PLAN_FILE, RUNTIMES_MOUNT};

const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone)]
pub(super) struct WarmDirectory(AttemptDirectory);

pub(super) fn mount_sources(spec: &mut ContainerSpec) -> impl Iterator<Item = &mut PathBuf> {
    std::iter::once(&mut spec.control_dir).chain(spec.mounts.iter_mut().map(|mount| &mut mount.from))
}

impl WarmDirectory {
    pub(super) fn new_in(parent: &Path) -> Self {
        Self(AttemptDirectory::new(parent.join(format!("{:032x}", rand::random::<u128>()))))
    }

    /// Creates the empty sources of a template's mounts, and returns the template with their paths. Blocking.
    pub(super) fn create(&self, mut spec: ContainerSpec) -> io::Result<ContainerSpec> {
        self.0.prepare(spec.attempt, spec.fence, &[], Permit { until_ms: 0, paused_ms: 0 }, "")?;
        fs::remove_file(self.0.control.join(PLAN_FILE))?;
        for path in mount_sources(&mut spec).filter(|path| path.is_relative()) {
            *path = self.0.root.join(&*path);
            if !path.exists() {
                fs::create_dir_all(path)?;
            }
        }
        // The engine cannot create mount points in a read-only mount.
        for runtime in
            spec.mounts.iter().filter_map(|mount| Path::new(&mount.to).strip_prefix(RUNTIMES_MOUNT).ok())
        {
            fs::create_dir_all(self.0.runtimes.join(runtime))?;
        }
        Ok(spec)
    }

    /// Takes the lock that tells the init that its node is alive. Call before the container starts. Blocking.
    pub(super) fn lock_permit(&self) -> io::Result<fs::File> {
        let permit = fs::File::options().write(true).open(&self.0.permit)?;
        permit.try_lock()?;
        Ok(permit)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.0.is_init_listening()
    }

    pub(super) async fn until_waiting(&self) -> io::Result<()> {
        let waiting = async {
            while !self.is_waiting() {
                tokio::time::sleep(START_POLL_INTERVAL).await;
            }
        };
        Ok(tokio::time::timeout(START_TIMEOUT, waiting).await?)
    }

    /// Puts the container's mounts in the places of the attempt's, which no container has seen. Blocking.
    pub(super) fn move_into(&self, attempt: &AttemptDirectory, mut spec: ContainerSpec) -> io::Result<()> {
        let variables = String::from_iter(spec.env.iter().map(|(name, value)| format!("{name}={value}\0")));
        let mut sources =
            Vec::from_iter(mount_sources(&mut spec).filter_map(|path| path.strip_prefix(&attempt.root).ok()));
        sources.sort();
        sources.dedup();
        for source in sources {
            replace(&attempt.root.join(source), &self.0.root.join(source))?;
        }
        let mut file = fs::File::create_new(attempt.control.join(ENVIRONMENT_FILE))?;
        file.write_all(variables.as_bytes())?;
        file.set_permissions(fs::Permissions::from_mode(0o644))?;
        // The engine looks the sources up again whenever it copies files into the container or out of it.
        safe_fs::remove_tree(&self.0.root)?;
        symlink(&attempt.root, &self.0.root)
    }

    pub(super) async fn remove(self) {
        log_failure(blocking(move || safe_fs::remove_tree(&self.0.root)).await);
    }
}

/// Gives `warm` the content of `own`, and then its place.
fn replace(own: &Path, warm: &Path) -> io::Result<()> {
    let found = fs::metadata(own)?;
    fs::set_permissions(warm, found.permissions())?;
    if found.is_file() {
        fs::write(warm, fs::read(own)?)?;
        return fs::rename(warm, own);
    }
    for entry in fs::read_dir(own)? {
        let entry = entry?;
        // What both have are FIFOs and mount points, which the container holds already.
        match (warm.join(entry.file_name()), entry.file_type()?.is_dir()) {
            (to, _) if to.exists() => {}
            (to, true) => fs::rename(entry.path(), to)?,
            (to, false) => fs::hard_link(entry.path(), to)?,
        }
    }
    safe_fs::remove_tree(own)?;
    fs::rename(warm, own)
}

/// Removes the links to attempts that were cleaned up.
pub(super) async fn remove_stale_links(parent: PathBuf) {
    remove_where(parent, |path| {
        path.is_symlink() && !AttemptDirectory::new(path.to_owned()).control.exists()
    })
    .await;
}

/// Removes the directories of containers that are gone.
pub(super) async fn remove_except(parent: PathBuf, kept: Vec<WarmDirectory>) {
    remove_where(parent, move |path| !path.is_symlink() && kept.iter().all(|kept| kept.0.root != path)).await;
}

async fn remove_where(parent: PathBuf, is_unused: impl Fn(&Path) -> bool + Send + 'static) {
    let remove = move || {
        let paths = fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path());
        paths.filter(|path| is_unused(path)).try_for_each(|path| safe_fs::remove_tree(&path))
    };
    log_failure(blocking(remove).await);
}

fn log_failure(removed: io::Result<()>) {
    if let Err(error) = removed {
        tracing::warn!(%error, "cannot remove the directory of a warm container");
    }
}
