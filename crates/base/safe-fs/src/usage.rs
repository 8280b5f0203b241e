//! Measures how much of its file system a tree takes, while others change it.

use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, fstat, statat};

use super::{Entry, Error, open_root, walk};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// A walk fails if a directory disappears under it. The furthest of this many walks counts.
const MAX_WALKS: usize = 3;

/// Allocated space. Holes in files do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub bytes: u64,
    pub inodes: u64,
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.inodes = self.inodes.saturating_add(other.inodes);
    }
}

/// Returns what the files below `root` take. The result is a lower bound: it leaves out other file systems and
/// whatever cannot be read. A file with several names counts in equal parts for each. Blocking.
#[must_use]
pub fn measure_tree(root: &Path) -> Usage {
    let Ok(root) = open_root(root) else { return Usage::default() };
    let Ok(top) = fstat(&root) else { return Usage::default() };
    let mut furthest = Usage::default();
    for _ in 0..MAX_WALKS {
        let mut usage = Usage::default();
        let walked = walk::<Error>(root.as_fd(), |Entry { directory, name, kind, .. }| {
            let found = statat(directory, *name, AtFlags::SYMLINK_NOFOLLOW).ok();
            let Some(found) = found.filter(|found| found.st_dev == top.st_dev) else { return Ok(false) };
            let is_directory = *kind == FileType::Directory;
            let names = if is_directory { 1 } else { (found.st_nlink as usize).max(1) };
            usage += Usage { bytes: found.st_blocks as u64 * BLOCK_BYTES / names as u64, inodes: 1 };
            // One directory that this user may not read must not end the walk.
            Ok(is_directory && may_read(*directory, name))
        });
        if walked.is_ok() {
            return usage;
        }
        furthest = std::cmp::max_by_key(furthest, usage, |usage| usage.inodes);
    }
    furthest
}

fn may_read(parent: std::os::fd::BorrowedFd<'_>, name: &std::ffi::CStr) -> bool {
    rustix::fs::accessat(parent, name, rustix::fs::Access::READ_OK, AtFlags::empty()).is_ok()
}

#[cfg(test)]
mod tests {
    use std::{fs, io};

    use super::*;

    #[test]
    fn usage_counts_neither_holes_nor_what_links_point_to() -> io::Result<()> {
        const MIB: usize = 1 << 20;
        let dir = tempfile::tempdir()?;
        let root = dir.path().join("root");
        fs::create_dir_all(root.join("below"))?;
        let noise = Vec::from_iter((0..MIB as u64).map(|at| (at.wrapping_pow(5) >> 24) as u8));
        fs::write(dir.path().join("outside"), &noise)?;
        fs::write(root.join("below/file"), &noise)?;
        fs::hard_link(root.join("below/file"), root.join("second name"))?;
        std::os::unix::fs::symlink(dir.path(), root.join("link"))?;
        fs::File::create(root.join("hole"))?.set_len(100 * MIB as u64)?;
        let usage = measure_tree(&root);
        assert_eq!((usage.bytes as usize / MIB, usage.inodes), (1, 5), "{usage:?}");
        assert_eq!(measure_tree(&root.join("missing")), Usage::default());
        Ok(())
    }
}
