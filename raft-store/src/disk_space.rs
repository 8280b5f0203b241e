//! Watches the free bytes and inodes of the disk, and decides which commands still fit.
//!
//! When space is low, new work is refused, so that running work can finish. Results and cancels are accepted
//! even on a full disk, because the log has a *reserve*: disk space that it has allocated in advance. When
//! little of the reserve is left, results and cancels are refused too, and the rest is kept for Raft's votes
//! and for the records that purge old entries.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use state_machine::Command;
use tokio::sync::watch;

use crate::LogStore;
use crate::disk::{Disk, SharedDisk, blocking};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Space {
    #[default]
    Enough,
    /// Free space is below the configured minimum. Commands that add work are refused.
    Low,
    /// Free space is below a quarter of the minimum, and the log has little reserved space. All new log
    /// entries are refused.
    Full,
}

impl Space {
    /// Classifies the free space. `min_free` is the configured minimum, in bytes. `has_reserve` says whether
    /// the log can take entries without free space.
    #[must_use]
    pub fn from_free_bytes(free: u64, min_free: u64, has_reserve: bool) -> Self {
        if free >= min_free {
            Self::Enough
        } else if free >= min_free / 4 || has_reserve {
            Self::Low
        } else {
            Self::Full
        }
    }

    /// Whether there is enough free space to accept the command.
    #[must_use]
    pub fn allows(self, command: &Command) -> bool {
        match self {
            Self::Enough => true,
            Self::Low => !command.adds_work(),
            Self::Full => false,
        }
    }
}

struct FreeSpace {
    free: u64,
    /// The free bytes that count for `Space`. Less than `free` if inodes will run out before bytes do.
    usable: u64,
    /// Whether the file system copies on write, and so needs free space even to write into the log's reserve.
    copies_on_write: bool,
}

impl FreeSpace {
    fn measure(disk: &dyn Disk, dir: &Path, min_free: u64) -> io::Result<Self> {
        let free = disk.free_bytes(dir)?;
        let usable = disk.inodes(dir)?.limit(free, min_free);
        Ok(Self { free, usable, copies_on_write: disk.copies_on_write(dir)? })
    }
}

/// Checks the free space periodically and publishes changes, until every receiver is dropped.
pub(crate) async fn watch(
    disk: SharedDisk,
    dir: PathBuf,
    min_free: u64,
    log: LogStore,
    sender: watch::Sender<Space>,
    tasks: TaskBoard,
) {
    while !sender.is_closed() {
        let task_disk = SharedDisk::clone(&disk);
        let task_dir = dir.clone();
        let measure = move || FreeSpace::measure(&*task_disk, &task_dir, min_free);
        // For the node's health: `tasks.watch` reports a hung measurement, and `tasks.record` a failed one.
        let reading = tasks.watch(Task::DiskSpace, blocking(&*disk, measure)).await;
        tasks.record(Task::DiskSpace, &reading);

        if let Ok(FreeSpace { free, usable, copies_on_write }) = reading {
            metrics::gauge!(crate::metrics::DISK_FREE).set(crate::metrics::to_f64(free));
            let has_reserve = log.has_reserve() && !copies_on_write;
            let space = Space::from_free_bytes(usable, min_free, has_reserve);
            publish(&sender, space, free, min_free, &dir);
            log.retry_preallocation(free);
        }

        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Publishes `space`, and logs it if it has changed.
fn publish(sender: &watch::Sender<Space>, space: Space, free: u64, min_free: u64, dir: &Path) {
    let changed = sender.send_if_modified(|before| std::mem::replace(before, space) != space);
    if !changed {
        return;
    }

    let dir = dir.display();
    let free_mib = free >> 20;
    let least_mib = min_free >> 20;
    match space {
        Space::Enough => tracing::info!(%dir, free_mib, "the disk has room again"),
        Space::Low => {
            tracing::error!(%dir, free_mib, least_mib, "the disk has few free bytes or inodes: no new work is accepted")
        }
        Space::Full => tracing::error!(%dir, free_mib, least_mib, "the disk is full: nothing is accepted"),
    }
}
