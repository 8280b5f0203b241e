//! Frees disk space on a host that is short of it, and tells the node what is still wrong there.

use std::path::Path;
use std::{fs, io};

use init_system::sys::{self, DiskSpace};
use job_protocol::disk::is_disk_failure;
use job_protocol::host_report::HostTrouble;

use super::cannot;
use super::chunks::ChunkStore;
use super::directories::AgentDirectory;

/// Inodes count as on a node (docs/operations/resource-limits.md). The agent cannot use the crate that has that rule.
const BYTES_PER_INODE: u64 = 16 * 1024;
const MAX_FREE_INODES_DIVISOR: u64 = 20;

/// Prints the names of the machines, and then the host's troubles.
pub fn print(root: &AgentDirectory, min_free_mib: u64) -> io::Result<()> {
    let machines = root.machines()?;
    machines.iter().for_each(|(name, _)| println!("{name}"));
    for path in root.sweep_leftovers() {
        println!("{}", HostTrouble::Leftover { path: path.display().to_string() });
    }
    let disk = sys::disk_space(&root.0).map_err(cannot("measure the disk of", &root.0))?;
    // A small disk, such as that of a board, could never have the whole minimum free.
    let min_free_bytes = min_free_mib.saturating_mul(1 << 20).min(disk.total_bytes / 2);
    let has_free =
        |bytes| sys::disk_space(&root.0).is_ok_and(|disk| has_room(&disk, bytes)) && can_write(&root.0);
    if has_free(min_free_bytes) {
        return Ok(());
    }
    if !has_free(min_free_bytes / 2) {
        for (machine, directory) in machines {
            match takes_more_than(&directory, min_free_bytes) {
                true => println!("{}", HostTrouble::Filled { machine }),
                false => println!("{}", HostTrouble::Starved { machine }),
            }
        }
    }
    let is_idle = || root.machines().is_ok_and(|all| all.is_empty());
    ChunkStore::new(root).evict_until(|| has_free(min_free_bytes.saturating_mul(2)), is_idle);
    if !has_free(min_free_bytes) {
        println!("{}", HostTrouble::NoRoom { min_free_bytes });
    }
    Ok(())
}

fn has_room(disk: &DiskSpace, bytes: u64) -> bool {
    let inodes = (bytes / BYTES_PER_INODE).min(disk.total_inodes / MAX_FREE_INODES_DIVISOR);
    disk.free_bytes >= bytes && disk.free_inodes >= inodes
}

/// The free space shows neither a user's quota, nor that the disk has become read-only.
fn can_write(directory: &Path) -> bool {
    let probe = directory.join(format!("probe-{}", std::process::id()));
    let written = fs::write(&probe, [0; 4096]);
    drop(fs::remove_file(probe));
    !written.is_err_and(|error| is_disk_failure(&error))
}

/// Follows no links, and leaves out what it may not read.
fn takes_more_than(top: &Path, limit: u64) -> bool {
    let mut bytes = 0u64;
    let mut directories = vec![top.to_owned()];
    while let Some(directory) = directories.pop().filter(|_| bytes <= limit) {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            bytes = bytes.saturating_add(found.len());
            directories.extend(found.is_dir().then(|| entry.path()));
        }
    }
    bytes > limit
}
