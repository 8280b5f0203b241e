//! Resolves a symbolic link in a workspace, even an absolute one, as the job sees it. Never looks outside of
//! the workspace.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{OFlags, readlinkat};
use rustix::io::Errno;

/// Maximum number of symlinks to follow in one path. The kernel has the same limit.
const MAX_LINKS: usize = 40;

/// Resolves all symlinks in `path` and returns the result relative to `root`. Returns `None` if the path does
/// not exist or leaves the workspace, which the job sees at `path_in_job`.
pub fn resolve(root: BorrowedFd<'_>, path: &Path, path_in_job: &Path) -> Option<PathBuf> {
    let mut remaining = components(path)?;
    let mut at = PathBuf::new();
    let mut links = 0;
    while let Some(part) = remaining.pop_front() {
        if part == ".." {
            if !at.pop() {
                return None;
            }
            continue;
        }
        let Some(target) = read_link(root, &at, &part).ok()? else {
            at.push(part);
            continue;
        };
        links += 1;
        if links > MAX_LINKS {
            return None;
        }
        let target = match target.is_absolute() {
            true => {
                at.clear();
                target.strip_prefix(path_in_job).ok()?.to_owned()
            }
            false => target,
        };
        let mut new = components(&target)?;
        new.append(&mut remaining);
        remaining = new;
    }
    Some(at)
}

/// Splits a relative path into its components, keeping `..`. Returns `None` for an absolute path.
fn components(path: &Path) -> Option<VecDeque<OsString>> {
    let mut parts = VecDeque::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => parts.push_back(name.to_owned()),
            Component::ParentDir => parts.push_back(OsString::from("..")),
            Component::CurDir => {}
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(parts)
}

/// Returns a symlink's target, or `None` if the file is not a symlink.
fn read_link(root: BorrowedFd<'_>, directory: &Path, name: &OsStr) -> io::Result<Option<PathBuf>> {
    let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    let directory = safe_fs::open_beneath(root, directory, OFlags::DIRECTORY | OFlags::PATH)?;
    match readlinkat(directory.as_fd(), name, Vec::new()) {
        Ok(target) => Ok(Some(PathBuf::from(OsString::from_vec(target.into_bytes())))),
        Err(Errno::INVAL) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
