//! The trace: which paths of the workspace the steps of a set-up have used.
//!
//! The init traces the steps if the node has created the file. Each record is one byte for the kind of access, a
//! path relative to the workspace, and a zero byte.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// File name in the control directory.
pub const FILE: &str = "trace";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Access {
    /// The step has learned whether the path exists, and of which type it is.
    Seen = b's',
    /// It may depend on the whole content. For a directory that means everything below it.
    Read = b'r',
    /// It has learned the names in a directory.
    Listed = b'l',
    /// A published action itself has listed a directory below the workspace, and may have looked at what it holds.
    Searched = b'g',
    /// It has asked git for the names of the tracked files. The path is empty, as for the following kinds.
    TrackedNames = b'n',
    /// It has opened the run's event.
    Event = b'e',
    /// It has made a call that the tracer cannot follow.
    Untraceable = b'u',
    /// It has ended, but one of its processes has not.
    LeftRunning = b'p',
}

#[must_use]
pub fn encode(access: Access, path: &Path) -> Vec<u8> {
    [&[access as u8], path.as_os_str().as_bytes(), &[0]].concat()
}

/// A record of an unknown kind counts as [`Access::Untraceable`].
pub fn decode(trace: &[u8]) -> impl Iterator<Item = (Access, &Path)> {
    use Access::{Event, LeftRunning, Listed, Read, Searched, Seen, TrackedNames, Untraceable};
    trace.split(|byte| *byte == 0).filter_map(<[u8]>::split_first).map(|(kind, path)| {
        let known = [Seen, Read, Listed, Searched, TrackedNames, Event, LeftRunning]
            .into_iter()
            .find(|access| *access as u8 == *kind);
        (known.unwrap_or(Untraceable), Path::new(OsStr::from_bytes(path)))
    })
}
