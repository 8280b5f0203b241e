//! Stores the files of a zip that a job uploaded. Nothing in the zip is trusted. Blocking.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader};

use common::error::{Cause, with_context};
use domain::Pack;
use zip::read::{Config, ZipFileEntry, ZipReadOptions};
use zip::unstable::read::ZipIterable;

use super::pack::{Packer, ProgressCallback};
use super::{Error, Limits, bad_name, named};
use crate::blobs::Blobs;

/// Allowed size of the zip's central directory, per file. Bounds memory use, because entries can have long
/// comments and extra fields.
const DIRECTORY_BYTES_PER_FILE: u64 = 512;
const MIN_DIRECTORY_BYTES: u64 = 1 << 20;
/// The read buffer is small, because the reader seeks for each entry and every seek discards the buffer.
const BUFFER_BYTES: usize = 512;

/// Converts a zip into a stored artifact, keeping paths and modes. Directory entries are dropped, and a
/// symlink becomes a file that contains the link's target.
///
/// # Errors
/// [`Error::Io`] if this node cannot store the files. Any other error means that the zip is invalid or too
/// large.
pub fn pack_zip(zip: File, limits: Limits, blobs: &Blobs, watcher: ProgressCallback) -> Result<Pack, Error> {
    let mut zip = BufReader::with_capacity(BUFFER_BYTES, zip);
    let files = list(&mut zip, limits)?;
    let mut packer = Packer::new(blobs, limits, watcher)?;
    for (path, entry) in files {
        let mode = entry.unix_mode().filter(|mode| mode & 0o777 != 0 && !entry.is_symlink()).unwrap_or(0o644);
        let unreadable = |error: io::Error| bad_zip(with_context(path.as_str(), error));
        let file = entry.with_reader(&mut zip, ZipReadOptions::new()).map_err(|e| unreadable(e.into()))?;
        packer.add(&path, mode, file, unreadable)?;
    }
    packer.finish()
}

fn list(zip: &mut BufReader<File>, limits: Limits) -> Result<BTreeMap<String, ZipFileEntry<'static>>, Error> {
    let size = zip.get_ref().metadata().map_err(bad_zip)?.len();
    let limit = limits.files.saturating_mul(DIRECTORY_BYTES_PER_FILE).max(MIN_DIRECTORY_BYTES);
    let mut zip = ZipIterable::try_new(zip, Config::default()).map_err(bad_zip)?;
    let mut files = BTreeMap::new();
    let mut bytes = 0_u64;
    let mut compressed = 0_u64;
    for entry in zip.files().map_err(bad_zip)? {
        let entry = entry.map_err(bad_zip)?;
        if size.saturating_sub(entry.central_header_start()) > limit {
            return Err(Error::LimitExceeded { what: "the size of the zip's list of files in bytes", limit });
        }
        if entry.is_dir() {
            continue;
        }
        let path = entry.name().map_err(bad_zip)?.into_owned();
        let content = (entry.size(), entry.crc32());
        named::check_path(&path)?;
        bytes = bytes.saturating_add(entry.size());
        compressed = compressed.saturating_add(entry.compressed_size());
        if files.insert(path.clone(), entry).is_some_and(|other| (other.size(), other.crc32()) != content) {
            return Err(bad_name(&path, "two different files have this path"));
        }
        limits.check(files.len(), bytes)?;
    }
    if compressed > size {
        return Err(bad_zip("its files overlap"));
    }
    let both = files
        .keys()
        .flat_map(|path| path.match_indices('/').map(|(at, _)| &path[..at]))
        .find(|parent| files.contains_key(*parent));
    match both {
        Some(path) => Err(bad_name(path, "a file and a directory have this path")),
        None => Ok(files),
    }
}

fn bad_zip(why: impl Into<Cause>) -> Error {
    Error::BadZip { why: why.into() }
}
