//! Writes a cache's files into a tar archive, compressed with zstd. An entry's name starts with its
//! [`super::Root`]. Files that could not be restored safely are left out and reported. Blocking.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use domain::{Capability, Release};
use rustix::fs::{FileType, OFlags, readlinkat};
use safe_fs::Folder;
use tar::{Builder, EntryType, Header};

use super::{CHUNK_BYTES, Error, Paths, Root, io_error};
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
    keeps_all_links: bool,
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
            keeps_all_links: true,
        })
    }

    /// Leaves out what nodes of that release would refuse to restore: before 0.5, links out of the workspace.
    #[must_use]
    pub fn readable_by(self, release: Release) -> Self {
        Self { keeps_all_links: release.has(Capability::CacheLinks), ..self }
    }

    pub fn finish(self) -> Result<(ArchiveSummary, W), Error> {
        let finish = || self.tar.into_inner()?.finish()?.finish()?.finish();
        Ok((self.summary, finish().map_err(io_error("write the archive"))?))
    }

    /// Adds the selected files of the workspace.
    pub fn add_workspace(&mut self, workspace: &Folder, paths: &Paths) -> Result<(), Error> {
        let globs = paths.globs(Root::Workspace);
        if globs.search_roots().is_empty() {
            return Ok(());
        }
        let root = workspace.open().map_err(io_error("open the workspace"))?;
        safe_fs::walk(root.as_fd(), |entry| {
            let chosen = globs.matches(entry.path);
            let name = Path::new(Root::Workspace.name()).join(entry.path);
            match entry.kind {
                FileType::Directory => {
                    if chosen {
                        self.add(&name, &mut header(EntryType::Directory, 0, 0o755, 0), io::empty())?;
                    }
                    return Ok(globs.may_match_below(entry.path));
                }
                _ if !chosen => {}
                FileType::RegularFile => {
                    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
                    let file = safe_fs::open_beneath(root.as_fd(), entry.path, flags)
                        .map_err(io_error(format!("open {}", entry.path.display())))?;
                    self.add_file(&name, File::from(file))?;
                }
                FileType::Symlink => {
                    let target = readlinkat(entry.directory, entry.name, Vec::new());
                    let target = target.map_err(|e| io_error("read a link")(e.into()))?;
                    let target = Path::new(std::ffi::OsStr::from_bytes(target.to_bytes())).to_owned();
                    match self.keeps_all_links || link_stays_inside(entry.path, &target) {
                        true => self.add_link(&name, EntryType::Symlink, &target)?,
                        false => self.summary.leave_out(entry.path, "it is a link out of the workspace"),
                    }
                }
                _ => self.summary.leave_out(entry.path, "it is neither a file, a directory nor a link"),
            }
            Ok(false)
        })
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
                    match self.keeps_all_links || root != Root::Workspace || link_stays_inside(&path, &target)
                    {
                        true => self.add_link(&name, EntryType::Symlink, &target)?,
                        false => self.summary.leave_out(&path, "it is a link out of the workspace"),
                    }
                }
                EntryType::Link => {
                    let target = entry.link_name().map_err(failed())?.unwrap_or_default().into_owned();
                    match below(&target).filter(|target| had.contains(target)) {
                        Some(target) => {
                            self.add_link(&name, EntryType::Link, &Path::new(root.name()).join(target))?;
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

    fn add_file(&mut self, name: &Path, file: File) -> Result<(), Error> {
        use std::os::unix::fs::MetadataExt;
        let found = file.metadata().map_err(io_error("read a file's metadata"))?;
        if !found.is_file() {
            self.summary.leave_out(name, "it is no longer a regular file");
            return Ok(());
        }
        let mtime = u64::try_from(found.mtime()).unwrap_or(0);
        let mut header = header(EntryType::Regular, found.len(), found.mode() & 0o777, mtime);
        // If the file grows during the copy, only the original length is stored. If it shrinks, the rest is
        // zeros, as with other archivers.
        let bytes = file.chain(io::repeat(0)).take(found.len());
        self.add(name, &mut header, BufReader::with_capacity(CHUNK_BYTES.min(found.len() as usize), bytes))
    }

    fn add_link(&mut self, name: &Path, kind: EntryType, target: &Path) -> Result<(), Error> {
        self.count(0)?;
        let mut header = header(kind, 0, 0o777, 0);
        self.tar
            .append_link(&mut header, name, target)
            .map_err(io_error(format!("archive {}", name.display())))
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

fn header(kind: EntryType, size: u64, mode: u32, mtime: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(mode);
    header.set_mtime(mtime);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// Builds a header with the original's owner, time and permissions, without the setuid, setgid and sticky
/// bits.
fn sanitized_header(of: &Header, kind: EntryType) -> io::Result<Header> {
    let mut kept = header(kind, 0, of.mode()? & 0o777, of.mtime()?);
    kept.set_uid(of.uid()?);
    kept.set_gid(of.gid()?);
    Ok(kept)
}

/// Returns whether a symlink at `path` stays inside its root directory. Examines only the text of `target`.
fn link_stays_inside(path: &Path, target: &Path) -> bool {
    let mut depth = path.components().count() as i64 - 1;
    target.components().all(|part| {
        depth += match part {
            Component::Normal(_) => 1,
            Component::CurDir => 0,
            Component::ParentDir => -1,
            Component::RootDir | Component::Prefix(_) => return false,
        };
        depth >= 0
    })
}
