//! The trees of a snapshot: what a set-up left in the workspace and in the job's other directories.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{AtFlags, FileType, OFlags, Stat, flistxattr, readlinkat, statat};
use rustix::io::Errno;
use safe_fs::Entry;
use safe_fs::Folder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

use super::edits::{self, CheckoutEdits};
use super::times::{self, FileTimes};
use super::{CheckedEncoder, Rules};
use crate::caches::CHUNK_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tree {
    Workspace,
    /// The directory that contains the workspace.
    WorkspaceParent,
    Temp,
    /// The stores of package managers, with their paths below the container's root.
    Stores,
}

impl Tree {
    /// Returns the tree's directory in the archive, and in what it is unpacked to.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Workspace => "workspace",
            Self::WorkspaceParent => "around",
            Self::Temp => "temp",
            Self::Stores => "stores",
        }
    }
}

/// What a checkout has written.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct FileIndex {
    /// A digest of each file and directory, by the bytes of its path in the workspace.
    digests: BTreeMap<Vec<u8>, [u8; 32]>,
    /// The path of `.git`, and the text of its `config`.
    git: Option<(PathBuf, String)>,
}

impl FileIndex {
    /// Reads the checkout at `checkout`, which is relative to the workspace.
    pub fn read(workspace: &Folder, checkout: &Path) -> io::Result<Self> {
        let root = workspace.open()?;
        let mut digests = BTreeMap::new();
        walk(root.as_fd(), |entry| {
            if entry.path.starts_with(checkout) {
                digests.insert(entry.path.as_os_str().as_bytes().to_vec(), digest(root.as_fd(), entry)?);
            }
            Ok(entry.path.starts_with(checkout) || checkout.starts_with(entry.path))
        })?;
        let git = checkout.join(".git");
        let config = edits::read_config(root.as_fd(), &git.join("config"))?;
        Ok(Self { digests, git: Some((git, config)) })
    }
}

fn is_credential(path: &Path) -> bool {
    path.as_os_str().as_bytes().starts_with(super::CREDENTIALS_PREFIX.as_bytes())
}

/// What an archive can still take.
#[derive(Clone, Copy)]
struct Room {
    entries: u64,
    bytes: u64,
}

impl Room {
    /// The most that an entry takes beyond its content: headers, a long name, padding and its line among the times.
    const ENTRY_BYTES: u64 = 4096;

    fn take(&mut self, size: u64) -> io::Result<()> {
        let left =
            self.entries.checked_sub(1).zip(self.bytes.checked_sub(size.saturating_add(Self::ENTRY_BYTES)));
        (self.entries, self.bytes) = left.ok_or(io::ErrorKind::QuotaExceeded)?;
        Ok(())
    }
}

pub struct TreeWriter<'a, W: Write> {
    tar: Builder<CheckedEncoder<'a, W>>,
    entries_left: u64,
    times: FileTimes,
    edits: CheckoutEdits,
    /// The first name of each file that has several, by device and inode, and whether it is checked out.
    linked: HashMap<(u64, u64), (PathBuf, bool)>,
}

impl<'a, W: Write> TreeWriter<'a, W> {
    pub fn new(to: W, rules: Rules<'a>, checked_out_at: Option<SystemTime>) -> io::Result<Self> {
        Ok(Self {
            tar: Builder::new(CheckedEncoder::new(to, rules)?),
            entries_left: rules.limits.entries,
            times: FileTimes::new(checked_out_at),
            edits: CheckoutEdits::default(),
            linked: HashMap::new(),
        })
    }

    /// Adds what `directory` has beyond the `tracked` files. Returns those of them that have changed or are gone.
    /// Leaves out the content of `inner`, which is another tree.
    pub fn add(
        &mut self,
        tree: Tree,
        directory: &Folder,
        tracked: FileIndex,
        inner: Option<&Path>,
    ) -> io::Result<Vec<PathBuf>> {
        let FileIndex { mut digests, git } = tracked;
        let refuse =
            |path: &Path| io::Error::other(format!("it changes {}, which is checked out", path.display()));
        // A submodule has its own `.git`.
        let is_of_git = |path: &Path| path.iter().any(|part| part == ".git");
        let root = directory.open()?;
        let mut changed = Vec::new();
        walk(root.as_fd(), |entry| {
            let name = Path::new(tree.name()).join(entry.path);
            let found = stat(entry)?;
            match (digests.remove(entry.path.as_os_str().as_bytes()), &git) {
                (None, _) if tree == Tree::Temp && is_credential(entry.path) => {}
                (None, _) => self.append(&name, &found, root.as_fd(), entry)?,
                (Some(known), _) if known == digest(root.as_fd(), entry)? => {
                    self.first_name(&name, &found, true)?;
                    self.times.add_if_touched(&name, &found);
                }
                (Some(_), Some((git, before))) if entry.path == git.join("config") => {
                    let added = edits::added_settings(before, &edits::read_config(root.as_fd(), entry.path)?);
                    self.edits.git_settings =
                        Some((entry.path.to_owned(), added.ok_or_else(|| refuse(entry.path))?));
                }
                (Some(_), _) if entry.kind == FileType::Directory || is_of_git(entry.path) => {
                    return Err(refuse(entry.path));
                }
                (Some(_), _) => {
                    changed.push(entry.path.to_owned());
                    self.append(&name, &found, root.as_fd(), entry)?;
                }
            }
            Ok(Some(entry.path) != inner)
        })?;
        let mut covered = HashSet::<PathBuf>::from_iter(changed.iter().cloned());
        for gone in digests.into_keys() {
            let path = PathBuf::from(OsStr::from_bytes(&gone));
            if is_of_git(&path) {
                return Err(refuse(&path));
            }
            // A directory sorts before what it holds, and stands for all of that.
            if !path.ancestors().any(|above| covered.contains(above)) {
                self.edits.removed.push(gone);
                changed.push(path.clone());
                covered.insert(path);
            }
        }
        Ok(changed)
    }

    /// Adds the `stores`, and the directories that lead to them from the container's `root`. Takes those off the list
    /// that must stay in the layer.
    pub fn add_stores(&mut self, root: &Folder, stores: &mut Vec<PathBuf>) -> io::Result<()> {
        let mut room = Room { entries: self.entries_left, bytes: self.tar.get_ref().bytes_left() };
        stores.retain(|store| self.room_after(root, store, room).map(|left| room = left).is_ok());

        let stores = HashSet::<&Path>::from_iter(stores.iter().map(PathBuf::as_path));
        let ways = HashSet::<&Path>::from_iter(stores.iter().flat_map(|store| store.ancestors()));
        let root = root.open()?;

        walk(root.as_fd(), |entry| {
            let is_wanted =
                ways.contains(entry.path) || entry.path.ancestors().any(|above| stores.contains(above));
            if is_wanted {
                self.append(
                    &Path::new(Tree::Stores.name()).join(entry.path),
                    &stat(entry)?,
                    root.as_fd(),
                    entry,
                )?;
            }
            Ok(is_wanted)
        })
    }

    /// Fails if the store is no folder, has what a tree cannot keep, or does not fit.
    fn room_after(&self, root: &Folder, store: &Path, mut room: Room) -> io::Result<Room> {
        store.iter().try_for_each(|_| room.take(0))?;
        let top = root.below(store).open()?;

        walk(top.as_fd(), |entry| {
            let found = stat(entry)?;
            let is_tracked =
                self.linked.get(&(found.st_dev, found.st_ino)).is_some_and(|(_, is_tracked)| *is_tracked);
            let is_plain =
                matches!(entry.kind, FileType::RegularFile | FileType::Directory | FileType::Symlink);
            if is_tracked || !is_plain || !attributes(top.as_fd(), entry)?.is_empty() {
                return Err(io::ErrorKind::Unsupported.into());
            }
            room.take(found.st_size as u64).map(|()| true)
        })?;
        Ok(room)
    }

    /// Returns the name under which the same file was seen before. A job checks its files out anew, so a link to one of
    /// them cannot be kept.
    fn first_name(&mut self, name: &Path, found: &Stat, is_tracked: bool) -> io::Result<Option<PathBuf>> {
        if found.st_nlink < 2 || FileType::from_raw_mode(found.st_mode) == FileType::Directory {
            return Ok(None);
        }
        let (first, is_first_tracked) =
            self.linked.entry((found.st_dev, found.st_ino)).or_insert_with(|| (name.to_owned(), is_tracked));
        if first == name {
            return Ok(None);
        }
        if !is_tracked && !*is_first_tracked {
            return Ok(Some(first.clone()));
        }
        let tracked = PathBuf::from_iter(if is_tracked { name } else { first.as_path() }.iter().skip(1));
        Err(io::Error::other(format!("it makes a hard link to {}, which is checked out", tracked.display())))
    }

    fn append(
        &mut self,
        name: &Path,
        found: &Stat,
        root: BorrowedFd<'_>,
        entry: &Entry<'_>,
    ) -> io::Result<()> {
        let too_many = || io::Error::other("it has more files than a cache may have");
        self.entries_left = self.entries_left.checked_sub(1).ok_or_else(too_many)?;
        if let Some(attribute) = attributes(root, entry)?.first() {
            let path = entry.path.display();
            return Err(io::Error::other(format!("it gives {path} the extended attribute {attribute}")));
        }
        self.times.add(name, found);
        let mut header = Header::new_gnu();
        header.set_mode(found.st_mode & 0o7777);
        header.set_uid(found.st_uid.into());
        header.set_gid(found.st_gid.into());
        header.set_mtime(u64::try_from(found.st_mtime).unwrap_or(0));
        header.set_size(0);
        if let Some(first) = self.first_name(name, found, false)? {
            header.set_entry_type(EntryType::Link);
            return self.tar.append_link(&mut header, name, first);
        }
        match entry.kind {
            FileType::Directory => {
                header.set_entry_type(EntryType::Directory);
                self.tar.append_data(&mut header, name, io::empty())
            }
            FileType::Symlink => {
                header.set_entry_type(EntryType::Symlink);
                let target = readlinkat(entry.directory, entry.name, Vec::new())?;
                // `append_link` would shorten `a/./b` in a target that fits into the header.
                match header.set_link_name_literal(target.to_bytes()) {
                    Ok(()) => self.tar.append_data(&mut header, name, io::empty()),
                    Err(_) => self.tar.append_link(&mut header, name, OsStr::from_bytes(target.to_bytes())),
                }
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

    pub fn finish(mut self) -> io::Result<W> {
        for (name, bytes) in
            [(times::FILE, codec::encode(&self.times)?), (edits::FILE, codec::encode(&self.edits)?)]
        {
            let mut header = Header::new_gnu();
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(bytes.len() as u64);
            self.tar.append_data(&mut header, name, &bytes[..])?;
        }
        self.tar.into_inner()?.encoder.finish()
    }
}

/// Unpacks the trees of a snapshot's blob into a directory that no container sees. Keeps the files that it has already.
pub fn unpack_trees(blob: File, to: &Path) -> io::Result<()> {
    let mut trees = tar::Archive::new(zstd::Decoder::new(blob)?.single_frame());
    trees.set_preserve_ownerships(rustix::process::geteuid().is_root());
    trees.set_preserve_permissions(true);

    let mut directories = Vec::new();
    for entry in trees.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_dir() {
            directories.push(entry);
        } else if to.join(entry.path()?).symlink_metadata().is_err() {
            entry.unpack_in(to)?;
        }
    }

    // A directory may be read-only, so it gets its mode after all that it holds.
    directories.into_iter().rev().try_for_each(|mut directory| directory.unpack_in(to).map(drop))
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

/// Returns the names of an entry's extended attributes, such as capabilities and access lists. Leaves out the labels that
/// the node's kernel gives to every file.
fn attributes(root: BorrowedFd<'_>, entry: &Entry<'_>) -> io::Result<Vec<String>> {
    if !matches!(entry.kind, FileType::RegularFile | FileType::Directory) {
        return Ok(Vec::new());
    }
    let mut names = [0_u8; 4096];
    let length = match flistxattr(open(root, entry)?, &mut names[..]) {
        Err(Errno::NOTSUP) => 0,
        listed => listed?,
    };
    let names = names[..length].split(|byte| *byte == 0).map(String::from_utf8_lossy);
    let is_label = |name: &str| name.starts_with("security.") && name != "security.capability";
    Ok(names.filter(|name| !name.is_empty() && !is_label(name)).map(Into::into).collect())
}

/// Covers the type, owner, permissions, attributes and content, but not the time: programs rewrite files without changing them.
fn digest(root: BorrowedFd<'_>, entry: &Entry<'_>) -> io::Result<[u8; 32]> {
    let found = stat(entry)?;
    let mut digest = Sha256::new_with_prefix(found.st_mode.to_le_bytes());
    digest.update([found.st_uid, found.st_gid].map(u32::to_le_bytes).concat());
    digest.update(attributes(root, entry)?.join("\0"));
    if entry.kind == FileType::Symlink {
        digest.update(readlinkat(entry.directory, entry.name, Vec::new())?.to_bytes());
    } else if entry.kind == FileType::RegularFile {
        let mut file = open(root, entry)?;
        let mut chunk = vec![0; CHUNK_BYTES.min(found.st_size as usize + 1)];
        while let count @ 1.. = file.read(&mut chunk)? {
            digest.update(&chunk[..count]);
        }
    }
    Ok(digest.finalize().into())
}
