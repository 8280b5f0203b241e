//! Restores a cache's archive. Workspace files are written without following symlinks, and container files go
//! into a tar archive for the container engine. The archive may have been tampered with, so the restore fails
//! on any entry that Troupe would never write. Blocking.

use std::cell::Cell;
use std::ffi::CString;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Uid, chownat, fchmod, fchown, mkdirat, openat, statat, symlinkat,
};
use rustix::io::Errno;
use safe_fs::Folder;
use tar::{Builder, Entry, EntryType};

use super::{CHUNK_BYTES, Error, Limits, Paths, Root, io_error};
use crate::artifacts::threads::ReadAhead;

/// The compression ratio is not checked for content below this size.
const RATIO_CHECK_THRESHOLD_BYTES: u64 = 256 << 20;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnpackSummary {
    /// Number of files, directories and links.
    pub entries: u64,
    /// Total size of the files.
    pub bytes: u64,
}

/// Where the files of the workspace go.
#[derive(Debug, Clone, Copy)]
pub enum WorkspacePlace<'a> {
    /// A directory of this machine. Without an owner's user and group id, the files belong to this process's user.
    Local { directory: &'a Folder, owner: Option<(u32, u32)> },
    /// An absolute path in the archive for the container.
    Remote(&'a str),
}

#[derive(Debug)]
pub struct Destinations<'a, W: Write> {
    pub workspace: WorkspacePlace<'a>,
    /// The home directory in the container, as an absolute path.
    pub home: &'a str,
    /// Receives a tar archive of the files for the container, with paths relative to the container's root.
    pub container: W,
}

/// Restores the entries that match `paths` from an archive of `size` bytes.
///
/// # Errors
/// Returns an [`Error`] if the archive is invalid, exceeds a limit or cannot be written out. Files that were
/// already restored are kept.
pub fn unpack<W: Write>(
    archive: impl Read + Send,
    size: u64,
    paths: &Paths,
    limits: Limits,
    to: Destinations<'_, W>,
) -> Result<UnpackSummary, Error> {
    let limits = Limits {
        bytes: limits.bytes.min(RATIO_CHECK_THRESHOLD_BYTES.max(size.saturating_mul(limits.ratio))),
        ..limits
    };
    std::thread::scope(|scope| {
        let decoder = zstd::Decoder::with_buffer(BufReader::with_capacity(CHUNK_BYTES, archive));
        let tar = decoder.and_then(|decoder| ReadAhead::new(scope, decoder, CHUNK_BYTES));
        unpack_tar(tar.map_err(io_error("read the archive"))?, paths, limits, to)
    })
}

/// Maximum size of one entry's headers. The `tar` crate would read a name of any length into memory.
const MAX_HEADER_BYTES: u64 = 1024 * 1024;

/// A reader that fails once `allowed` bytes have been read. The owner resets the allowance for each entry.
struct LimitedReader<'a, R> {
    inner: R,
    allowed: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.allowed.get() == 0 {
            return Err(io::Error::other(format!(
                "an entry has more than {MAX_HEADER_BYTES} bytes of headers"
            )));
        }
        let read = (&mut self.inner).take(self.allowed.get()).read(buffer)?;
        self.allowed.set(self.allowed.get() - read as u64);
        Ok(read)
    }
}

fn unpack_tar<W: Write>(
    tar: impl Read,
    paths: &Paths,
    limits: Limits,
    to: Destinations<'_, W>,
) -> Result<UnpackSummary, Error> {
    let failed = || io_error("read the archive");
    let (local, remote_workspace) = match to.workspace {
        WorkspacePlace::Local { directory, owner } => {
            (Some((directory.open().map_err(io_error("open the workspace"))?, owner)), "")
        }
        WorkspacePlace::Remote(path) => (None, path),
    };
    // Limits the total size including the headers between the entries.
    let bounded = tar.take(limits.bytes.saturating_add(limits.entries.saturating_mul(4096)));
    let allowed = Cell::new(MAX_HEADER_BYTES);
    let mut tar = tar::Archive::new(LimitedReader { inner: bounded, allowed: &allowed });
    let mut container = Builder::new(to.container);
    let mut done = UnpackSummary::default();
    for entry in tar.entries().map_err(failed())? {
        let mut entry = entry.map_err(failed())?;
        let (root, path) = validate_entry(&mut entry)?;
        allowed.set(entry.size().saturating_add(MAX_HEADER_BYTES));
        let bad = |why| Error::BadEntry { entry: display_path(&path), why };
        if !paths.may_contain(root, &path) {
            return Err(bad("is not among its paths"));
        }
        done.entries += 1;
        done.bytes = done.bytes.saturating_add(entry.size());
        if done.entries > limits.entries {
            return Err(Error::LimitExceeded { what: "the number of files", limit: limits.entries });
        }
        if done.bytes > limits.bytes {
            return Err(Error::LimitExceeded { what: "the number of bytes", limit: limits.bytes });
        }
        let io = |source| Error::Io { action: format!("restore {}", path.display()), source };
        match (root, &local) {
            (Root::Workspace, Some((workspace, owner))) => {
                restore(workspace.as_fd(), &path, &mut entry, *owner).map_err(io)?;
            }
            _ => {
                let target = container_link_target(root, &entry, to.home).map_err(bad)?;
                let name = match root {
                    Root::Workspace => Path::new(remote_workspace.trim_start_matches('/')).join(&path),
                    _ => container_path(root, &path, to.home),
                };
                let mut header = entry.header().clone();
                match target {
                    None => container.append_data(&mut header, name, &mut entry).map_err(io)?,
                    Some(target) => container.append_link(&mut header, name, target).map_err(io)?,
                }
            }
        }
    }
    container.into_inner().and_then(|mut w| w.flush()).map_err(io_error("write the container's files"))?;
    Ok(done)
}

/// Returns an entry's root and its path within that root. Accepts only entries that [`super::archive`]
/// writes. Refuses extended headers, because tar readers could disagree about the entry's name.
fn validate_entry<R: Read>(entry: &mut Entry<'_, R>) -> Result<(Root, PathBuf), Error> {
    let path = entry.path().map_err(io_error("read a name"))?.into_owned();
    let bad = |why| Error::BadEntry { entry: display_path(&path), why };
    if entry.pax_extensions().map_err(io_error("read an entry"))?.is_some() {
        return Err(bad("has extended headers"));
    }
    let mut parts = path.components();
    let first = parts.next();
    let root = Root::ALL.into_iter().find(|root| first == Some(Component::Normal(root.name().as_ref())));
    let rest = parts.as_path().to_owned();
    let plain = rest.components().all(|part| matches!(part, Component::Normal(_)));
    if !plain || rest.as_os_str().is_empty() || path.to_string_lossy().contains("/../") {
        return Err(bad("is outside of the workspace, home and container directories"));
    }
    let mode = entry.header().mode().map_err(io_error("read a mode"))?;
    if mode & !0o777 != 0 {
        return Err(bad("has privileges (setuid, setgid or sticky)"));
    }
    match entry.header().entry_type() {
        EntryType::Regular | EntryType::Directory | EntryType::Symlink => {}
        EntryType::Link if root != Some(Root::Workspace) => {}
        EntryType::Link => return Err(bad("is a hard link")),
        _ => return Err(bad("is neither a file, a directory nor a link")),
    }
    Ok((root.ok_or_else(|| bad("is outside of the workspace, home and container directories"))?, rest))
}

fn display_path(path: &Path) -> String {
    path.to_string_lossy().chars().filter(|c| !c.is_control()).take(200).collect()
}

/// Writes one entry into the workspace. Existing files are replaced; existing directories are kept. A link may lead
/// anywhere, as one in a checkout may: only the job follows it.
fn restore<R: Read>(
    root: BorrowedFd<'_>,
    path: &Path,
    entry: &mut Entry<'_, R>,
    owner: Option<(u32, u32)>,
) -> io::Result<()> {
    let name = path.file_name().ok_or(Errno::INVAL)?;
    let name = CString::new(name.as_bytes())?;
    let parent = open_parent_directory(root, path, owner)?;
    let kind = entry.header().entry_type();
    let there = match statat(&parent, &*name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(found) => Some(FileType::from_raw_mode(found.st_mode)),
        Err(Errno::NOENT) => None,
        Err(error) => return Err(error.into()),
    };
    if kind == EntryType::Directory && there == Some(FileType::Directory) {
        return Ok(());
    }
    if there.is_some() {
        safe_fs::remove_at(parent.as_fd(), &name)?;
    }
    match kind {
        EntryType::Directory => {
            mkdirat(&parent, &*name, Mode::from(0o755))?;
            set_owner(&parent, &name, owner)?;
        }
        EntryType::Symlink => {
            let target = entry.link_name()?.unwrap_or_default().into_owned();
            symlinkat(&target, &parent, &*name)?;
            set_owner(&parent, &name, owner)?;
        }
        _ => {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let file = File::from(openat(&parent, &*name, flags, Mode::from(0o600))?);
            let mut buffered = BufWriter::with_capacity(CHUNK_BYTES.min(entry.size() as usize), &file);
            io::copy(entry, &mut buffered)?;
            buffered.flush()?;
            if let Some((user, group)) = owner {
                fchown(&file, Some(Uid::from_raw(user)), Some(Gid::from_raw(group)))?;
            }
            fchmod(&file, Mode::from(entry.header().mode()? & 0o777))?;
            // Restore the modification time, because build tools use it to find outdated files.
            file.set_modified(UNIX_EPOCH + Duration::from_secs(entry.header().mtime()?))?;
        }
    }
    Ok(())
}

/// Opens the parent directory of a path, creating directories if needed, without following symbolic links.
pub fn open_parent_directory(
    root: BorrowedFd<'_>,
    path: &Path,
    owner: Option<(u32, u32)>,
) -> io::Result<OwnedFd> {
    const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
    // Fast path: if the directory exists, one call opens it.
    if let Some(Ok(parent)) = path.parent().map(|parent| safe_fs::open_beneath(root, parent, DIRECTORY)) {
        return Ok(parent);
    }
    let mut at = openat(root, ".", DIRECTORY, Mode::empty())?;
    for part in path.parent().into_iter().flat_map(Path::components) {
        let Component::Normal(name) = part else { return Err(Errno::XDEV.into()) };
        let name = CString::new(name.as_bytes())?;
        match mkdirat(&at, &*name, Mode::from(0o755)) {
            Ok(()) => set_owner(&at, &name, owner)?,
            Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        at = openat(&at, &*name, DIRECTORY, Mode::empty())?;
    }
    Ok(at)
}

fn set_owner(directory: &OwnedFd, name: &CString, owner: Option<(u32, u32)>) -> io::Result<()> {
    let Some((user, group)) = owner else { return Ok(()) };
    let user = Some(Uid::from_raw(user));
    let group = Some(Gid::from_raw(group));
    Ok(chownat(directory, &**name, user, group, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn container_path(root: Root, path: &Path, home: &str) -> PathBuf {
    match root {
        Root::Home => Path::new(home.trim_start_matches('/')).join(path),
        _ => path.to_owned(),
    }
}

/// Returns the target to write for a link in the container, or None if the entry is not a link. Symlinks are
/// kept unchanged, because only the container follows them. Hard links must stay within their root.
fn container_link_target<R: Read>(
    root: Root,
    entry: &Entry<'_, R>,
    home: &str,
) -> Result<Option<PathBuf>, &'static str> {
    let kind = entry.header().entry_type();
    let target = || entry.link_name().ok().flatten().map(std::borrow::Cow::into_owned);
    match kind {
        EntryType::Symlink => target().map(Some).ok_or("is a link to nothing"),
        EntryType::Link => {
            let target = target().ok_or("is a link to nothing")?;
            let inside = target.strip_prefix(root.name()).map_err(|_| "is a hard link to another place")?;
            let plain = inside.components().all(|part| matches!(part, Component::Normal(_)));
            plain.then(|| Some(container_path(root, inside, home))).ok_or("is a hard link to another place")
        }
        _ => Ok(None),
    }
}
