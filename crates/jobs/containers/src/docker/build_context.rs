//! Packs a directory as a build context. The same names, modes and contents always give the same bytes, so
//! the archive's digest can name the image. Blocking.
//!
//! The archive is complete before the build starts, so the image matches its name even if the directory
//! changes later. The rewritten Dockerfile is appended last.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, OFlags, readlinkat};
use safe_fs::Error;
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

/// Maximum size of an archive in bytes.
const MAX_BYTES: u64 = 512 << 20;
/// Maximum total size of the paths in bytes. Each path counts one extra block for its metadata.
const MAX_PATH_BYTES: usize = 32 << 20;
/// Maximum size of a Dockerfile in bytes.
const MAX_DOCKERFILE: usize = 1 << 20;
/// The modification time given to every file, because real times differ between checkouts. It is 1 January
/// 2000, because zip archives such as Python packages cannot store times before 1980.
const FIXED_MTIME: u64 = 946_684_800;
/// The tar block size, in bytes.
const BLOCK: usize = 512;

enum EntryKind {
    Directory,
    File,
    /// A symlink with its target.
    Link(Vec<u8>),
}

/// A tar archive that still lacks the Dockerfile and the end marker, which [`trailer`] supplies.
pub(super) struct BuildContext {
    /// An unlinked temporary file. Read it with [`reopen`].
    pub(super) files: File,
    /// The SHA-256 of the archive, which excludes the Dockerfile.
    pub(super) digest: [u8; 32],
    /// The text of the Dockerfile. None if there is no such file.
    pub(super) dockerfile: Option<String>,
}

pub(super) fn pack(directory: &Path, dockerfile: &Path) -> Result<BuildContext, Error> {
    let failed = io_error(directory);
    let root = safe_fs::open_root(directory).map_err(&failed)?;
    let to = BufWriter::new(tempfile::tempfile().map_err(&failed)?);
    let mut tar = Builder::new(HashingWriter { to, digest: Sha256::new(), bytes: 0 });
    let mut text = None;
    for (path, kind) in list(root.as_fd())? {
        match kind {
            EntryKind::File if path == dockerfile => text = Some(read_dockerfile(root.as_fd(), &path)?),
            kind => append(&mut tar, root.as_fd(), &path, kind)?,
        }
    }
    let length = tar.get_ref().bytes;
    let writer = tar.into_inner().map_err(&failed)?;
    let files = writer.to.into_inner().map_err(|error| failed(error.into_error()))?;
    // The library always writes the end-of-archive marker. Cut it off, because the Dockerfile follows.
    files.set_len(length).map_err(&failed)?;
    Ok(BuildContext { files, digest: writer.digest.finalize().into(), dockerfile: text })
}

/// The rest of the archive: the Dockerfile and the end-of-archive marker.
pub(super) fn trailer(name: &str, text: &str) -> io::Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    tar.append_data(&mut header(EntryType::Regular, 0o644, text.len() as u64), name, text.as_bytes())?;
    tar.into_inner()
}

/// Reopens a file with an independent read position at its start. Works for unlinked files.
pub(super) fn reopen(file: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), source }
}

/// Lists everything below a directory, sorted by path. Skips sockets, pipes and devices, which git cannot
/// store either.
fn list(root: BorrowedFd<'_>) -> Result<BTreeMap<PathBuf, EntryKind>, Error> {
    let mut all = BTreeMap::new();
    let mut bytes = 0;
    safe_fs::walk(root, |entry| {
        let entry_kind = match entry.kind {
            FileType::Directory => EntryKind::Directory,
            FileType::RegularFile => EntryKind::File,
            FileType::Symlink => {
                let target = readlinkat(entry.directory, entry.name, Vec::new());
                EntryKind::Link(target.map_err(|e| io_error(entry.path)(e.into()))?.into_bytes())
            }
            _ => return Ok(false),
        };
        bytes += entry.path.as_os_str().len() + BLOCK;
        if bytes > MAX_PATH_BYTES {
            return Err(Error::LimitExceeded {
                what: "the total size of the paths in bytes",
                limit: MAX_PATH_BYTES,
            });
        }
        all.insert(entry.path.to_owned(), entry_kind);
        Ok(true)
    })?;
    Ok(all)
}

/// Opens a file without blocking, even if it was replaced with a FIFO since it was listed.
fn open(root: BorrowedFd<'_>, path: &Path) -> Result<File, Error> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
    safe_fs::open_beneath(root, path, flags).map(File::from).map_err(io_error(path))
}

fn read_dockerfile(root: BorrowedFd<'_>, path: &Path) -> Result<String, Error> {
    let mut text = Vec::new();
    let max = MAX_DOCKERFILE as u64 + 1;
    open(root, path)?.take(max).read_to_end(&mut text).map_err(io_error(path))?;
    if text.len() > MAX_DOCKERFILE {
        return Err(Error::LimitExceeded {
            what: "the size of the Dockerfile in bytes",
            limit: MAX_DOCKERFILE,
        });
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn append(
    tar: &mut Builder<HashingWriter>,
    root: BorrowedFd<'_>,
    path: &Path,
    kind: EntryKind,
) -> Result<(), Error> {
    let appended = match kind {
        EntryKind::Directory => {
            append_entry(tar, header(EntryType::Directory, 0o755, 0), path, b"", io::empty())
        }
        EntryKind::Link(target) => {
            append_entry(tar, header(EntryType::Symlink, 0o777, 0), path, &target, io::empty())
        }
        EntryKind::File => {
            let file = open(root, path)?;
            let metadata = file.metadata().map_err(io_error(path))?;
            let size = metadata.len();
            if size > MAX_BYTES.saturating_sub(tar.get_ref().bytes) {
                let limit = MAX_BYTES as usize;
                return Err(Error::LimitExceeded { what: "the total size of the files in bytes", limit });
            }
            // The content must have the size in the header, even if the file changes while it is read.
            let content = file.take(size).chain(io::repeat(0)).take(size);
            append_entry(tar, header(EntryType::Regular, metadata.mode() & 0o777, size), path, b"", content)
        }
    };
    appended.map_err(io_error(path))
}

/// Stores path and link target byte for byte. `Builder::append_data` refuses some long names that are not UTF-8, and
/// `append_link` normalises targets such as `a/./b`.
fn append_entry(
    tar: &mut Builder<HashingWriter>,
    mut entry: Header,
    path: &Path,
    target: &[u8],
    content: impl Read,
) -> io::Result<()> {
    let fields = entry.as_old_mut();
    for (field, text, kind) in [
        (&mut fields.name, path.as_os_str().as_bytes(), EntryType::GNULongName),
        (&mut fields.linkname, target, EntryType::GNULongLink),
    ] {
        let length = text.len().min(field.len());
        field[..length].copy_from_slice(&text[..length]);
        if length < text.len() {
            tar.append_data(&mut header(kind, 0, text.len() as u64 + 1), "@LongLink", text.chain(&[0][..]))?;
        }
    }
    entry.set_cksum();
    tar.append(&entry, content)
}

fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(FIXED_MTIME);
    header
}

struct HashingWriter {
    to: BufWriter<File>,
    digest: Sha256,
    bytes: u64,
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.digest.update(&bytes[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::process::Command;

    use super::*;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn fill(dir: &Path) -> Result {
        let deep = dir.join("d".repeat(90)).join("e".repeat(90));
        fs::create_dir_all(&deep)?;
        fs::write(deep.join("file"), "deep")?;
        fs::write(dir.join("run.sh"), vec![b'x'; 2 * BLOCK])?;
        fs::set_permissions(dir.join("run.sh"), fs::Permissions::from_mode(0o755))?;
        fs::write(dir.join(std::ffi::OsStr::from_bytes(&[0xff; 120])), "no UTF-8")?;
        symlink("run.sh", dir.join("short"))?;
        symlink("t".repeat(150), dir.join("long"))?;
        symlink("/a/./b//c", dir.join("unnormalised"))?;
        symlink("u".repeat(150), deep.join("long"))?;
        Ok(())
    }

    #[test]
    fn other_programs_read_the_archive() -> Result {
        let from = tempfile::tempdir()?;
        let to = tempfile::tempdir()?;
        fill(from.path())?;
        fs::write(from.path().join("Dockerfile"), "FROM x\n")?;
        let parcel = pack(from.path(), Path::new("Dockerfile"))?;
        let text = parcel.dockerfile.ok_or("no Dockerfile")?;
        let mut whole = tempfile::tempfile()?;
        io::copy(&mut reopen(&parcel.files)?.chain(&*trailer("Dockerfile", &text)?), &mut whole)?;
        let unpacked = Command::new("tar").arg("-xC").arg(to.path()).stdin(reopen(&whole)?).output()?;
        assert!(unpacked.status.success() && unpacked.stderr.is_empty(), "{unpacked:?}");
        let compared =
            Command::new("diff").arg("-r").arg("--no-dereference").args([from.path(), to.path()]).output()?;
        assert!(compared.status.success(), "{compared:?}");
        let run = fs::metadata(to.path().join("run.sh"))?;
        assert_eq!((run.mode() & 0o777, run.mtime()), (0o755, FIXED_MTIME as i64));
        Ok(())
    }

    #[test]
    fn digest_depends_on_names_modes_and_contents_alone() -> Result {
        let one = tempfile::tempdir()?;
        let two = tempfile::tempdir()?;
        fill(one.path())?;
        fs::write(two.path().join("passing"), "")?;
        fill(two.path())?;
        fs::remove_file(two.path().join("passing"))?;
        let digest =
            |dir: &tempfile::TempDir| pack(dir.path(), Path::new("none")).map(|parcel| parcel.digest);
        let same = digest(&one)?;
        assert_eq!(same, digest(&two)?);
        fs::set_permissions(two.path().join("run.sh"), fs::Permissions::from_mode(0o644))?;
        assert_ne!(same, digest(&two)?);
        fs::set_permissions(two.path().join("run.sh"), fs::Permissions::from_mode(0o755))?;
        fs::write(two.path().join("run.sh"), vec![b'y'; 2 * BLOCK])?;
        assert_ne!(same, digest(&two)?);
        Ok(())
    }

    #[test]
    fn huge_directory_is_refused() -> Result {
        let dir = tempfile::tempdir()?;
        // It has no blocks on the disk.
        File::create(dir.path().join("huge"))?.set_len(1 << 40)?;
        let refused = pack(dir.path(), Path::new("none")).err().ok_or("it was packed")?;
        assert!(matches!(refused, Error::LimitExceeded { .. }), "{refused}");
        Ok(())
    }
}
