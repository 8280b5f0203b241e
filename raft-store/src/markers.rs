//! Marker files that distinguish a new node from a member that lost its log and vote. Such a member must not
//! restart as a new node under its old id, because it could vote twice in one term.
//!
//! The *founders* are the nodes with which this node may form a new cluster. Their list is the file `begins`.
//! It is written before the list is shown to other nodes, and is never deleted: a node that has voted but has
//! no log yet uses it to decide whose links to accept. The `member` file exists once the node has a vote or a
//! log.

use std::io;
use std::path::Path;

use crate::disk::{Disk, atomic_file};
use crate::quarantine::REPAIR_HINT;

pub const FOUNDERS_FILE: &str = "begins";
const MEMBER_FILE: &str = "member";

/// Reads the ids of the nodes with which this node may form a cluster. Returns an empty list if the node has
/// not seen a complete set yet. Blocking.
pub fn load_founders(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<u64>> {
    let Some(bytes) = read_if_present(disk, &data_dir.join(FOUNDERS_FILE))? else { return Ok(Vec::new()) };

    let invalid = |_| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("invalid node id in {FOUNDERS_FILE}. {REPAIR_HINT}"),
        )
    };
    String::from_utf8_lossy(&bytes)
        .lines()
        .map(|line| u64::from_str_radix(line, 16).map_err(invalid))
        .collect()
}

/// Writes the founding nodes' ids to disk atomically. Blocking.
pub fn save_founders(disk: &dyn Disk, data_dir: &Path, nodes: &[u64]) -> io::Result<()> {
    let text: String = nodes.iter().map(|id| format!("{id:016x}\n")).collect();
    atomic_file::write(disk, &data_dir.join(FOUNDERS_FILE), text.as_bytes())
}

/// Whether this node ever had a log. Blocking.
pub fn is_marked_as_member(disk: &dyn Disk, data_dir: &Path) -> io::Result<bool> {
    read_if_present(disk, &data_dir.join(MEMBER_FILE)).map(|mark| mark.is_some())
}

/// Records that this node has a log. Blocking.
pub fn mark_as_member(disk: &dyn Disk, data_dir: &Path) -> io::Result<()> {
    if is_marked_as_member(disk, data_dir)? {
        return Ok(());
    }
    atomic_file::write(disk, &data_dir.join(MEMBER_FILE), b"this node has a log and a vote\n")
}

fn read_if_present(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match atomic_file::read(disk, path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
