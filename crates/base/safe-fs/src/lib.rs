//! Opens, walks and removes directory trees written by others (a job, a repository). Never follows symbolic
//! links, and uses a bounded amount of stack, file descriptors and memory at any depth.
//!
//! std's `remove_dir_all`, and crates like it, need a stack frame and a descriptor per level: a job that
//! nests some thousand directories would abort the process.

mod attributes;
mod copy;
mod folder;
mod inventory;
mod merge;
mod overlays;
mod parallel;
mod passage;
mod remove;
pub mod space;
mod usage;

use std::ffi::{CStr, OsStr};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

pub use common::path::normalized;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, ResolveFlags, openat, openat2, statat};
use rustix::io::Errno;

pub use attributes::Attributes;
pub use copy::copy_tree;
pub use folder::{Folder, Location};
pub use inventory::{Changes, Inventory};
pub use merge::{Merged, merge_tree};
pub use overlays::whole_upper_layer;
pub use passage::{NoPassage, Passage, open_on_one_mount};
pub use remove::{remove_at, remove_tree, remove_tree_until};
pub use usage::{Usage, measure_tree};

/// Maximum number of directories that one walk or removal keeps open.
const MAX_OPEN_DIRECTORIES: usize = 32;
/// Maximum length of a path relative to a walk's root, in bytes. Linux accepts no longer paths.
pub const MAX_PATH_BYTES: usize = 4095;
/// Maximum total size of the paths of directories that a walk has found but not yet entered, in bytes.
const MAX_WAITING_BYTES: usize = 16 * 1024 * 1024;

const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}: {source}", path.display())]
    Io {
        /// Relative to the root.
        path: PathBuf,
        source: io::Error,
    },
    #[error("{what} is over the limit of {limit}")]
    LimitExceeded { what: &'static str, limit: usize },
}

/// A file or directory in a tree.
pub struct Entry<'a> {
    /// The parent directory.
    pub directory: BorrowedFd<'a>,
    pub name: &'a CStr,
    /// Relative to the root.
    pub path: &'a Path,
    /// The type of the entry itself; links are not followed.
    pub kind: FileType,
}

/// Opens a trusted directory.
pub fn open_root(path: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::open(path, DIRECTORY, Mode::empty())?)
}

/// Opens a relative path below `root`. Fails if any part of the path is a symbolic link. Creates no
/// file, and opens no device: a job's image can bring one that stands for a disk of this machine.
pub fn open_beneath(root: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    if flags.intersects(OFlags::PATH | OFlags::DIRECTORY) {
        return open_without_links(root, path, flags);
    }
    // Even opening a device can have an effect, so the file is pinned and inspected first.
    let pinned = open_without_links(root, path, OFlags::PATH)?;
    match FileType::from_raw_mode(rustix::fs::fstat(&pinned)?.st_mode) {
        FileType::BlockDevice | FileType::CharacterDevice => Err(io::Error::other("it is a device")),
        FileType::Symlink => Err(Errno::LOOP.into()),
        _ => {
            let flags = flags.difference(OFlags::NOFOLLOW) | OFlags::CLOEXEC;
            Ok(rustix::fs::open(format!("/proc/self/fd/{}", pinned.as_raw_fd()), flags, Mode::empty())?)
        }
    }
}

/// Returns whether a directory could not be opened because a link or file is in its place, or in that of a parent.
/// The kernel reports a link with either error, depending on the call.
#[must_use]
pub fn is_link_or_file(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::LOOP | Errno::NOTDIR))
}

fn open_without_links(root: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let flags = flags | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
    match openat2(root, path, flags, Mode::empty(), resolve) {
        // Not supported by kernels before 5.6, and denied by seccomp filters that do not know the call.
        Err(Errno::NOSYS | Errno::PERM) => open_stepwise(root, path, flags),
        opened => Ok(opened?),
    }
}

/// Fallback for `open_beneath` that opens one path component at a time.
fn open_stepwise(root: BorrowedFd<'_>, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => parts.push(name),
            Component::CurDir => {}
            _ => return Err(Errno::XDEV.into()),
        }
    }
    let last = parts.pop().unwrap_or(OsStr::new("."));
    let mut at: Option<OwnedFd> = None;
    for name in parts {
        let next =
            openat(at.as_ref().map_or(root, AsFd::as_fd), name, DIRECTORY | OFlags::PATH, Mode::empty())?;
        at = Some(next);
    }
    Ok(openat(at.as_ref().map_or(root, AsFd::as_fd), last, flags | OFlags::NOFOLLOW, Mode::empty())?)
}

/// Calls `visit` for every entry below `root`, visiting a directory before its content. Enters a directory
/// only if `visit` returns true. Directories must not be moved during the walk.
pub fn walk<E: From<Error>>(
    root: BorrowedFd<'_>,
    mut visit: impl FnMut(&Entry<'_>) -> Result<bool, E>,
) -> Result<(), E> {
    let mut waiting = vec![PathBuf::new()];
    let mut waiting_bytes = 0;
    while let Some(mut path) = waiting.pop() {
        waiting_bytes -= path.as_os_str().len();
        let first = match path.as_os_str().is_empty() {
            true => openat(root, ".", DIRECTORY, Mode::empty()).map_err(io::Error::from),
            false => open_beneath(root, &path, DIRECTORY),
        };
        let mut open = vec![with_path(&path, first.and_then(|fd| Ok(Dir::new(fd)?)))?];
        while let (can_descend, Some(directory)) = (open.len() < MAX_OPEN_DIRECTORIES, open.last_mut()) {
            let Some(entry) = directory.read() else {
                open.pop();
                path.pop();
                continue;
            };
            let entry = with_path(&path, entry.map_err(io::Error::from))?;
            let name = entry.file_name();
            if is_dot_entry(name) {
                continue;
            }
            path.push(OsStr::from_bytes(name.to_bytes()));
            let fd = with_path(&path, directory.fd().map_err(io::Error::from))?;
            let kind = with_path(&path, entry_type(fd, name, entry.file_type()))?;
            let enter = visit(&Entry { directory: fd, name, path: &path, kind })?;
            if kind != FileType::Directory || !enter {
                path.pop();
                continue;
            }
            let length = path.as_os_str().len();
            if length > MAX_PATH_BYTES {
                return Err(Error::LimitExceeded {
                    what: "the length of a path in bytes",
                    limit: MAX_PATH_BYTES,
                }
                .into());
            }
            if can_descend {
                let next = openat(fd, name, DIRECTORY, Mode::empty()).and_then(Dir::new);
                open.push(with_path(&path, next.map_err(io::Error::from))?);
                continue;
            }
            waiting_bytes += length;
            if waiting_bytes > MAX_WAITING_BYTES {
                let what = "the total size of the paths of deep directories in bytes";
                return Err(Error::LimitExceeded { what, limit: MAX_WAITING_BYTES }.into());
            }
            waiting.push(path.clone());
            path.pop();
        }
    }
    Ok(())
}

fn with_path<T>(path: &Path, result: io::Result<T>) -> Result<T, Error> {
    result.map_err(|source| Error::Io { path: path.to_owned(), source })
}

fn join(directory: &Path, name: &CStr) -> PathBuf {
    directory.join(OsStr::from_bytes(name.to_bytes()))
}

fn is_dot_entry(name: &CStr) -> bool {
    matches!(name.to_bytes(), b"." | b"..")
}

/// Returns an entry's type. Falls back to `stat`, because some file systems omit the type from directory
/// listings.
fn entry_type(directory: BorrowedFd<'_>, name: &CStr, listed: FileType) -> io::Result<FileType> {
    if listed != FileType::Unknown {
        return Ok(listed);
    }
    Ok(FileType::from_raw_mode(statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    /// Creates nested directories named `d`. The innermost has a file `f`.
    pub fn nest(root: &Path, levels: usize) -> io::Result<()> {
        let mut at = open_root(root)?;
        for _ in 0..levels {
            rustix::fs::mkdirat(&at, "d", Mode::from(0o700))?;
            at = openat(&at, "d", DIRECTORY, Mode::empty())?;
        }
        openat(&at, "f", OFlags::CREATE | OFlags::WRONLY, Mode::from(0o600))?;
        Ok(())
    }

    /// Runs work in a thread with a small stack, while the process may open only a few more files.
    pub fn starved<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let before = getrlimit(Resource::Nofile);
        let open = fs::read_dir("/proc/self/fd")?.count() as u64;
        setrlimit(Resource::Nofile, Rlimit { current: Some(open + 48), maximum: before.maximum })?;
        let done = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(128 * 1024).spawn_scoped(scope, work)?;
            thread.join().map_err(|_| io::Error::other("it panicked"))
        });
        setrlimit(Resource::Nofile, before)?;
        done
    }

    #[test]
    fn a_walk_sees_everything_once_whatever_the_depth() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        nest(dir.path(), 1000)?;
        fs::create_dir(dir.path().join("e"))?;
        fs::write(dir.path().join("e/g"), "")?;
        symlink("/", dir.path().join("link"))?;
        let root = open_root(dir.path())?;
        let mut seen = Vec::new();
        starved(|| {
            walk(root.as_fd(), |entry| {
                seen.push((entry.path.to_owned(), entry.kind));
                Ok::<_, Error>(entry.path != Path::new("e"))
            })
        })?
        .map_err(io::Error::other)?;
        let directories = seen.iter().filter(|(_, kind)| *kind == FileType::Directory).count();
        let files: Vec<_> = seen.iter().filter(|(_, kind)| *kind == FileType::RegularFile).collect();
        assert_eq!((directories, seen.len()), (1001, 1003));
        assert_eq!(files.len(), 1, "what is not to be entered is not");
        assert_eq!(files[0].0, ["d"; 1000].iter().collect::<PathBuf>().join("f"));
        Ok(())
    }

    #[test]
    fn a_tree_too_deep_to_name_is_refused_by_a_limit() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        nest(dir.path(), 3000)?;
        let root = open_root(dir.path())?;
        let refused = starved(|| walk(root.as_fd(), |_| Ok::<_, Error>(true)))?.unwrap_err();
        assert!(matches!(refused, Error::LimitExceeded { limit: MAX_PATH_BYTES, .. }), "{refused}");
        remove_tree(dir.path())
    }

    #[test]
    fn device_is_not_opened() -> io::Result<()> {
        let devices = open_root(Path::new("/dev"))?;
        for flags in [OFlags::RDONLY, OFlags::WRONLY | OFlags::APPEND] {
            let refused = open_beneath(devices.as_fd(), Path::new("null"), flags).unwrap_err();
            assert_eq!(refused.to_string(), "it is a device");
        }
        Ok(())
    }

    #[test]
    fn no_link_on_the_way_is_followed() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        fs::create_dir_all(dir.path().join("root/a/b"))?;
        fs::create_dir(dir.path().join("outside"))?;
        fs::write(dir.path().join("outside/secret"), "s")?;
        fs::write(dir.path().join("root/a/b/file"), "f")?;
        symlink("../outside", dir.path().join("root/way"))?;
        symlink("file", dir.path().join("root/a/b/end"))?;
        let root = open_root(&dir.path().join("root"))?;
        for open in [open_beneath, open_stepwise] {
            assert!(open(root.as_fd(), Path::new("a/b/file"), OFlags::RDONLY).is_ok());
            for bad in ["way/secret", "a/b/end", "../outside/secret", "/etc/passwd"] {
                assert!(open(root.as_fd(), Path::new(bad), OFlags::RDONLY).is_err(), "{bad}");
            }
        }
        Ok(())
    }
}
