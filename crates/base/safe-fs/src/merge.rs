//! Moves a tree into a directory that somebody else may be changing.

use std::ffi::CString;
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{AtFlags, FileType, OFlags, renameat, statat};
use rustix::io::Errno;

use super::copy::Copier;
use super::{open_beneath, open_root, remove_at, remove_tree};

/// Moves the contents of the trusted directory `tree` into `target`, by renaming as few entries as possible. Keeps
/// the directories that both have, and replaces other entries of the same name. Copies and deletes what it cannot
/// rename, because `target` is on another file system. Blocking.
pub fn merge_tree(tree: &Path, target: BorrowedFd<'_>) -> io::Result<()> {
    let source = open_root(tree)?;
    let mut left = vec![PathBuf::from(".")];
    let mut copier = Copier::new(source.as_fd(), target);
    let mut copied = Vec::new();
    while let Some(directory) = left.pop() {
        let open = |root| open_beneath(root, &directory, OFlags::DIRECTORY);
        let from = open(source.as_fd())?;
        let to = open(target)?;
        for entry in std::fs::read_dir(tree.join(&directory))?.collect::<io::Result<Vec<_>>>()? {
            let name = entry.file_name();
            let there = statat(&to, &name, AtFlags::SYMLINK_NOFOLLOW)
                .map(|found| FileType::from_raw_mode(found.st_mode));
            if there == Ok(FileType::Directory) && entry.file_type()?.is_dir() {
                left.push(directory.join(name));
                continue;
            }
            if there.is_ok() {
                remove_at(to.as_fd(), &CString::new(name.as_bytes())?)?;
            }
            let renamed = if entry.file_type()?.is_dir() {
                // Only a writable directory can get another parent.
                let moved = File::open(entry.path())?;
                let permissions = entry.metadata()?.permissions();
                moved.set_permissions(Permissions::from_mode(permissions.mode() | 0o200))?;
                // `make` takes a directory that is older than its sources for outdated.
                moved.set_modified(SystemTime::now())?;
                let renamed = renameat(&from, &name, &to, &name);
                moved.set_permissions(permissions)?;
                renamed
            } else {
                renameat(&from, &name, &to, &name)
            };
            if renamed == Err(Errno::XDEV) {
                copier.copy(&directory.join(name))?;
                copied.push(entry.path());
            } else {
                renamed?;
            }
        }
    }
    copied.iter().try_for_each(|path| remove_tree(path))
}
