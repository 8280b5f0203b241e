//! Opens a job's files by the paths that the job sees. Blocking.
//!
//! This module resolves symlinks itself. The kernel would resolve them on the host instead of in the job's
//! container.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, FileType, OFlags, Stat, readlinkat, statat};
use rustix::io::Errno;

use super::{Error, Layout, StagingDirectory, io_error};

/// Maximum number of symlinks to follow for one path, the same as in Linux.
pub(super) const MAX_LINKS: usize = 40;

pub struct JobFileSystem {
    pub(super) layout: Layout,
    pub(super) stage: Option<StagingDirectory>,
    /// The directories shared with the job: each one's path in the job, and an open handle.
    shared: Vec<(PathBuf, OwnedFd)>,
}

/// The result of resolving the symlinks in a path.
pub(super) enum Target {
    /// The file exists. Holds its path with all symlinks resolved.
    Found(PathBuf, Stat),
    /// The path does not exist. The flag is true if a symlink was followed on the way.
    Missing(PathBuf, bool),
    Outside,
    Loop,
}

impl JobFileSystem {
    pub fn open(layout: Layout, stage: Option<StagingDirectory>) -> Result<Self, Error> {
        let mut shared = Vec::new();
        for one in [&layout.workspace, &layout.temp].into_iter().filter(|_| !layout.is_remote) {
            match one.on_node.open() {
                Ok(root) => shared.push((one.in_job.clone(), root)),
                // A job may delete these folders.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(io_error(&one.in_job, "open", error)),
            }
        }
        Ok(Self { shared, layout, stage })
    }

    fn locate<'a>(&self, path: &'a Path) -> Option<(BorrowedFd<'_>, &'a Path)> {
        let shared = self.shared.iter().map(|(at, root)| (at.as_path(), root.as_fd()));
        let staged = self.stage.as_ref().map(|stage| (Path::new("/"), stage.root()));
        shared.chain(staged).find_map(|(at, root)| Some((root, path.strip_prefix(at).ok()?)))
    }

    /// Opens a path as the job sees it. Fails if any component is a symlink.
    pub(super) fn open_path(&self, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        let (root, rest) = self
            .locate(path)
            .ok_or_else(|| self.layout.shared(path).map_or(Errno::XDEV, |_| Errno::NOENT))?;
        safe_fs::open_beneath(root, if rest.as_os_str().is_empty() { Path::new(".") } else { rest }, flags)
    }

    /// Opens a file for reading. Fails if it is no longer a regular file.
    pub(super) fn open_file(&self, path: &Path) -> io::Result<File> {
        // Use `NONBLOCK`, so that opening a FIFO does not wait for a writer.
        let file = File::from(self.open_path(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?);
        match file.metadata()?.is_file() {
            true => Ok(file),
            false => Err(io::Error::other("it is no longer a regular file")),
        }
    }

    /// Resolves the symlinks in an absolute path. A link inside a directory shared with the job must not lead
    /// out of the shared directories.
    pub(super) fn resolve(&self, path: &Path) -> io::Result<Target> {
        let mut at = PathBuf::new();
        let mut rest = path.to_owned();
        let mut links = 0;
        let mut found = None;
        let mut may_leave = self.stage.is_some();
        loop {
            let mut parts = rest.components();
            match parts.next() {
                None => return Ok(found.map_or(Target::Outside, |stat| Target::Found(at, stat))),
                Some(Component::CurDir) => {}
                Some(Component::ParentDir) => _ = at.pop(),
                Some(part) => at.push(part),
            }
            rest = parts.as_path().to_owned();
            found = None;
            if self.layout.shared(&at).is_some() {
                may_leave = false;
            } else if self.shared.iter().any(|(shared, _)| shared.starts_with(&at)) {
                continue;
            } else if !may_leave {
                return Ok(Target::Outside);
            }
            match self.stat_and_read_link(&at) {
                Ok((stat, None)) => found = Some(stat),
                Ok(_) if links == MAX_LINKS => return Ok(Target::Loop),
                Ok((_, Some(target))) => {
                    at.pop();
                    rest = target.join(rest);
                    links += 1;
                }
                Err(error) if is_absent(&error) => {
                    at.extend(&rest);
                    return Ok(Target::Missing(at, links > 0));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns a path's metadata, and its target if it is a symlink.
    fn stat_and_read_link(&self, path: &Path) -> io::Result<(Stat, Option<PathBuf>)> {
        let it = self.open_path(path, OFlags::PATH | OFlags::NOFOLLOW)?;
        let stat = statat(&it, "", AtFlags::EMPTY_PATH | AtFlags::SYMLINK_NOFOLLOW)?;
        if FileType::from_raw_mode(stat.st_mode) != FileType::Symlink {
            return Ok((stat, None));
        }
        Ok((stat, Some(OsString::from_vec(readlinkat(&it, "", Vec::new())?.into_bytes()).into())))
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::NAMETOOLONG))
}
