//! Reads log files and spool files, which another writer may be changing at the same time.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::frame::{Frame, FrameRef};
use super::newer_release_error;

/// Bytes of a log that are read at a time. Larger than any frame.
const READ_BYTES: u64 = 512 * 1024;

/// Reads one buffer of frames from `range` and calls `each` for every frame. Returns the bytes consumed,
/// which is 0 at the end of the range or at an incomplete or damaged frame.
pub(super) fn read_frames(
    file: &File,
    range: Range<u64>,
    mut each: impl FnMut(&FrameRef<'_>) -> io::Result<()>,
) -> io::Result<u64> {
    let mut bytes = vec![0; range.end.saturating_sub(range.start).min(READ_BYTES) as usize];
    let filled = fill(file, &mut bytes, range.start)?;
    let mut used = 0;
    for frame in FrameRef::all(&bytes[..filled]) {
        used += frame.encoded.len() as u64;
        each(&frame)?;
    }
    if used == 0 && Frame::is_from_newer_release(&bytes[..filled]) {
        Err(newer_release_error())
    } else {
        Ok(used)
    }
}

/// Calls `each` for every valid frame in `range`, and returns the file position after the last frame.
pub(super) fn read_all_frames(
    file: &File,
    mut range: Range<u64>,
    mut each: impl FnMut(&FrameRef<'_>) -> io::Result<()>,
) -> io::Result<u64> {
    while let used @ 1.. = read_frames(file, range.clone(), &mut each)? {
        range.start += used;
    }
    Ok(range.start)
}

/// Reads from an offset until the buffer is full or the file ends. Returns the number of bytes.
pub(super) fn fill(file: &File, bytes: &mut [u8], from: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < bytes.len() {
        match file.read_at(&mut bytes[filled..], from + filled as u64)? {
            0 => break,
            n => filled += n,
        }
    }
    Ok(filled)
}

/// Opens a spool, or returns None if it is not a regular file. The job can write to the spool's directory, so
/// it may have put a symbolic link there to make us read other files, or a FIFO to make us wait.
pub(super) fn open_spool(path: &Path, access: OFlags) -> io::Result<Option<File>> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()) {
        Ok(file) => File::from(file),
        Err(Errno::LOOP | Errno::NXIO | Errno::ISDIR) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(file.metadata()?.is_file().then_some(file))
}
