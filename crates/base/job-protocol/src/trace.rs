//! The trace: which programs the steps of a set-up have run, and what each has used.
//!
//! The init traces the steps if the node has created the file. Each record is one byte for its kind, a text, and a zero
//! byte.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// File name in the control directory.
pub const FILE: &str = "trace";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Access {
    /// The step has learned whether the path exists, and of which type it is.
    Seen = b's',
    /// It has also learned the size of a file.
    Measured = b'm',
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

/// A program is what a process and its forks run until they execute another. Those of a step are numbered from 0, which
/// is the init. The records from `Argument` on are about the current program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record<'a> {
    /// A step begins. The init of release 0.6 writes only accesses.
    Step,
    /// The current program has executed the next one, which becomes the current one.
    Executed,
    /// Makes an earlier program the current one.
    Switch(u32),
    Argument(&'a OsStr),
    /// If it is pip, it writes the log from which the node learns what it has resolved.
    HasPipLog,
    /// It has connected or sent to this address.
    Peer(SocketAddr),
    /// It has opened a text with a word that may name a variable of the run. The path is absolute outside the workspace.
    Word(&'a str, &'a Path),
    /// The path is relative to the workspace.
    Access(Access, &'a Path),
}

/// With this word, a script asks the package `ci-info` about the run's event.
pub const ASKS_FOR_EVENT: &str = "isPR";

/// Returns whether a [`Record::Word`] is written for this word.
#[must_use]
pub fn may_name_variable(word: &[u8]) -> bool {
    let prefixes: [&[u8]; 4] = [b"GITHUB_", b"FORGEJO_", b"CI_", b"RUNNER_"];
    word.last_chunk::<5>().is_some_and(|end| end.eq_ignore_ascii_case(b"TOKEN"))
        || prefixes.iter().any(|prefix| word.starts_with(prefix))
        || word == ASKS_FOR_EVENT.as_bytes()
}

#[must_use]
pub fn encode(record: Record<'_>) -> Vec<u8> {
    let join = |kind: u8, text: &[u8]| [&[kind], text, &[0]].concat();
    match record {
        Record::Step => join(b'S', &[]),
        Record::Executed => join(b'X', &[]),
        Record::Switch(program) => join(b'P', program.to_string().as_bytes()),
        Record::Argument(argument) => join(b'A', argument.as_bytes()),
        Record::HasPipLog => join(b'L', &[]),
        Record::Peer(address) => join(b'N', address.to_string().as_bytes()),
        Record::Word(word, file) => {
            join(b'W', &[word.as_bytes(), b" ", file.as_os_str().as_bytes()].concat())
        }
        Record::Access(access, path) => join(access as u8, path.as_os_str().as_bytes()),
    }
}

/// A record that cannot be read counts as [`Access::Untraceable`].
pub fn decode(trace: &[u8]) -> impl Iterator<Item = Record<'_>> {
    let records = trace.split(|byte| *byte == 0).filter_map(<[u8]>::split_first);
    records.map(|(kind, text)| {
        decode_one(*kind, text).unwrap_or(Record::Access(Access::Untraceable, Path::new("")))
    })
}

fn decode_one(kind: u8, text: &[u8]) -> Option<Record<'_>> {
    use Access::{Event, LeftRunning, Listed, Measured, Read, Searched, Seen, TrackedNames};
    Some(match kind {
        b'S' => Record::Step,
        b'X' => Record::Executed,
        b'P' => Record::Switch(str::from_utf8(text).ok()?.parse().ok()?),
        b'A' => Record::Argument(OsStr::from_bytes(text)),
        b'L' => Record::HasPipLog,
        b'N' => Record::Peer(str::from_utf8(text).ok()?.parse().ok()?),
        b'W' => {
            let (word, file) = text.split_at(text.iter().position(|byte| *byte == b' ')?);
            Record::Word(str::from_utf8(word).ok()?, Path::new(OsStr::from_bytes(&file[1..])))
        }
        _ => {
            let known = [Seen, Measured, Read, Listed, Searched, TrackedNames, Event, LeftRunning];
            let access = known.into_iter().find(|access| *access as u8 == kind)?;
            Record::Access(access, Path::new(OsStr::from_bytes(text)))
        }
    })
}
