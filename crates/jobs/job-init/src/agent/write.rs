//! Applies the node's changes to the machine's files.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use init_system::sys;
use job_protocol::agent_wire::{Change, MAX_NODE_MESSAGE, Written};
use job_protocol::message::{self, Bytes};

use super::chunks::ChunkStore;
use super::directories::remove;
use super::{LinkPlace, cannot, paths};

const BUFFER_BYTES: usize = 256 * 1024;

struct ChangeWriter<'a, R> {
    from: BufReader<R>,
    chunks: &'a ChunkStore,
    /// Links wait until their targets exist, because Windows has one kind for files and one for directories.
    links: Vec<(PathBuf, Bytes)>,
    plain_links: u32,
}

pub fn apply(from: impl Read, chunks: &ChunkStore) -> Written {
    let from = BufReader::with_capacity(BUFFER_BYTES, from);
    let mut writer = ChangeWriter { from, chunks, links: Vec::new(), plain_links: 0 };
    match writer.apply_all() {
        Ok(()) => Written::Done { plain_links: writer.plain_links },
        Err(error) => Written::Failed { why: error.to_string() },
    }
}

impl<R: Read> ChangeWriter<'_, R> {
    fn apply_all(&mut self) -> io::Result<()> {
        loop {
            match message::receive(&mut self.from, MAX_NODE_MESSAGE)? {
                Change::Directory { path } => create_directory(&paths::from_portable(&path)?)?,
                Change::File { path, mode, modified_ms, size } => write_file(&path, mode, |file| {
                    if io::copy(&mut self.from.by_ref().take(size), file)? < size {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                    let modified = UNIX_EPOCH.checked_add(Duration::from_millis(modified_ms));
                    modified.filter(|_| modified_ms > 0).map_or(Ok(()), |time| file.set_modified(time))
                })?,
                Change::Chunk { id } => self.chunks.add(&id, &mut self.from)?,
                Change::FileOfChunks { path, mode, chunks } => write_file(&path, mode, |file| {
                    chunks.iter().try_for_each(|id| file.write_all(&self.chunks.read(id)?))
                })?,
                Change::Link { path, target } => self.links.push((paths::from_portable(&path)?, target)),
                Change::HardLink { path, target } => {
                    let path = paths::from_portable(&path)?;
                    make_room(&path)?;
                    fs::hard_link(paths::from_portable(&target)?, &path).map_err(cannot("create", &path))?;
                }
                // A file that Windows cannot have needs no removal.
                Change::Remove { path } => {
                    paths::from_portable(&path).map_or(Ok(()), |path| remove(&path))?
                }
                Change::RemoveIfEmpty { path } => drop(paths::from_portable(&path).and_then(fs::remove_dir)),
                Change::Empty { path } => empty(&paths::from_portable(&path)?)?,
                Change::RefreshIndex { path } => {
                    self.create_links(LinkPlace::Checkout)?;
                    refresh_index(&paths::from_portable(&path)?, self.plain_links > 0)?;
                }
                Change::Last => return self.create_links(LinkPlace::Other),
            }
        }
    }

    fn create_links(&mut self, place: LinkPlace) -> io::Result<()> {
        for (path, target) in self.links.drain(..) {
            make_room(&path)?;
            self.plain_links +=
                u32::from(!paths::create_link(&path, &target, place).map_err(cannot("create", &path))?);
        }
        Ok(())
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    if !path.is_dir() {
        remove(path)?;
    }
    fs::create_dir_all(path).map_err(cannot("create", path))
}

/// A link is replaced and not followed: it may be from the repository, and lead to files that are not the job's.
fn empty(directory: &Path) -> io::Result<()> {
    if directory.is_symlink() {
        remove(directory)?;
    }
    create_directory(directory)?;
    fs::read_dir(directory)?.try_for_each(|entry| remove(&entry?.path()))
}

fn make_room(path: &Path) -> io::Result<()> {
    remove(path)?;
    path.parent().map_or(Ok(()), |parent| fs::create_dir_all(parent).map_err(cannot("create", parent)))
}

fn write_file(path: &Bytes, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let path = paths::from_portable(path)?;
    let mut file = File::create_new(&path).or_else(|_| {
        make_room(&path)?;
        File::create_new(&path).map_err(cannot("create", &path))
    })?;
    sys::set_mode(&path, mode).and_then(|()| fill(&mut file)).map_err(cannot("write", &path))
}

/// Without this, `git diff-index` would report every file as changed. A machine without git needs none of it.
fn refresh_index(checkout: &Path, has_plain_links: bool) -> io::Result<()> {
    if has_plain_links {
        File::options()
            .append(true)
            .open(checkout.join(".git/config"))?
            .write_all(b"[core]\n\tsymlinks = false\n")?;
    }
    let mut git = Command::new("git");
    git.args(["update-index", "-q", "--refresh"]).current_dir(checkout);
    drop(git.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status());
    Ok(())
}
