//! The `joined` file records which cluster a node joined with a token. Such a node must never form a new
//! cluster.

use std::io;
use std::path::{Path, PathBuf};

use domain::ClusterId;

use crate::disk::{Disk, LocalDisk, atomic_file};
use crate::quarantine::REPAIR_HINT;

const FILE: &str = "joined";

/// The cluster that a node joined with a token, if any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JoinedCluster(pub Option<ClusterId>);

impl JoinedCluster {
    /// Reads the `joined` file, which is absent on nodes that did not join with a token. Blocking.
    pub(crate) fn read(disk: &dyn Disk, data_dir: &Path) -> io::Result<Self> {
        let path = joined_path(data_dir);
        let bytes = match atomic_file::read(disk, &path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self(None)),
            Err(error) => return Err(error),
        };

        let Ok(cluster) = String::from_utf8_lossy(&bytes).trim().parse() else {
            let why = format!("invalid cluster id in {}. {REPAIR_HINT}", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        };
        Ok(Self(Some(cluster)))
    }
}

/// Records durably that this node joined `cluster`, so that it never forms a cluster of its own. Blocking.
pub fn mark_joined(data_dir: &Path, cluster: ClusterId) -> io::Result<()> {
    atomic_file::write(&LocalDisk, &joined_path(data_dir), format!("{cluster}\n").as_bytes())
}

/// Returns the cluster that this data directory's node joined with a token, if any. Blocking.
pub fn joined_cluster(data_dir: &Path) -> io::Result<Option<ClusterId>> {
    JoinedCluster::read(&LocalDisk, data_dir).map(|joined| joined.0)
}

/// Deletes the id and the `joined` file of a worker that was removed, so that it can join as a new node.
/// Never call this for a peer, whose log belongs to its id. Blocking.
pub fn forget_join(data_dir: &Path) -> io::Result<()> {
    for path in [data_dir.join(crate::identity::FILE), joined_path(data_dir)] {
        if path.exists() {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn joined_path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}
