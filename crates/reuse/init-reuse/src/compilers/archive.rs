//! Stores files of a directory as one object of the build cache, which is a tar archive.

use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::thread;
use std::time::SystemTime;

use job_protocol::tar::{self, Entry};

use super::build_cache::{BuildCache, warn};
use super::lent_trees::{self, Tree};

/// The node shares the objects in this folder only between runs of one job, and gives none to a fork.
pub(super) const FOLDER: &str = "troupe-downloads";
/// No more of a directory is kept, because its archive is a second copy on the job's disk.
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

/// Stores regular files. The archive is written in `temp` first.
pub(super) fn store(object: &str, directory: &Path, files: Files, temp: &Path) -> io::Result<()> {
    if size(&files) == 0 {
        return Ok(());
    }
    let mut archive = BufWriter::new(unnamed_file(temp)?);
    for (path, found) in files {
        let content = File::open(directory.join(&path))?;
        let entry = Entry {
            path,
            kind: tar::FILE,
            mode: found.mode() & 0o777,
            size: found.len(),
            ..Entry::default()
        };
        entry.write(content, &mut archive)?;
    }
    archive.write_all(&tar::END)?;
    let mut archive = archive.into_inner()?;
    let size = archive.stream_position()?;
    archive.rewind()?;
    BuildCache::from_environment().put(object, &mut archive, size)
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

fn unnamed_file(temp: &Path) -> io::Result<File> {
    let path = temp.join("troupe-archive");
    let file = File::options().read(true).write(true).create_new(true).open(&path)?;
    fs::remove_file(path).map(|()| file)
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
