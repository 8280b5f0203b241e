//! The trees of a snapshot: what a set-up left in the workspace and in the job's other directories.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, OFlags, Stat, readlinkat, statat};
use safe_fs::Entry;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use super::{CheckedEncoder, Rules};
use crate::caches::CHUNK_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tree {
    Workspace,
    /// The directory that contains the workspace.
    WorkspaceParent,
    Temp,
}

impl Tree {
    /// Returns the tree's directory in the archive, and in what it is unpacked to.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Workspace => "workspace",
            Self::WorkspaceParent => "around",
            Self::Temp => "temp",
        }
    }
}

/// A digest of each checked-out file and directory, by the bytes of its path in the workspace.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct FileIndex(BTreeMap<Vec<u8>, [u8; 32]>);

impl FileIndex {
    /// Reads the checkout at `checkout`, which is relative to the workspace.
    pub fn read(workspace: &Path, checkout: &Path) -> io::Result<Self> {
        let (root, mut index) = (safe_fs::open_root(workspace)?, Self::default());
        walk(root.as_fd(), |entry| {
            if entry.path.starts_with(checkout) {
                index.0.insert(entry.path.as_os_str().as_bytes().to_vec(), digest(root.as_fd(), entry)?);
            }
            Ok(entry.path.starts_with(checkout) || checkout.starts_with(entry.path))
        })?;
        Ok(index)
    }
}

pub struct TreeWriter<'a, W: Write> {
    tar: Builder<CheckedEncoder<'a, W>>,
    entries_left: u64,
}

impl<'a, W: Write> TreeWriter<'a, W> {
    pub fn new(to: W, rules: Rules<'a>) -> io::Result<Self> {
        Ok(Self { tar: Builder::new(CheckedEncoder::new(to, rules)?), entries_left: rules.limits.entries })
    }

    /// Adds what `directory` has beyond the `tracked` files. Fails if a tracked file has changed or is gone.
    pub fn add(&mut self, tree: Tree, directory: &Path, mut tracked: FileIndex) -> io::Result<()> {
        let changed =
            |path: &Path| io::Error::other(format!("it changes {}, which is checked out", path.display()));
        let root = safe_fs::open_root(directory)?;
        walk(root.as_fd(), |entry| match tracked.0.remove(entry.path.as_os_str().as_bytes()) {
            Some(known) if known == digest(root.as_fd(), entry)? => Ok(true),
            Some(_) => Err(changed(entry.path)),
            None => self.append(&Path::new(tree.name()).join(entry.path), root.as_fd(), entry).map(|()| true),
        })?;
        tracked.0.into_keys().next().map_or(Ok(()), |gone| Err(changed(Path::new(OsStr::from_bytes(&gone)))))
    }

    fn append(&mut self, name: &Path, root: BorrowedFd<'_>, entry: &Entry<'_>) -> io::Result<()> {
        let too_many = || io::Error::other("it has more files than a cache may have");
        self.entries_left = self.entries_left.checked_sub(1).ok_or_else(too_many)?;
        let (found, mut header) = (stat(entry)?, Header::new_gnu());
        header.set_mode(found.st_mode & 0o777);
        header.set_uid(found.st_uid.into());
        header.set_gid(found.st_gid.into());
        header.set_mtime(u64::try_from(found.st_mtime).unwrap_or(0));
        header.set_size(0);
        match entry.kind {
            FileType::Directory => {
                header.set_entry_type(EntryType::Directory);
                self.tar.append_data(&mut header, name, io::empty())
            }
            FileType::Symlink => {
                header.set_entry_type(EntryType::Symlink);
                let target = readlinkat(entry.directory, entry.name, Vec::new())?;
                self.tar.append_link(&mut header, name, OsStr::from_bytes(target.to_bytes()))
            }
            FileType::RegularFile => {
                header.set_size(found.st_size as u64);
                self.tar.append_data(&mut header, name, open(root, entry)?.take(found.st_size as u64))
            }
            _ => Err(io::Error::other(format!(
                "it leaves {}, which is a socket or a pipe",
                entry.path.display()
            ))),
        }
    }

    pub fn finish(self) -> io::Result<W> {
        self.tar.into_inner()?.encoder.finish()
    }
}

/// Unpacks the trees of a snapshot's blob into an empty directory that no container sees.
pub fn unpack_trees(blob: File, to: &Path) -> io::Result<()> {
    let mut trees = tar::Archive::new(zstd::Decoder::new(blob)?.single_frame());
    trees.set_preserve_ownerships(rustix::process::geteuid().is_root());
    trees.unpack(to)
}

fn walk(root: BorrowedFd<'_>, mut visit: impl FnMut(&Entry<'_>) -> io::Result<bool>) -> io::Result<()> {
    struct Error(io::Error);
    impl From<safe_fs::Error> for Error {
        fn from(error: safe_fs::Error) -> Self {
            Self(io::Error::other(error))
        }
    }
    safe_fs::walk(root, |entry| visit(entry).map_err(Error)).map_err(|Error(error)| error)
}

fn stat(entry: &Entry<'_>) -> io::Result<Stat> {
    Ok(statat(entry.directory, entry.name, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn open(root: BorrowedFd<'_>, entry: &Entry<'_>) -> io::Result<File> {
    safe_fs::open_beneath(root, entry.path, OFlags::RDONLY | OFlags::NONBLOCK).map(File::from)
}

/// Covers the type, permissions and content, but not the time: programs rewrite files without changing them.
fn digest(root: BorrowedFd<'_>, entry: &Entry<'_>) -> io::Result<[u8; 32]> {
    let found = stat(entry)?;
    let mut digest = Sha256::new_with_prefix(found.st_mode.to_le_bytes());
    if entry.kind == FileType::Symlink {
        digest.update(readlinkat(entry.directory, entry.name, Vec::new())?.to_bytes());
    } else if entry.kind == FileType::RegularFile {
        let (mut file, mut chunk) =
            (open(root, entry)?, vec![0; CHUNK_BYTES.min(found.st_size as usize + 1)]);
        while let count @ 1.. = file.read(&mut chunk)? {
            digest.update(&chunk[..count]);
        }
    }
    Ok(digest.finalize().into())
}
