//! Copies parts of a trusted tree to another file system, with what a rename would keep.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, Gid, Mode, OFlags, Timespec, Timestamps, Uid, chownat, linkat, mkdirat, openat, readlinkat,
    symlinkat, utimensat,
};

use super::{DIRECTORY, Error, open_beneath, open_without_links, walk, with_path};

/// Keeps owners, modes, modification times and hard links. Somebody else may be changing the target, so it follows
/// no link there, and writes only to files that it has created.
pub(super) struct Copier<'a> {
    source: BorrowedFd<'a>,
    target: BorrowedFd<'a>,
    /// The first copy of each file that has several names, by its inode in the source.
    linked: HashMap<u64, PathBuf>,
    /// These get their modes and times when they are filled.
    directories: Vec<(PathBuf, Metadata)>,
}

impl<'a> Copier<'a> {
    pub(super) fn new(source: BorrowedFd<'a>, target: BorrowedFd<'a>) -> Self {
        Self { source, target, linked: HashMap::new(), directories: Vec::new() }
    }

    /// Copies `top` and all below it. The path begins with `./`, and the target has its parent.
    pub(super) fn copy(&mut self, top: &Path) -> io::Result<()> {
        if self.copy_entry(top)? {
            let root = open_beneath(self.source, top, DIRECTORY)?;
            let walked =
                walk(root.as_fd(), |entry| with_path(entry.path, self.copy_entry(&top.join(entry.path))));
            walked.map_err(|error| match error {
                Error::Io { source, .. } => source,
                error => io::Error::other(error),
            })?;
        }
        while let Some((path, found)) = self.directories.pop() {
            set_attributes(&open_beneath(self.target, &path, DIRECTORY)?.into(), &found)?;
        }
        Ok(())
    }

    /// Returns whether the entry is a directory.
    fn copy_entry(&mut self, path: &Path) -> io::Result<bool> {
        let entry = File::from(open_beneath(self.source, path, OFlags::PATH | OFlags::NOFOLLOW)?);
        let found = entry.metadata()?;
        let (parent, name) = self.open_parent(path)?;
        let set_owner = || {
            let user = Uid::from_raw(found.uid());
            chownat(&parent, name, Some(user), Some(Gid::from_raw(found.gid())), AtFlags::SYMLINK_NOFOLLOW)
        };
        if found.is_dir() {
            // A copy that is repeated after an interruption keeps this directory as it is.
            mkdirat(&parent, name, Mode::from(found.mode()) | Mode::RWXU)?;
            set_owner()?;
            self.directories.push((path.to_owned(), found));
            return Ok(true);
        }
        if let Some(first) = self.linked.get(&found.ino()) {
            let (first_parent, first_name) = self.open_parent(first)?;
            linkat(first_parent, first_name, &parent, name, AtFlags::empty())?;
        } else if found.is_symlink() {
            symlinkat(readlinkat(&entry, "", Vec::new())?, &parent, name)?;
            set_owner()?;
            let time = Timespec { tv_sec: found.mtime(), tv_nsec: found.mtime_nsec() };
            let times = Timestamps { last_access: time, last_modification: time };
            utimensat(&parent, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        } else if found.is_file() {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let mut copy = File::from(openat(&parent, name, flags, Mode::RUSR)?);
            io::copy(&mut File::from(open_without_links(self.source, path, OFlags::RDONLY)?), &mut copy)?;
            set_attributes(&copy, &found)?;
        } else {
            return Err(io::Error::other(format!("cannot copy the special file {}", path.display())));
        }
        if found.nlink() > 1 {
            self.linked.entry(found.ino()).or_insert_with(|| path.to_owned());
        }
        Ok(false)
    }

    fn open_parent<'p>(&self, path: &'p Path) -> io::Result<(OwnedFd, &'p Path)> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidFilename)?;
        Ok((open_beneath(self.target, parent, DIRECTORY | OFlags::PATH)?, Path::new(name)))
    }
}

fn set_attributes(copy: &File, original: &Metadata) -> io::Result<()> {
    // The owner comes first, because a new one clears the set-user-id bit.
    fchown(copy, Some(original.uid()), Some(original.gid()))?;
    copy.set_permissions(original.permissions())?;
    copy.set_modified(original.modified()?)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::{merge_tree, open_root, remove_tree};

    #[test]
    fn merge_into_another_file_system_keeps_what_a_rename_keeps() -> io::Result<()> {
        let from = tempfile::tempdir_in("/dev/shm")?;
        let to = tempfile::tempdir()?;
        let outside = tempfile::tempdir()?;
        assert_ne!(from.path().metadata()?.dev(), to.path().metadata()?.dev());
        let source = |path: &str| from.path().join(path);
        let target = |path: &str| to.path().join(path);
        for directory in [source("new/closed"), source("both"), target("both")] {
            fs::create_dir_all(directory)?;
        }
        fs::write(source("new/closed/file"), "text")?;
        fs::hard_link(source("new/closed/file"), source("both/twin"))?;
        symlink("nowhere", source("new/link"))?;
        for path in ["new/closed/file", "new/closed"] {
            fs::set_permissions(source(path), Permissions::from_mode(0o551))?;
            File::open(source(path))?.set_modified(std::time::UNIX_EPOCH)?;
        }
        fs::write(target("both/kept"), "")?;
        symlink(outside.path(), target("new"))?;
        let describe = |root: &Path| {
            ["new/closed", "new/closed/file", "new/link", "both/twin"].map(|path| {
                let found = root.join(path).symlink_metadata().unwrap();
                (found.mode(), found.mtime(), found.is_file().then(|| found.nlink()))
            })
        };
        let before = describe(from.path());

        merge_tree(from.path(), open_root(to.path())?.as_fd())?;
        assert_eq!(describe(to.path()), before);
        assert_eq!(fs::read_to_string(target("both/twin"))?, "text");
        assert!(target("both/kept").exists() && !source("new").exists());
        assert_eq!(outside.path().read_dir()?.count(), 0);
        remove_tree(to.path())
    }
}
