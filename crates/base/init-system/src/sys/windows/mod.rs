//! What the agent needs of Windows.

pub mod console;
mod junction;
mod processes;
mod session;
mod spawn;

use std::fs::File;
use std::io::{self, Write};
use std::os::windows::io::{AsHandle, AsRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;

use windows_sys::Win32::Foundation::WAIT_OBJECT_0;
use windows_sys::Win32::Storage::FileSystem::GetDiskFreeSpaceExW;
use windows_sys::Win32::System::SystemInformation::{GetTickCount64, GlobalMemoryStatusEx, MEMORYSTATUSEX};
use windows_sys::Win32::System::Threading::{CREATE_NO_WINDOW, INFINITE, WaitForSingleObject};

pub use junction::create_junction;
use processes::JobObject;
pub use processes::{JobProcesses, run_and_reap_orphans, spawn_detached};
pub use session::Session;

fn check(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns UTF-16 with a final zero.
fn wide(text: impl AsRef<std::ffi::OsStr>) -> Vec<u16> {
    std::os::windows::ffi::OsStrExt::encode_wide(text.as_ref()).chain([0]).collect()
}

/// Returns the milliseconds since boot, including sleep.
pub fn since_boot_ms() -> u64 {
    // SAFETY: the call takes nothing.
    unsafe { GetTickCount64() }
}

pub fn memory_bytes() -> u64 {
    let mut status = MEMORYSTATUSEX { dwLength: size_of::<MEMORYSTATUSEX>() as u32, ..Default::default() };
    // SAFETY: `status` states its size, and lives through the call. It stays zero after a failure.
    unsafe { GlobalMemoryStatusEx(&mut status) };
    status.ullTotalPhys
}

pub fn disk_space(directory: &Path) -> io::Result<super::DiskSpace> {
    let name = wide(directory);
    let mut disk = super::DiskSpace::default();
    // SAFETY: `name` ends with a zero. It and `disk` live through the call, whose last result is optional.
    check(unsafe {
        GetDiskFreeSpaceExW(name.as_ptr(), &mut disk.free_bytes, &mut disk.total_bytes, std::ptr::null_mut())
    })?;
    Ok(disk)
}

/// Windows has no such limit.
pub fn raise_open_files_limit() {}

pub fn open_without_waiting(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Files of Windows have no mode. They get the access rights of their directory.
pub fn set_mode(_path: &Path, _mode: u32) -> io::Result<()> {
    Ok(())
}

pub fn exit_signal(_status: ExitStatus) -> Option<i32> {
    None
}

/// A step's process with its children. They may outlive this value.
#[derive(Debug, Clone)]
pub struct ProcessGroup(Arc<GroupHandles>);

#[derive(Debug)]
struct GroupHandles {
    job: JobObject,
    leader: OwnedHandle,
    /// See [`console::run_step`].
    signals: ChildStdin,
}

impl ProcessGroup {
    /// Starts a command that calls [`console::run_step`].
    pub fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        let job = JobObject::create(None)?;
        let mut child = command.stdin(Stdio::piped()).creation_flags(CREATE_NO_WINDOW).spawn()?;
        let mut signals = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        job.add(child.as_raw_handle())?;
        signals.write_all(&[0])?;
        let leader = child.as_handle().try_clone_to_owned()?;
        Ok((child, Self(Arc::new(GroupHandles { job, leader, signals }))))
    }

    pub fn kill(&self) {
        self.0.job.terminate();
    }

    pub fn wait_for_leader(&self) -> io::Result<()> {
        // SAFETY: the handle lives through the call.
        let result = unsafe { WaitForSingleObject(self.0.leader.as_raw_handle(), INFINITE) };
        check((result == WAIT_OBJECT_0).into())
    }
}

/// The programs of a step. None of them can leave its job object.
pub struct ProcessTree(ProcessGroup);

impl ProcessTree {
    pub fn mark(_command: &mut Command, _order: u32) {}

    pub fn new(group: ProcessGroup, _order: u32) -> Self {
        Self(group)
    }

    /// Sends Ctrl-C to the programs that share the step's console.
    pub fn interrupt(&mut self) {
        // This fails only if the step has ended.
        drop((&self.0.0.signals).write_all(&[0]));
    }

    /// All programs get Ctrl-C at once.
    pub fn hurry(&mut self) {}

    /// Returns false if that is unknown.
    pub fn has_ended(&mut self) -> bool {
        self.0.0.job.count_processes().is_ok_and(|count| count == 0)
    }

    pub fn kill(&mut self) -> io::Result<()> {
        self.0.kill();
        Ok(())
    }
}
