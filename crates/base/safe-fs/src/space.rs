//! The free space of a disk, and how much of it a node may fill.

use std::io;
use std::path::Path;
use std::time::Duration;

use common::disk::Inodes;

const GIB: u64 = 1 << 30;
/// Lower bound of the default budget. Fits an image with the tools of GitHub's runners, plus a few tool
/// caches.
const MIN_DEFAULT_BUDGET: u64 = 20 * GIB;
/// Upper bound of the default low-space threshold, so that a large disk with ample free space does not count
/// as low.
const MAX_DEFAULT_LOW: u64 = 20 * GIB;

/// A file system's total and free space, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    pub free: u64,
    pub inodes: Inodes,
}

impl DiskSpace {
    /// Measures the file system that contains `path`. Blocking.
    pub fn measure(path: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        let inodes = Inodes { total: disk.f_files, free: disk.f_favail };
        Ok(Self { total: bytes(disk.f_blocks), free: bytes(disk.f_bavail), inodes })
    }

    /// Returns the free bytes to compare with `min_free`. They are fewer than `free` if inodes are scarcer.
    #[must_use]
    pub fn usable(self, min_free: u64) -> u64 {
        self.inodes.limit(self.free, min_free)
    }
}

/// How much disk space the images, volumes and mirrors of a node may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// The budget in bytes. `None` means a quarter of the disk, but at least 20 GiB.
    pub bytes: Option<u64>,
    /// Disk space counts as low below this many free bytes. `None` means a tenth of the disk, but at most 20
    /// GiB.
    pub low: Option<u64>,
    /// A lower bound for the `low` threshold, in bytes.
    pub reserve: u64,
    /// Items used within this time are kept, because their container may be about to be created.
    pub grace: Duration,
}

impl Default for Budget {
    fn default() -> Self {
        Self { bytes: None, low: None, reserve: 0, grace: Duration::from_secs(60) }
    }
}

impl Budget {
    /// The budget in bytes. `disk` is None if it cannot be measured.
    #[must_use]
    pub fn limit(&self, disk: Option<DiskSpace>) -> u64 {
        self.bytes.unwrap_or_else(|| disk.map_or(0, |disk| disk.total / 4).max(MIN_DEFAULT_BUDGET))
    }

    /// The disk counts as low with fewer free bytes than this.
    #[must_use]
    pub fn min_free(&self, disk: DiskSpace) -> u64 {
        self.low.unwrap_or_else(|| (disk.total / 10).min(MAX_DEFAULT_LOW)).max(self.reserve)
    }

    #[must_use]
    pub fn is_low(&self, disk: DiskSpace) -> bool {
        disk.free < self.min_free(disk) || disk.usable(self.reserve) < self.reserve
    }

    /// Returns why eviction is needed at a usage of `used` bytes, or `None` if it is not needed.
    #[must_use]
    pub fn pressure(&self, used: u64, disk: Option<DiskSpace>) -> Option<Reason> {
        if disk.is_some_and(|disk| self.is_low(disk)) {
            return Some(Reason::DiskLow);
        }
        (used > self.limit(disk)).then_some(Reason::OverBudget)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    OverBudget,
    DiskLow,
}

impl Reason {
    pub const ALL: [Self; 2] = [Self::OverBudget, Self::DiskLow];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OverBudget => "over_budget",
            Self::DiskLow => "disk_low",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn disk(total: u64, free: u64) -> Option<DiskSpace> {
        Some(DiskSpace { total: total * GIB, free: free * GIB, inodes: Inodes { total: 0, free: 0 } })
    }

    #[test]
    fn default_budget_grows_with_the_disk() {
        let limits = [None, disk(40, 30), disk(400, 300)].map(|disk| Budget::default().limit(disk) / GIB);
        assert_eq!(limits, [20, 20, 100]);
    }

    #[test]
    fn pressure_comes_from_the_budget_or_a_low_disk() {
        let default = Budget::default();
        let set = Budget { bytes: Some(GIB), low: Some(2 * GIB), ..default };
        for (budget, used, disk, expected) in [
            (default, 25, disk(100, 10), None),
            (default, 26, disk(100, 10), Some(Reason::OverBudget)),
            (default, 0, disk(100, 9), Some(Reason::DiskLow)),
            (default, 0, disk(4000, 20), None),
            (default, 21, None, Some(Reason::OverBudget)),
            (set, 1, disk(100, 2), None),
            (set, 2, disk(100, 2), Some(Reason::OverBudget)),
            (Budget { reserve: 3 * GIB, ..set }, 0, disk(100, 2), Some(Reason::DiskLow)),
        ] {
            assert_eq!(budget.pressure(used * GIB, disk), expected, "{budget:?} {used} {disk:?}");
        }
    }
}
