//! Finds the folders of a job that its engine gets, for `docker run --volume`.
//!
//! The job controls what is in them. So nothing in them is read or run here, and no link is followed.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use init_system::sys::namespaces::{self, DIRECTORIES, MOUNT, Tree};

use super::Context;

/// The folders at the root that the engine needs its own version of.
const SYSTEM: [&str; 13] =
    ["bin", "boot", "dev", "etc", "lib", "lib32", "lib64", "libx32", "proc", "run", "sbin", "sys", "usr"];
/// Only this part of `/var` is shared, because the engine keeps its data there.
const VAR_TMP: &str = "/var/tmp";
const MAX_FOLDERS: usize = 256;

/// The mount namespace of a job.
pub struct JobMounts(OwnedFd);

impl AsFd for JobMounts {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl JobMounts {
    /// Refuses a namespace that the job has made itself, because it could have mounted anything there.
    pub fn new(namespace: OwnedFd) -> io::Result<Self> {
        let owner = namespaces::owner(&namespace).context("inspect the job's mount namespace")?;
        if owner.metadata()?.ino() != fs::metadata("/proc/self/ns/user")?.ino() {
            return Err(io::Error::other("the mount namespace is not that of the job's container"));
        }
        Ok(Self(namespace))
    }

    /// Runs `work` in the job's namespace, and returns to the thread's own.
    pub fn visit<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let own = File::open("/proc/thread-self/ns/mnt")?;
        namespaces::unshare(DIRECTORIES)?;
        namespaces::enter(&self.0, MOUNT).context("enter the job's mount namespace")?;
        let result = work();
        namespaces::enter(&own, MOUNT).context("leave the job's mount namespace")?;
        result
    }

    /// Copies the mounts of all folders at the job's root but those of the system, and of `more`.
    pub fn folders(
        &self,
        more: &[&str],
        is_wanted: impl Fn(&Path) -> bool,
    ) -> io::Result<Vec<(PathBuf, Tree)>> {
        self.visit(|| {
            let names = fs::read_dir("/")?.flatten().map(|entry| entry.file_name());
            let names = names.filter(|name| name != "var" && !SYSTEM.iter().any(|system| name == system));
            let paths = names.map(|name| Path::new("/").join(name)).take(MAX_FOLDERS);
            let paths = paths.chain(more.iter().chain([&VAR_TMP]).map(PathBuf::from));
            let mut folders = Vec::new();
            for path in paths.filter(|path| is_wanted(path) && !path.is_symlink() && path.is_dir()) {
                match Tree::copy(&path) {
                    Ok(tree) if tree.is_directory() => folders.push((path, tree)),
                    Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(error),
                    // The job has replaced the folder meanwhile.
                    _ => {}
                }
            }
            Ok(folders)
        })
    }
}
