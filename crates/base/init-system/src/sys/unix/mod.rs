//! What Linux, macOS and FreeBSD have in common.

mod processes;
mod readers;
mod session;
mod tree;

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{self, Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions};
use rustix::time::{ClockId, clock_gettime};

pub use processes::{JobProcesses, run_and_reap_orphans, spawn_detached};
pub use session::Session;
pub use tree::ProcessTree;

/// A clock that goes on while the machine sleeps.
#[cfg(target_os = "linux")]
const SINCE_BOOT: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const SINCE_BOOT: ClockId = ClockId::Monotonic;

fn to_pid(id: u32) -> Result<Pid, Errno> {
    i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)
}

/// Returns the milliseconds since boot, including sleep.
pub fn since_boot_ms() -> u64 {
    let time = clock_gettime(SINCE_BOOT);
    time.tv_sec as u64 * 1000 + time.tv_nsec as u64 / 1_000_000
}

pub fn memory_bytes() -> u64 {
    // SAFETY: the calls take only numbers.
    let factors = unsafe { [libc::sysconf(libc::_SC_PHYS_PAGES), libc::sysconf(libc::_SC_PAGESIZE)] };
    factors.into_iter().map(|factor| u64::try_from(factor).unwrap_or(0)).product()
}

pub fn disk_space(directory: &Path) -> io::Result<super::DiskSpace> {
    /// The fields' types differ between systems. FreeBSD counts below zero once root's reserve is in use.
    fn count(field: impl TryInto<u64>) -> u64 {
        field.try_into().unwrap_or(0)
    }
    let found = rustix::fs::statfs(directory)?;
    Ok(super::DiskSpace {
        total_bytes: count(found.f_blocks).saturating_mul(count(found.f_bsize)),
        free_bytes: count(found.f_bavail).saturating_mul(count(found.f_bsize)),
        total_inodes: count(found.f_files),
        free_inodes: count(found.f_ffree),
    })
}

/// Raises the soft limit on open files to match GitHub's runners. Current engines default to 1,024 with a far
/// higher hard limit. A low hard limit was chosen deliberately, so the limits are then left alone.
pub fn raise_open_files_limit() {
    // macOS may refuse more than its `OPEN_MAX`, whatever the hard limit is.
    let wanted = if cfg!(target_os = "macos") { 10_240 } else { 65_536 };
    let Rlimit { current, maximum } = process::getrlimit(Resource::Nofile);
    if current.is_some_and(|soft| soft < wanted) && maximum.is_none_or(|hard| hard > wanted) {
        let _raised = process::setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

/// Opens a file for reading, and does not wait if the job has replaced it with a FIFO.
pub fn open_without_waiting(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)
}

pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
}

pub fn exit_signal(status: ExitStatus) -> Option<i32> {
    status.signal()
}

/// A step's process with its children. Valid until that process is reaped.
#[derive(Debug, Clone)]
pub struct ProcessGroup(pub u32);

impl ProcessGroup {
    /// Starts a command without input.
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        let child = command.stdin(Stdio::null()).process_group(0).spawn()?;
        let group = Self(child.id());
        Ok((child, group))
    }

    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    fn signal(&self, which: Signal) {
        let _sent = to_pid(self.0).and_then(|group| process::kill_process_group(group, which));
    }

    /// Waits for the end of the first process without reaping it, so that no other group can get its id.
    pub fn wait_for_leader(&self) -> io::Result<()> {
        let leader = to_pid(self.0)?;
        let wait = || process::waitid(WaitId::Pid(leader), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        // macOS also reports a process that is only paused.
        while retry_on_intr(wait)?.is_some_and(|status| status.stopped()) {
            std::thread::park_timeout(Duration::from_millis(50));
        }
        Ok(())
    }
}
