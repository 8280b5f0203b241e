//! A node's id: created once for an empty data directory, kept there forever, and never reused.

use std::io;
use std::path::{Path, PathBuf};

use domain::NodeId;
use rand::Rng;

use crate::disk::{Disk, atomic_file};
use crate::planted::{self, Bug};
use crate::quarantine::REPAIR_HINT;
use crate::random::Random;

pub(crate) const FILE: &str = "node-id";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("data directory: {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("invalid node id in {}. {REPAIR_HINT}", path.display())]
    Damaged { path: PathBuf },
    #[error("{} is missing, but the node has a log. Put the file back if you have it. {REPAIR_HINT}", path.display())]
    Missing { path: PathBuf },
}

/// Reads the node's id. For a new data directory, generates 63 random bits and syncs them to disk first.
///
/// # Errors
/// Fails if the id file is damaged, or is missing although a log exists. A new id is never generated in these
/// cases, because the existing log belongs to the old id.
pub fn load_or_create(disk: &dyn Disk, data_dir: &Path) -> Result<NodeId, Error> {
    let path = data_dir.join(FILE);
    let bytes = match atomic_file::read(disk, &path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return create(disk, data_dir, path),
        Err(source) => return Err(Error::Io { action: "read", path, source }),
    };

    let text = std::str::from_utf8(&bytes).ok();
    text.and_then(|text| text.trim().parse().ok()).ok_or(Error::Damaged { path })
}

/// Generates an id and writes it to `path`, unless the data directory already has a log.
fn create(disk: &dyn Disk, data_dir: &Path, path: PathBuf) -> Result<NodeId, Error> {
    let has_log = disk.list(&data_dir.join("log")).is_ok_and(|files| !files.is_empty());
    if has_log {
        return Err(Error::Missing { path });
    }

    let random = NodeId(Random.next_u64() >> 1);
    let id = if planted::is(Bug::ReuseId) { id_from_path(data_dir) } else { random };

    let failed = |action, source| Error::Io { action, path: path.clone(), source };
    atomic_file::make_dir(disk, data_dir).map_err(|source| failed("create", source))?;
    // Write atomically, so that a crash cannot leave a partial id.
    atomic_file::write(disk, &path, format!("{id}\n").as_bytes())
        .map_err(|source| failed("write", source))?;
    Ok(id)
}

/// Always returns the same id for a directory. Only [`Bug::ReuseId`] uses it.
fn id_from_path(data_dir: &Path) -> NodeId {
    NodeId(u64::from(crc32fast::hash(data_dir.as_os_str().as_encoded_bytes())))
}
