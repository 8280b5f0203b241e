//! Compares a file system's free bytes and free inodes with one limit.

/// What ext4 allows for each inode by default.
const BYTES_PER_INODE: u64 = 16 * 1024;
/// At most one inode in this many must stay free, because some file systems are made with very few.
const MAX_FREE_INODES_DIVISOR: u64 = 20;

/// A file system's inodes. Both numbers are 0 if it has no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Inodes {
    pub total: u64,
    pub free: u64,
}

impl Inodes {
    /// Returns how many bytes one inode counts for, where `min_free` bytes must stay free. `None` if inodes
    /// cannot run out.
    #[must_use]
    pub fn bytes_each(self, min_free: u64) -> Option<u64> {
        let scarce = min_free.saturating_mul(MAX_FREE_INODES_DIVISOR).checked_div(self.total)?;
        Some(scarce.max(BYTES_PER_INODE))
    }

    /// Returns `free_bytes`, or what the free inodes count for if that is less.
    #[must_use]
    pub fn limit(self, free_bytes: u64, min_free: u64) -> u64 {
        self.bytes_each(min_free).map_or(free_bytes, |each| free_bytes.min(self.free.saturating_mul(each)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::size::MIB;

    #[test]
    fn few_free_inodes_count_as_few_free_bytes() {
        const MIN_FREE: u64 = 512 * MIB;
        for (total, free, is_enough) in [
            (0, 0, true),
            (10_000_000, 32_768, true),
            (10_000_000, 32_767, false),
            (20_000, 1001, true),
            (20_000, 999, false),
        ] {
            let usable = Inodes { total, free }.limit(u64::MAX, MIN_FREE);
            assert_eq!(usable >= MIN_FREE, is_enough, "{free} of {total}");
        }
        assert_eq!(Inodes { total: 1000, free: 1000 }.limit(7, MIN_FREE), 7);
    }
}
