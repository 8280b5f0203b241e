//! Paths and links on Unix, where the portable form of a path is the path itself.

use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use job_protocol::message::Bytes;

use super::LinkPlace;

pub fn to_portable(path: &Path) -> Bytes {
    Bytes(path.as_os_str().as_bytes().to_vec())
}

pub fn from_portable(path: &Bytes) -> io::Result<PathBuf> {
    Ok(OsStr::from_bytes(&path.0).into())
}

pub fn mode(found: &Metadata) -> u32 {
    found.permissions().mode() & 0o777
}

/// Returns whether the result is a real link.
pub fn create_link(path: &Path, target: &Bytes, _: LinkPlace) -> io::Result<bool> {
    std::os::unix::fs::symlink(from_portable(target)?, path).map(|()| true)
}

pub fn link_target(link: &Path) -> Bytes {
    to_portable(&std::fs::read_link(link).unwrap_or_default())
}
