//! System calls with which the server of a file system works on files for others.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{self, AtFlags, CWD, FileType, Mode, OFlags, Timespec, Timestamps};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

/// Opens a file only to refer to it. If it is a symbolic link, the result is the link itself.
pub fn refer_to(path: &Path) -> io::Result<File> {
    Ok(fs::openat(CWD, path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Creates an empty file, a FIFO or a socket.
pub fn create_node(path: &Path, mode: u32) -> io::Result<()> {
    Ok(fs::mknodat(CWD, path, FileType::from_raw_mode(mode), Mode::from_raw_mode(mode), 0)?)
}

pub fn set_times(path: &Path, last_access: Timespec, last_modification: Timespec) -> io::Result<()> {
    Ok(fs::utimensat(CWD, path, &Timestamps { last_access, last_modification }, AtFlags::empty())?)
}

/// Leaves this thread, and all that it starts, only the capabilities that a job's root has over files.
pub fn keep_only_file_capabilities() -> io::Result<()> {
    thread::set_no_new_privs(true)?;
    set_file_capabilities()
}

/// Sets the owner of the files that this thread creates.
pub fn create_files_as((user, group): (u32, u32)) -> io::Result<()> {
    // SAFETY: the calls touch no memory of ours.
    unsafe {
        libc::setfsgid(group);
        libc::setfsuid(user);
    }
    // The kernel turns these off for any user but root.
    set_file_capabilities()
}

fn set_file_capabilities() -> io::Result<()> {
    let kept = CapabilitySet::CHOWN
        | CapabilitySet::DAC_OVERRIDE
        | CapabilitySet::FOWNER
        | CapabilitySet::SETGID
        | CapabilitySet::SETUID;
    let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() };
    Ok(thread::set_capabilities(None, sets)?)
}
