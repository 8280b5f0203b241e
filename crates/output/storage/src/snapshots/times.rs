//! The times of a snapshot's files. Tools such as `make` compare them with those of the checkout, which is new in each job.
//!
//! What the set-up wrote after its checkout gets new times, in the same order. Other files keep theirs, such as those from
//! a cache or an archive.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{AtFlags, OFlags, Stat, Timespec, Timestamps, UTIME_OMIT, utimensat};
use safe_fs::Folder;
use serde::{Deserialize, Serialize};

use super::Tree;

/// The name of the list beside the trees.
pub(super) const FILE: &str = "times";
const NANOS_PER_SECOND: i128 = 1_000_000_000;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct FileTimes {
    /// Nanoseconds since 1970. Times from the first to the second are those of the set-up.
    written: (i128, i128),
    /// Each path begins with the name of its tree. The flag says that the file keeps its time in any case.
    files: Vec<(Vec<u8>, i128, bool)>,
}

fn nanos(time: SystemTime) -> i128 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i128)
}

fn modified(found: &Stat) -> i128 {
    i128::from(found.st_mtime) * NANOS_PER_SECOND + i128::from(found.st_mtime_nsec)
}

impl FileTimes {
    /// `checked_out_at` is None for a set-up without a checkout, whose files are older than any later one.
    pub(super) fn new(checked_out_at: Option<SystemTime>) -> Self {
        let now = nanos(SystemTime::now());
        Self { written: (checked_out_at.map_or(now, nanos), now), files: Vec::new() }
    }

    pub(super) fn add(&mut self, name: &Path, found: &Stat) {
        // Python stores a module's time in its compiled form, and would compile all packages again.
        let is_package = name.extension().is_some_and(|extension| extension == "py")
            && name.iter().any(|part| part == "site-packages");
        self.files.push((name.as_os_str().as_bytes().to_vec(), modified(found), is_package));
    }

    /// Adds a checked-out file if the set-up has touched it.
    pub(super) fn add_if_touched(&mut self, name: &Path, found: &Stat) {
        if modified(found) > self.written.0 {
            self.add(name, found);
        }
    }
}

/// Returns the time that a file gets now. File systems use a clock that lags behind the system's.
fn file_clock(probe: &File) -> io::Result<i128> {
    probe.write_all_at(b"0", 0)?;
    let found = probe.metadata()?;
    Ok(i128::from(found.mtime()) * NANOS_PER_SECOND + i128::from(found.mtime_nsec()))
}

/// Sets the times of trees that were unpacked to `unpacked`, and then moved into these directories. Call it after the
/// checkout. Blocking.
pub fn restore_times(unpacked: &Path, trees: &[(Tree, Folder)]) -> io::Result<()> {
    let bytes = match fs::read(unpacked.join(FILE)) {
        // A node of an earlier release has begun this attempt.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let FileTimes { written: (from, to), files } = codec::decode(&bytes, bytes.len())?;
    let written =
        BTreeSet::from_iter(files.iter().map(|(_, time, _)| *time).filter(|time| (from..=to).contains(time)));
    let written = Vec::from_iter(written);
    let probe = File::create(unpacked.join("clock"))?;
    let now = file_clock(&probe)?;
    for (tree, directory) in trees {
        let root = directory.open()?;
        let mut parent = None::<(&Path, OwnedFd)>;
        for (name, time, is_fixed) in &files {
            let Ok(path) = Path::new(OsStr::from_bytes(name)).strip_prefix(tree.name()) else { continue };
            let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else { continue };
            if parent.as_ref().is_none_or(|(open, _)| *open != folder) {
                // The job's commit may lack a checked-out folder.
                let opened =
                    safe_fs::open_beneath(root.as_fd(), &Path::new(".").join(folder), OFlags::DIRECTORY);
                parent = opened.ok().map(|opened| (folder, opened));
            }
            let Some((_, folder)) = &parent else { continue };
            let time = written
                .binary_search(time)
                .ok()
                .filter(|_| !is_fixed)
                .map_or(*time, |rank| now + 1 + rank as i128);
            let last_modification = Timespec {
                tv_sec: time.div_euclid(NANOS_PER_SECOND) as i64,
                tv_nsec: time.rem_euclid(NANOS_PER_SECOND) as i64,
            };
            let times =
                Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification };
            match utimensat(folder, name, &times, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(()) | Err(rustix::io::Errno::NOENT) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    // What later steps write must be newer. Some file systems count whole seconds.
    let deadline = Instant::now() + Duration::from_secs(2);
    while file_clock(&probe)? <= now + written.len() as i128 && Instant::now() < deadline {
        #[expect(clippy::disallowed_methods, reason = "this runs on a blocking thread")]
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}
