//! Writes a cache's files into a tar archive, compressed with zstd. An entry's name starts with its
//! [`super::Root`]. Files that could not be restored safely are left out and reported. Blocking.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, FileType, OFlags, Stat, fstat, readlinkat, statat};
use safe_fs::Folder;
use tar::{Builder, EntryType, Header};

use super::{CHUNK_BYTES, Error, Paths, Root, io_error, times};
use crate::artifacts::threads::WriteBehind;

/// zstd's compression level; GitHub uses the same.
const ZSTD_LEVEL: i32 = 3;
/// Maximum number of skipped files that the summary names.
const MAX_REPORTED_PATHS: usize = 10;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum number of files, directories and links.
    pub entries: u64,
    /// Maximum total size of the files.
    pub bytes: u64,
    /// Maximum ratio of content to archive size. Applies to content over 256 MiB.
    pub ratio: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveSummary {
    /// Number of files, directories and links.
    pub entries: u64,
    /// Total size of the files.
    pub bytes: u64,
    /// The first few skipped files, each with the reason.
    pub left_out: Vec<String>,
    pub left_out_count: u64,
}

impl ArchiveSummary {
    fn leave_out(&mut self, path: &Path, why: &str) {
        self.left_out_count += 1;
        if self.left_out.len() < MAX_REPORTED_PATHS {
            self.left_out.push(format!("{}: {why}", path.display()));
        }
    }
}

pub struct Archive<W: Write> {
    /// Reading files, compressing and writing the output each run on their own thread.
    tar: Builder<WriteBehind<zstd::Encoder<'static, WriteBehind<W>>>>,
    limits: Limits,
    summary: ArchiveSummary,
    /// The first name in the archive of each file that has several, by its root, device and inode.
    linked: HashMap<(Root, u64, u64), PathBuf>,
}

impl<W: Write + Send + 'static> Archive<W> {
    /// Starts an archive that is written to `to`.
    ///
    /// # Errors
    /// [`Error::Io`] if the compressor or its threads cannot be started.
    pub fn new(to: W, limits: Limits) -> Result<Self, Error> {
        let begin = || {
            WriteBehind::new(zstd::Encoder::new(WriteBehind::new(to, CHUNK_BYTES)?, ZSTD_LEVEL)?, CHUNK_BYTES)
        };
        let encoder = begin().map_err(io_error("begin to compress"))?;
        Ok(Self {
            tar: Builder::new(encoder),
            limits,
            summary: ArchiveSummary::default(),
            linked: HashMap::new(),
        })
    }

    pub fn finish(self) -> Result<(ArchiveSummary, W), Error> {
        let finish = || self.tar.into_inner()?.finish()?.finish()?.finish();
        Ok((self.summary, finish().map_err(io_error("write the archive"))?))
    }

    /// Adds the selected files of a folder that this machine can open.
    pub fn add_folder(&mut self, root: Root, folder: &Folder, paths: &Paths) -> Result<(), Error> {
        let globs = paths.globs(root);
        if globs.search_roots().is_empty() {
            return Ok(());
        }

        let top = folder.open().map_err(io_error(format!("open the {}", root.name())))?;
        safe_fs::walk(top.as_fd(), |entry| {
            if globs.matches(entry.path) {
                self.add_entry(root, top.as_fd(), entry)?;
            }
            Ok(entry.kind == FileType::Directory && globs.may_match_below(entry.path))
        })
    }

    fn add_entry(
        &mut self,
        root: Root,
        top: BorrowedFd<'_>,
        entry: &safe_fs::Entry<'_>,
    ) -> Result<(), Error> {
        let name = Path::new(root.name()).join(entry.path);
        let failed =
            |source: io::Error| Error::Io { action: format!("read {}", entry.path.display()), source };
        let header = |kind| {
            let found = statat(entry.directory, entry.name, AtFlags::SYMLINK_NOFOLLOW);
            found.map(|found| header_from_stat(kind, &found)).map_err(|error| failed(error.into()))
        };

        match entry.kind {
            FileType::Directory => self.add(&name, &mut header(EntryType::Directory)?, io::empty()),
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
                let file = safe_fs::open_beneath(top, entry.path, flags).map_err(failed)?;
                self.add_file(root, name, File::from(file))
            }
            FileType::Symlink => {
                let target =
                    readlinkat(entry.directory, entry.name, Vec::new()).map_err(|e| failed(e.into()))?;
                let target = Path::new(std::ffi::OsStr::from_bytes(target.to_bytes()));
                self.add_link(&name, header(EntryType::Symlink)?, target)
            }
            _ => {
                self.summary.leave_out(entry.path, "it is neither a file, a directory nor a link");
                Ok(())
            }
        }
    }

    /// Adds the matching files from a tar archive that the container engine exported. `head` is the exported
    /// path, relative to `root`.
    pub fn add_container(
        &mut self,
        tar: impl Read,
        root: Root,
        head: &str,
        paths: &Paths,
    ) -> Result<(), Error> {
        let globs = paths.globs(root);
        // The container engine's entry names start with the last component of the requested path.
        let above = Path::new(head).parent().unwrap_or(Path::new("")).to_owned();
        let strip = usize::from(head.is_empty());
        let below = |name: &Path| -> Option<PathBuf> {
            let parts: Vec<_> =
                name.components().filter(|part| *part != Component::CurDir).skip(strip).collect();
            let plain = parts.iter().all(|part| matches!(part, Component::Normal(_)));
            plain.then(|| above.join(parts.iter().collect::<PathBuf>()))
        };
        let mut had = BTreeSet::new();
        let mut tar = tar::Archive::new(tar);
        let failed = || io_error("read files of the container");
        for entry in tar.entries().map_err(failed())? {
            let mut entry = entry.map_err(failed())?;
            let named = entry.path().map_err(failed())?.into_owned();
            let Some(path) = below(&named).filter(|path| globs.matches(path)) else { continue };
            if path.as_os_str().is_empty() {
                continue;
            }
            let name = Path::new(root.name()).join(&path);
            let kind = entry.header().entry_type();
            let mut header = sanitized_header(entry.header(), kind).map_err(failed())?;
            match kind {
                EntryType::Directory => self.add(&name, &mut header, io::empty())?,
                EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                    header.set_entry_type(EntryType::Regular);
                    header.set_size(entry.size());
                    self.add(&name, &mut header, &mut entry)?;
                    had.insert(path);
                }
                EntryType::Symlink => {
                    let target = entry.link_name().map_err(failed())?.unwrap_or_default().into_owned();
                    self.add_link(&name, header, &target)?;
                }
                EntryType::Link => {
                    let target = entry.link_name().map_err(failed())?.unwrap_or_default().into_owned();
                    match below(&target).filter(|target| had.contains(target)) {
                        Some(target) => {
                            self.add_link(&name, header, &Path::new(root.name()).join(target))?;
                        }
                        None => {
                            self.summary.leave_out(&path, "it is a link to a file that is not in the cache")
                        }
                    }
                }
                _ => self.summary.leave_out(&path, "it is neither a file, a directory nor a link"),
            }
        }
        Ok(())
    }

    fn add_file(&mut self, root: Root, name: PathBuf, file: File) -> Result<(), Error> {
        let found = fstat(&file).map_err(|error| io_error("read a file's metadata")(error.into()))?;
        if FileType::from_raw_mode(found.st_mode) != FileType::RegularFile {
            self.summary.leave_out(&name, "it is no longer a regular file");
            return Ok(());
        }

        if found.st_nlink > 1 {
            let first = self.linked.entry((root, found.st_dev, found.st_ino)).or_insert_with(|| name.clone());
            if *first != name {
                let first = first.clone();
                return self.add_link(&name, header_from_stat(EntryType::Link, &found), &first);
            }
        }

        let size = found.st_size as u64;
        let mut header = header_from_stat(EntryType::Regular, &found);
        header.set_size(size);
        // If the file grows during the copy, only the original length is stored. If it shrinks, the rest is
        // zeros, as with other archivers.
        let bytes = file.chain(io::repeat(0)).take(size);
        self.add(&name, &mut header, BufReader::with_capacity(CHUNK_BYTES.min(size as usize), bytes))
    }

    fn add_link(&mut self, name: &Path, mut header: Header, target: &Path) -> Result<(), Error> {
        self.count(0)?;
        let appended = append_link(&mut self.tar, &mut header, name, target);
        appended.map_err(io_error(format!("archive {}", name.display())))
    }

    fn add(&mut self, name: &Path, header: &mut Header, data: impl Read) -> Result<(), Error> {
        self.count(header.size().map_err(io_error("read a size"))?)?;
        self.tar.append_data(header, name, data).map_err(io_error(format!("archive {}", name.display())))
    }

    fn count(&mut self, bytes: u64) -> Result<(), Error> {
        self.summary.entries += 1;
        self.summary.bytes = self.summary.bytes.saturating_add(bytes);
        let Limits { entries, bytes, .. } = self.limits;
        if self.summary.entries > entries {
            return Err(Error::LimitExceeded { what: "the number of files", limit: entries });
        }
        match self.summary.bytes > bytes {
            true => Err(Error::LimitExceeded { what: "the number of bytes", limit: bytes }),
            false => Ok(()),
        }
    }
}

/// Keeps `target` byte for byte. [`Builder::append_link`] would drop its `.` parts and doubled slashes.
pub(super) fn append_link(
    tar: &mut Builder<impl Write>,
    header: &mut Header,
    name: &Path,
    target: &Path,
) -> io::Result<()> {
    let target = target.as_os_str().as_bytes();
    let room = header.as_old().linkname.len();
    if target.len() > room {
        let mut long = empty_header(EntryType::GNULongLink, 0o644, 0, 0);
        long.set_size(target.len() as u64 + 1);
        tar.append_data(&mut long, "@LongLink", Read::chain(target, io::repeat(0).take(1)))?;
    }

    header.set_link_name_literal(&target[..target.len().min(room)])?;
    tar.append_data(header, name, io::empty())
}

/// Leaves out the setuid, setgid and sticky bits.
fn empty_header(kind: EntryType, mode: u32, user: u64, group: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(0);
    header.set_mode(mode & 0o777);
    header.set_uid(user);
    header.set_gid(group);
    header
}

fn header_from_stat(kind: EntryType, found: &Stat) -> Header {
    let mut header = empty_header(kind, found.st_mode, found.st_uid.into(), found.st_gid.into());
    times::write(&mut header, found.st_mtime, found.st_mtime_nsec as _);
    header
}

fn sanitized_header(of: &Header, kind: EntryType) -> io::Result<Header> {
    let mut kept = empty_header(kind, of.mode()?, of.uid()?, of.gid()?);
    kept.set_mtime(of.mtime()?);
    Ok(kept)
}
