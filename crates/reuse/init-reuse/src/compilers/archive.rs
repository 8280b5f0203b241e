//! Stores files of a directory as one object of the build cache, which is a tar archive.

use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::thread;
use std::time::SystemTime;

use job_protocol::tar::{self, Entry};

use super::build_cache::{BuildCache, warn};
use super::lent_trees::{self, Tree};

/// The node shares the objects in this folder only between runs of one job, and gives none to a fork.
pub(super) const FOLDER: &str = "troupe-downloads";
/// No more of a directory is kept, because a job's result waits until it is stored.
pub(super) const MAX_BYTES: u64 = 2 << 30;

/// Files by their paths in a directory.
pub(super) type Files = Vec<(PathBuf, Metadata)>;

/// Gets the object's files beside `directory`, and returns the paths of its files, which get the time `modified`. `place`
/// moves only a whole copy there, because files refer to each other.
pub(super) fn fetch(
    object: &str,
    directory: &Path,
    modified: SystemTime,
    place: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<Vec<PathBuf>> {
    let list_and_place = |tree: &Path| {
        let paths = list(tree)?.into_iter().map(|(path, _)| path).collect();
        fs::create_dir_all(directory.parent().unwrap_or(directory))?;
        place(tree).map(|()| paths).inspect_err(|error| warn(&format!("restore {object}"), error))
    };
    let borrowed = lent_trees::borrow(Tree::Directory(object, modified), directory, list_and_place);
    borrowed.unwrap_or_else(|| download(object, directory, modified, place))
}

fn download(
    object: &str,
    directory: &Path,
    modified: SystemTime,
    place: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<Vec<PathBuf>> {
    let draft = directory.with_extension("troupe");
    let (reader, mut writer) = io::pipe()?;
    let name = object.to_owned();
    let download =
        thread::Builder::new().spawn(move || BuildCache::from_environment().get(&name, &mut writer))?;
    let unpacked = unpack(BufReader::new(reader), &draft, modified);
    let placed = match download.join() {
        Ok(true) => unpacked.and_then(|paths| place(&draft).map(|()| paths)),
        _ if unpacked.as_ref().is_ok_and(Vec::is_empty) => return Err(io::ErrorKind::NotFound.into()),
        _ => unpacked.and(Err(io::ErrorKind::UnexpectedEof.into())),
    };
    let _already_moved = fs::remove_dir_all(&draft);
    placed.inspect_err(|error| warn(&format!("restore {object}"), error))
}

fn unpack(mut archive: impl Read, to: &Path, modified: SystemTime) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    while let Some(entry) = Entry::read(&mut archive)? {
        let is_inside = entry.path.components().all(|part| matches!(part, Component::Normal(_)));
        if entry.kind != tar::FILE || !is_inside {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let path = to.join(&entry.path);
        fs::create_dir_all(path.parent().unwrap_or(to))?;
        let mut file = File::options().write(true).create_new(true).mode(entry.mode & 0o777).open(path)?;
        entry.copy_content(&mut archive, &mut file)?;
        file.set_modified(modified)?;
        paths.push(entry.path);
    }
    // The download must be able to write the archive's end.
    io::copy(&mut archive, &mut io::sink())?;
    Ok(paths)
}

/// Stores regular files.
pub(super) fn store(object: &str, directory: &Path, files: Files) -> io::Result<()> {
    if size(&files) == 0 {
        return Ok(());
    }
    let entries: Vec<Entry> = files.into_iter().map(to_entry).collect();
    let length = packed_length(&entries)?;

    let (mut reader, writer) = io::pipe()?;
    let directory = directory.to_owned();
    let packing = thread::Builder::new().spawn(move || pack(&entries, &directory, BufWriter::new(writer)))?;
    let sent = BuildCache::from_environment().put(object, &mut reader, length);
    drop(reader);

    match packing.join() {
        // A broken pipe only follows from a failed request.
        Ok(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => sent,
    }
}

fn to_entry((path, found): (PathBuf, Metadata)) -> Entry {
    Entry { path, kind: tar::FILE, mode: found.mode() & 0o777, size: found.len(), ..Entry::default() }
}

fn pack(entries: &[Entry], directory: &Path, mut archive: impl Write) -> io::Result<()> {
    for entry in entries {
        entry.write(File::open(directory.join(&entry.path))?, &mut archive)?;
    }
    archive.write_all(&tar::END)?;
    archive.flush()
}

/// Returns how many bytes [`pack`] writes.
fn packed_length(entries: &[Entry]) -> io::Result<u64> {
    let mut length = tar::END.len() as u64;
    for entry in entries {
        let mut header = Vec::new();
        Entry { path: entry.path.clone(), ..Entry::default() }.write(io::empty(), &mut header)?;
        length += header.len() as u64 + entry.size.next_multiple_of(tar::BLOCK as u64);
    }
    Ok(length)
}

pub(super) fn size(files: &Files) -> u64 {
    files.iter().map(|(_, found)| found.len()).sum()
}

/// Takes the largest files out of the list until the rest fits in [`MAX_BYTES`], and returns them.
pub(super) fn take_excess(files: &mut Files) -> Files {
    files.sort_by_cached_key(|(path, found)| (found.len(), path.clone()));
    let mut bytes = 0;
    let first = files.iter().position(|(_, found)| {
        bytes += found.len();
        bytes > MAX_BYTES
    });
    first.map_or_else(Files::new, |first| files.split_off(first))
}

/// Lists everything but directories, and follows no link. A missing directory has nothing.
pub(super) fn list(directory: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    let mut left = Vec::from_iter(directory.is_dir().then(PathBuf::new));
    while let Some(below) = left.pop() {
        for entry in fs::read_dir(directory.join(&below))? {
            let entry = entry?;
            let path = below.join(entry.file_name());
            match entry.metadata()? {
                found if found.is_dir() => left.push(path),
                found => files.push((path, found)),
            }
        }
    }
    Ok(files)
}

pub(super) fn has_entries(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_length_is_that_of_the_archive() {
        let directory = tempfile::tempdir().unwrap();
        for (name_length, size) in [(1, 0), (100, 1), (101, 512), (255, 513)] {
            fs::write(directory.path().join("a".repeat(name_length)), vec![1; size]).unwrap();
        }
        let entries: Vec<Entry> = list(directory.path()).unwrap().into_iter().map(to_entry).collect();

        let mut archive = Vec::new();
        pack(&entries, directory.path(), &mut archive).unwrap();
        assert_eq!(packed_length(&entries).unwrap(), archive.len() as u64);
    }

    #[test]
    fn damaged_archive_is_refused() {
        let to = tempfile::tempdir().unwrap();
        let to = to.path();
        let file = |path: &str, mode: u32, content: &[u8]| {
            let size = content.len() as u64;
            let mut archive = Vec::new();
            let entry = Entry { path: path.into(), kind: tar::FILE, mode, size, ..Entry::default() };
            entry.write(content, &mut archive).unwrap();
            archive
        };
        let cut = file("a", 0o644, b"xy")[..=tar::BLOCK].to_vec();
        for archive in [file("../a", 0o644, b"x"), file("/a", 0o644, b"x"), cut, b"1 a\nx".to_vec()] {
            assert!(unpack(&archive[..], to, SystemTime::now()).is_err(), "{archive:?}");
        }
        let archive = [file("e/b c", 0o644, b"\n\n"), file("d", 0o4700, b"")].concat();
        unpack(&archive[..], to, SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(fs::read(to.join("e/b c")).unwrap(), b"\n\n");
        let program = to.join("d").metadata().unwrap();
        assert_eq!((program.mode() & 0o7777, program.mtime()), (0o700, 0));
    }
}
