//! System calls that std does not offer. The only place with unsafe code.
//!
//! `unix` and `windows` offer the same items, except that only Windows has junctions. The other modules serve containers.

#![allow(
    unsafe_code,
    reason = "rustix has no safe form of signal handlers, hooks before exec, ptrace and a few more"
)]

#[cfg(target_os = "linux")]
pub mod files;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
pub mod namespaces;
#[cfg(target_os = "linux")]
pub mod ptrace;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io::{Read, Write};

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// The input and output of a [`Session`]. A terminal has no separate stream for errors.
pub struct SessionStreams {
    pub input: Box<dyn Write + Send>,
    pub output: Box<dyn Read + Send>,
    pub errors: Option<Box<dyn Read + Send>>,
}

impl SessionStreams {
    /// Takes the pipes of a child that has all three.
    fn of_child(child: &mut std::process::Child) -> std::io::Result<Self> {
        let missing = || std::io::Error::other("the program has no pipes");
        Ok(Self {
            input: Box::new(child.stdin.take().ok_or_else(missing)?),
            output: Box::new(child.stdout.take().ok_or_else(missing)?),
            errors: Some(Box::new(child.stderr.take().ok_or_else(missing)?)),
        })
    }
}

/// What the agent does to a process of its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessAction {
    Suspend,
    Resume,
    Kill,
}

/// The size of a file system, and what this user may still take of it. Both counts of inodes are 0 if they have no limit.
#[derive(Default)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub free_bytes: u64,
    pub total_inodes: u64,
    pub free_inodes: u64,
}
