//! Jobs that try to write more than their node's disk holds. Pure.
//!
//! Run them only on nodes with [`crate::cluster::Plan::small_disks`].

use serde_json::{Value, json};

/// The name of their runs.
pub const NAME: &str = "filler";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filling {
    /// One file, faster than a node can notice.
    Burst,
    /// Ignores failed writes, and then never ends by itself.
    Stubborn,
    /// A file that is open, but has no name.
    Deleted,
    Log,
    /// Empty files. Needs [`crate::small_disk::SmallDisk::leave_inodes`] with at most 20,000.
    Inodes,
}

impl Filling {
    /// Returns a script that writes twice as much as a disk of this size holds, below its working directory.
    #[must_use]
    pub fn script(self, disk_mib: u64) -> String {
        let bytes = 2 * (disk_mib << 20);
        match self {
            Self::Burst => format!("head -c {bytes} /dev/zero >filler"),
            Self::Stubborn => format!("head -c {bytes} /dev/zero >filler || true; sleep 600"),
            Self::Deleted => {
                format!("exec 3>filler; rm filler; head -c {bytes} /dev/zero >&3 || true; sleep 600")
            }
            Self::Log => format!("yes 'a line of a very talkative build' | head -c {bytes}; sleep 600"),
            Self::Inodes => "seq 40000 | xargs touch 2>/dev/null".to_owned(),
        }
    }
}

/// Returns the body for `POST /v1/runs`, for the node with this label and a disk of this size. The job overtakes
/// all others.
#[must_use]
pub fn job(label: &str, filling: Filling, disk_mib: u64) -> Value {
    // A small disk is in memory, and its files count towards the job's limit.
    let memory_mib = disk_mib + 64;
    json!({ "name": NAME, "script": filling.script(disk_mib), "labels": [label], "memory_mib": memory_mib, "priority": 100 })
}

/// Whether an attempt's reason or log says that it was stopped for filling a disk. Its outcome is then `failed`.
#[must_use]
pub fn was_stopped(text: &str) -> bool {
    text.contains("out of disk space: the job was stopped")
}
