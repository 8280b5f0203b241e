//! Packs a directory for the engine's build endpoint. Equal names, modes and contents give equal bytes, so
//! that their digest can name the image. Blocking.
//!
//! The archive is complete before anything is built of it: a directory that changes meanwhile cannot get the
//! name of another content. Only the Dockerfile is added later, as the engine shall see it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, OFlags, readlinkat};
use sha2::{Digest, Sha256};
use trees::Error;

/// Maximum size of an archive in bytes.
const MAX_BYTES: u64 = 512 << 20;
/// Maximum total size of the paths in bytes. Each counts as one block more, for what is kept with it.
const MAX_PATH_BYTES: usize = 32 << 20;
/// Maximum size of a Dockerfile in bytes.
const MAX_DOCKERFILE: usize = 1 << 20;
/// The time of every file, because a checkout sets its own: 1 January 2000. Zip archives, such as Python's
/// packages, cannot store a time before 1980.
const TIME: u64 = 946_684_800;
/// The unit of a tar archive.
const BLOCK: usize = 512;
/// Maximum length of a name in a tar header. Longer names precede it as an entry of their own.
const SHORT: usize = 100;

enum Found {
    Directory,
    File,
    /// Has the target.
    Link(Vec<u8>),
}

/// What a tar header says besides names.
struct Kind {
    letter: u8,
    mode: u32,
    size: u64,
}

/// An archive without its end, which [`last`] makes.
pub(super) struct Parcel {
    /// Has no name. Read it with [`reopen`].
    pub(super) files: File,
    /// Does not depend on the Dockerfile.
    pub(super) digest: [u8; 32],
    /// The text of the Dockerfile. None if there is no such file.
    pub(super) dockerfile: Option<String>,
}

pub(super) fn pack(directory: &Path, dockerfile: &Path) -> Result<Parcel, Error> {
    let failed = io_error(directory);
    let root = trees::open_root(directory).map_err(&failed)?;
    let to = BufWriter::new(tempfile::tempfile().map_err(&failed)?);
    let (mut tar, mut text) = (Tar { to, digest: Sha256::new(), bytes: 0 }, None);
    for (path, found) in list(root.as_fd())? {
        match found {
            Found::File if path == dockerfile => text = Some(read_dockerfile(root.as_fd(), &path)?),
            found => add(&mut tar, root.as_fd(), &path, found)?,
        }
    }
    let files = tar.to.into_inner().map_err(|error| failed(error.into_error()))?;
    Ok(Parcel { files, digest: tar.digest.finalize().into(), dockerfile: text })
}

/// The last file of an archive and the archive's end.
pub(super) fn last(name: &str, text: &str) -> io::Result<Vec<u8>> {
    let mut tar = Tar { to: Vec::new(), digest: Sha256::new(), bytes: 0 };
    let size = text.len() as u64;
    tar.entry(name.as_bytes(), b"", &Kind { letter: b'0', mode: 0o644, size })?;
    tar.data(text.as_bytes(), size)?;
    tar.write_all(&[0; 2 * BLOCK])?;
    Ok(tar.to)
}

/// Opens a file again, at its start and with a position of its own. It needs no name for that.
pub(super) fn reopen(file: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), source }
}

/// Everything below a directory, sorted. Sockets, pipes and devices are left out: git has none either.
fn list(root: BorrowedFd<'_>) -> Result<BTreeMap<PathBuf, Found>, Error> {
    let (mut all, mut bytes) = (BTreeMap::new(), 0);
    trees::walk(root, |entry| {
        let found = match entry.kind {
            FileType::Directory => Found::Directory,
            FileType::RegularFile => Found::File,
            FileType::Symlink => {
                let target = readlinkat(entry.directory, entry.name, Vec::new());
                Found::Link(target.map_err(|e| io_error(entry.path)(e.into()))?.into_bytes())
            }
            _ => return Ok(false),
        };
        bytes += entry.path.as_os_str().len() + BLOCK;
        if bytes > MAX_PATH_BYTES {
            return Err(Error::TooMuch {
                what: "the total size of the paths in bytes",
                limit: MAX_PATH_BYTES,
            });
        }
        all.insert(entry.path.to_owned(), found);
        Ok(true)
    })?;
    Ok(all)
}

/// Opens a file that may have become a pipe since it was listed. Opening must not wait for a writer.
fn open(root: BorrowedFd<'_>, path: &Path) -> Result<File, Error> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
    trees::open_beneath(root, path, flags).map(File::from).map_err(io_error(path))
}

fn read_dockerfile(root: BorrowedFd<'_>, path: &Path) -> Result<String, Error> {
    let mut text = Vec::new();
    let most = MAX_DOCKERFILE as u64 + 1;
    open(root, path)?.take(most).read_to_end(&mut text).map_err(io_error(path))?;
    if text.len() > MAX_DOCKERFILE {
        return Err(Error::TooMuch { what: "the size of the Dockerfile in bytes", limit: MAX_DOCKERFILE });
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn add(tar: &mut Tar<BufWriter<File>>, root: BorrowedFd<'_>, path: &Path, found: Found) -> Result<(), Error> {
    let (name, failed) = (path.as_os_str().as_bytes(), io_error(path));
    match found {
        Found::Directory => {
            tar.entry(name, b"", &Kind { letter: b'5', mode: 0o755, size: 0 }).map_err(failed)
        }
        Found::Link(target) => {
            tar.entry(name, &target, &Kind { letter: b'2', mode: 0o777, size: 0 }).map_err(failed)
        }
        Found::File => {
            let file = open(root, path)?;
            let about = file.metadata().map_err(&failed)?;
            let size = about.len();
            if size > MAX_BYTES.saturating_sub(tar.bytes) {
                let limit = MAX_BYTES as usize;
                return Err(Error::TooMuch { what: "the total size of the files in bytes", limit });
            }
            tar.entry(name, b"", &Kind { letter: b'0', mode: about.mode() & 0o777, size })
                .map_err(&failed)?;
            tar.data(file, size).map_err(failed)
        }
    }
}

struct Tar<W> {
    to: W,
    digest: Sha256,
    bytes: u64,
}

impl<W: Write> Write for Tar<W> {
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

impl<W: Write> Tar<W> {
    /// Writes the header of an entry, preceded by those of its long names.
    fn entry(&mut self, name: &[u8], target: &[u8], kind: &Kind) -> io::Result<()> {
        for (letter, long) in [(b'L', name), (b'K', target)] {
            if long.len() > SHORT {
                let size = long.len() as u64 + 1;
                self.write_all(&header(b"././@LongLink", b"", &Kind { letter, mode: 0, size }))?;
                self.data(long, size)?;
            }
        }
        self.write_all(&header(name, target, kind))
    }

    /// Writes the content of an entry. Zeros replace what is missing, and fill the last block.
    fn data(&mut self, from: impl Read, size: u64) -> io::Result<()> {
        let whole = size.next_multiple_of(BLOCK as u64);
        io::copy(&mut from.take(size).chain(io::repeat(0)).take(whole), self)?;
        Ok(())
    }
}

/// A header in GNU's format. Numbers are octal text. Everything belongs to root.
fn header(name: &[u8], target: &[u8], kind: &Kind) -> [u8; BLOCK] {
    let mut header = [0; BLOCK];
    let mut put = |at: usize, text: &[u8]| header[at..at + text.len()].copy_from_slice(text);
    put(0, &name[..name.len().min(SHORT)]);
    put(100, format!("{:07o}", kind.mode).as_bytes());
    put(108, b"0000000");
    put(116, b"0000000");
    put(124, format!("{:011o}", kind.size).as_bytes());
    put(136, format!("{TIME:011o}").as_bytes());
    // The checksum counts itself as spaces.
    put(148, b"        ");
    put(156, &[kind.letter]);
    put(157, &target[..target.len().min(SHORT)]);
    put(257, b"ustar  ");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    header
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
        symlink("run.sh", dir.join("short"))?;
        symlink("t".repeat(150), dir.join("long"))?;
        Ok(())
    }

    #[test]
    fn other_programs_read_the_archive() -> Result {
        let (from, to) = (tempfile::tempdir()?, tempfile::tempdir()?);
        fill(from.path())?;
        fs::write(from.path().join("Dockerfile"), "FROM x\n")?;
        let parcel = pack(from.path(), Path::new("Dockerfile"))?;
        let text = parcel.dockerfile.ok_or("no Dockerfile")?;
        let mut whole = tempfile::tempfile()?;
        io::copy(&mut reopen(&parcel.files)?.chain(&*last("Dockerfile", &text)?), &mut whole)?;
        let unpacked = Command::new("tar").arg("-xC").arg(to.path()).stdin(reopen(&whole)?).output()?;
        assert!(unpacked.status.success() && unpacked.stderr.is_empty(), "{unpacked:?}");
        let compared =
            Command::new("diff").arg("-r").arg("--no-dereference").args([from.path(), to.path()]).output()?;
        assert!(compared.status.success(), "{compared:?}");
        let run = fs::metadata(to.path().join("run.sh"))?;
        assert_eq!((run.mode() & 0o777, run.mtime()), (0o755, TIME as i64));
        Ok(())
    }

    #[test]
    fn digest_depends_on_names_modes_and_contents_alone() -> Result {
        let (one, two) = (tempfile::tempdir()?, tempfile::tempdir()?);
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
        assert!(matches!(refused, Error::TooMuch { .. }), "{refused}");
        Ok(())
    }
}
