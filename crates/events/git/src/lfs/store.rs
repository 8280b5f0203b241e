//! The node's cache of large files, named by digest. Each file's digest is verified when it is read.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use tokio_util::sync::CancellationToken;

use super::pointer::Object;
use crate::remove_old_files;

/// A partial download older than this was left by a killed process.
const MAX_PARTIAL_AGE: Duration = Duration::from_secs(24 * 3600);
/// Buffer size for copying a cached file, in bytes.
const CHUNK: usize = 256 * 1024;

#[derive(Debug, Clone)]
pub(super) struct ObjectCache(PathBuf);

impl ObjectCache {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self(directory)
    }

    /// Returns the objects that are not cached, or are cached with the wrong size. Marks the other objects as
    /// used, and creates the cache directory if needed.
    pub(super) fn missing(&self, wanted: &[Object]) -> io::Result<Vec<Object>> {
        fs::create_dir_all(&self.0)?;
        let mut missing = Vec::new();
        for object in wanted {
            match self.open(object)? {
                Some(cached) => cached.set_modified(SystemTime::now())?,
                None => missing.push(object.clone()),
            }
        }
        Ok(missing)
    }

    /// Creates a temporary file for a download. The file is deleted unless it is passed to
    /// [`ObjectCache::keep`].
    pub(super) fn temp_file(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::new_in(&self.0)
    }

    /// Moves a downloaded file into the cache. The caller must have verified it and synced it to disk.
    pub(super) fn keep(&self, object: &Object, file: NamedTempFile) -> io::Result<()> {
        let at = self.object_path(object);
        fs::create_dir_all(at.parent().unwrap_or(&self.0))?;
        file.persist(at).map(drop).map_err(|error| error.error)
    }

    /// Copies a cached object into an existing file. If the cached copy is damaged, deletes it and returns
    /// false.
    pub(super) fn write(&self, object: &Object, to: &Path, stop: &CancellationToken) -> io::Result<bool> {
        let Some(mut cached) = self.open(object)? else { return Ok(false) };
        let mut to = fs::OpenOptions::new().write(true).truncate(true).open(to)?;
        let mut digest = Sha256::new();
        let mut size = 0;
        let mut chunk = vec![0; CHUNK];
        while size <= object.size {
            if stop.is_cancelled() {
                return Err(io::Error::other("the checkout was cancelled"));
            }
            let read = cached.read(&mut chunk)?;
            if read == 0 {
                break;
            }
            size += read as u64;
            digest.update(&chunk[..read]);
            to.write_all(&chunk[..read])?;
        }
        let is_intact = size == object.size && hex::encode(digest.finalize()) == object.oid;
        if !is_intact {
            match fs::remove_file(self.object_path(object)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => tracing::warn!(oid = object.oid, "deleted a damaged large file from the cache"),
            }
        }
        Ok(is_intact)
    }

    /// Removes files that have not been used within `max_age`, and partial downloads left by killed
    /// processes.
    pub(super) fn remove_old(&self, max_age: Duration) -> io::Result<()> {
        for first in directories(&self.0)? {
            for second in directories(&first)? {
                remove_old_files(&second, max_age)?;
            }
        }
        remove_old_files(&self.0, MAX_PARTIAL_AGE)
    }

    /// Opens a cached object. Returns None if it is missing or has the wrong size.
    fn open(&self, object: &Object) -> io::Result<Option<File>> {
        match File::open(self.object_path(object)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            cached => {
                let cached = cached?;
                Ok((cached.metadata()?.len() == object.size).then_some(cached))
            }
        }
    }

    fn object_path(&self, object: &Object) -> PathBuf {
        self.0.join(&object.oid[..2]).join(&object.oid[2..4]).join(&object.oid)
    }
}

fn directories(new: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(new) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.push(entry.path());
        }
    }
    Ok(found)
}
