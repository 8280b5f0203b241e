//! Lists and reads the machine's files for the node, which decides what it wants of them.

use std::fs::{self, Metadata};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

use init_system::sys;
use job_protocol::agent_wire::{FileEntry, FileKind, Found};
use job_protocol::message::{self, Bytes};

use super::{cannot, paths};
use crate::spool::millis_since_1970;

const BUFFER_BYTES: usize = 64 * 1024;

/// Calls `answer` for each path. Its first error ends the answer.
fn answer_each<W: Write>(
    all: &[Bytes],
    mut to: W,
    answer: impl Fn(&Path, &mut W) -> io::Result<()>,
) -> io::Result<()> {
    let answered = all.iter().try_for_each(|path| answer(&paths::from_portable(path)?, &mut to));
    if let Err(error) = answered {
        message::send(&mut to, &Found::Failed { why: error.to_string() })?;
    }
    to.flush()
}

/// The job may remove files at any time.
fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

pub fn inspect(all: &[Bytes], to: impl Write) -> io::Result<()> {
    answer_each(all, to, |path, to| {
        if let Some(found) = unless_missing(fs::symlink_metadata(path)).map_err(cannot("find", path))? {
            message::send(to, &describe(path, Bytes::default(), &found))?;
        }
        message::send(to, &Found::End)
    })
}

pub fn list(directories: &[Bytes], to: impl Write) -> io::Result<()> {
    answer_each(directories, to, |directory, to| {
        let entries = unless_missing(fs::read_dir(directory)).map_err(cannot("list", directory))?;
        for entry in entries.into_iter().flatten() {
            let entry = entry.map_err(cannot("list", directory))?;
            let path = entry.path();
            if let Some(found) = unless_missing(entry.metadata()).map_err(cannot("find", &path))? {
                message::send(to, &describe(&path, paths::to_portable(entry.file_name().as_ref()), &found))?;
            }
        }
        message::send(to, &Found::End)
    })
}

fn kind_of(found: &Metadata) -> FileKind {
    match found.file_type() {
        kind if kind.is_symlink() => FileKind::Link,
        kind if kind.is_dir() => FileKind::Directory,
        kind if kind.is_file() => FileKind::File,
        _ => FileKind::Other,
    }
}

fn describe(path: &Path, name: Bytes, found: &Metadata) -> Found {
    let mut entry = FileEntry {
        name,
        kind: kind_of(found),
        followed_kind: kind_of(found),
        link_target: Bytes::default(),
        mode: paths::mode(found),
        size: found.len(),
        modified_ms: found.modified().map_or(0, millis_since_1970),
    };
    if entry.kind == FileKind::Link {
        entry.followed_kind = fs::metadata(path).map_or(FileKind::Other, |target| kind_of(&target));
        entry.link_target = paths::link_target(path);
    }
    Found::Entry { entry }
}

pub fn send_contents(all: &[Bytes], to: impl Write) -> io::Result<()> {
    let mut to = BufWriter::with_capacity(BUFFER_BYTES, to);
    for path in all {
        let opened = paths::from_portable(path)
            .and_then(|path| open_regular_file(&path).map_err(cannot("read", &path)));
        let (file, size) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                return message::send(&mut to, &Found::Failed { why: error.to_string() }).and(to.flush());
            }
        };
        message::send(&mut to, &Found::Content { size })?;
        // A file that shrinks meanwhile is filled with zeros, as other archivers do. A read that fails ends the channel.
        io::copy(&mut file.chain(io::repeat(0)).take(size), &mut to)?;
    }
    to.flush()
}

fn open_regular_file(path: &Path) -> io::Result<(fs::File, u64)> {
    let file = sys::open_without_waiting(path)?;
    let found = file.metadata()?;
    if found.is_file() { Ok((file, found.len())) } else { Err(io::Error::other("it is not a regular file")) }
}
