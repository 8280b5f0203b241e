//! Changes the times of checked-out files, and keeps git's index in line with them. Git could refresh the index only
//! by reading every file. Format: git's `gitformat-index`, version 2.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use rustix::fs::{AtFlags, Timespec, Timestamps, statat, utimensat};
use sha1::{Digest, Sha1};

const HEADER: &[u8] = b"DIRC\0\0\0\x02";
const CHECKSUM_BYTES: usize = 20;
/// An entry has ten numbers from `stat`, an object id and flags before its path.
const PATH_OFFSET: usize = 62;

/// Gives every file and directory the current time, as a fresh checkout would. Otherwise `make` would trust outputs
/// that are newer than the spare. Blocking.
pub(super) fn touch_files(tree: &Path) -> io::Result<()> {
    set_times(tree, SystemTime::now())
}

/// Moves the times into the past. Git reads every file again that is as new as its index. Blocking.
pub(super) fn mark_as_settled(tree: &Path) -> io::Result<()> {
    set_times(tree, SystemTime::now() - Duration::from_secs(60))
}

fn set_times(tree: &Path, time: SystemTime) -> io::Result<()> {
    let (file, root) = (tree.join(".git/index"), safe_fs::open_root(tree)?);
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "the index is not of version 2");
    let mut index = fs::read(&file)?;
    let count = index.strip_prefix(HEADER).and_then(|rest| rest.first_chunk()).ok_or_else(invalid)?;
    let (count, mut at) = (u32::from_be_bytes(*count), HEADER.len() + 4);
    let time =
        Timespec::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default()).map_err(io::Error::other)?;
    let times = Timestamps { last_access: time, last_modification: time };
    let mut directory = (Path::new("").to_owned(), root.try_clone()?);
    for _ in 0..count {
        let rest = index.get(at + PATH_OFFSET..).ok_or_else(invalid)?;
        let length = rest.iter().position(|byte| *byte == 0).ok_or_else(invalid)?;
        let path = Path::new(OsStr::from_bytes(&rest[..length]));
        let (parent, name) = path.parent().zip(path.file_name()).ok_or_else(invalid)?;
        if parent != directory.0 {
            // The entries are sorted, so the directories that contain the last one are done.
            for above in parent.ancestors().take_while(|above| !directory.0.starts_with(above)) {
                utimensat(&root, above, &times, AtFlags::SYMLINK_NOFOLLOW)?;
            }
            directory = (parent.to_owned(), safe_fs::open_root(&tree.join(parent))?);
        }
        utimensat(&directory.1, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        let found = statat(&directory.1, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let numbers = [
            found.st_ctime as u32,
            found.st_ctime_nsec as u32,
            found.st_mtime as u32,
            found.st_mtime_nsec as u32,
        ];
        index[at..at + 16].copy_from_slice(numbers.map(u32::to_be_bytes).as_flattened());
        // One to eight zeros end the entry.
        at += (PATH_OFFSET + length + 8) / 8 * 8;
    }
    let end = index.len().checked_sub(CHECKSUM_BYTES).filter(|end| *end >= at).ok_or_else(invalid)?;
    let checksum = Sha1::digest(&index[..end]);
    index[end..].copy_from_slice(&checksum);
    fs::write(file, index)
}
