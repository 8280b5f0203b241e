//! Keeps all processes of a job in a job object, which none of them can leave.

use std::collections::BTreeSet;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::Command;
use std::ptr::{null, null_mut};

use windows_sys::Win32::Foundation::{HANDLE, HANDLE_FLAG_INHERIT, SetHandleInformation};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION,
    JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE, JOBOBJECT_BASIC_ACCOUNTING_INFORMATION,
    JOBOBJECT_EXTENDED_LIMIT_INFORMATION, JobObjectBasicAccountingInformation, JobObjectBasicProcessIdList,
    JobObjectExtendedLimitInformation, OpenJobObjectW, QueryInformationJobObject, SetInformationJobObject,
    TerminateJobObject,
};
use windows_sys::Win32::System::Threading::{
    CREATE_BREAKAWAY_FROM_JOB, DETACHED_PROCESS, GetCurrentProcess, OpenProcess, PROCESS_SUSPEND_RESUME,
    PROCESS_TERMINATE, TerminateProcess,
};

use super::spawn::{Streams, spawn};
use super::{check, wide};
use crate::sys::ProcessAction;

const JOB_OBJECT_QUERY: u32 = 4;
const MAX_LISTED_PROCESSES: usize = 16 * 1024;
/// The code that a shell reports for a killed process on Unix.
const KILLED: u32 = 137;

// Microsoft does not document these two, but its own tools suspend processes with them.
#[link(name = "ntdll")]
unsafe extern "system" {
    fn NtSuspendProcess(process: HANDLE) -> i32;
    fn NtResumeProcess(process: HANDLE) -> i32;
}

/// # Safety
/// `handle` must be null, or open and owned by nobody else.
unsafe fn own(handle: HANDLE) -> io::Result<OwnedHandle> {
    // SAFETY: the caller promises it.
    if handle.is_null() {
        Err(io::Error::last_os_error())
    } else {
        Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
    }
}

#[derive(Debug)]
pub(super) struct JobObject(OwnedHandle);

impl JobObject {
    pub(super) fn create(name: Option<&[u16]>) -> io::Result<Self> {
        // SAFETY: the name ends with a zero and lives through the call. The handle is new.
        unsafe { own(CreateJobObjectW(null(), name.map_or(null(), <[u16]>::as_ptr))) }.map(Self)
    }

    pub(super) fn add(&self, process: HANDLE) -> io::Result<()> {
        // SAFETY: the call checks both handles.
        check(unsafe { AssignProcessToJobObject(self.0.as_raw_handle(), process) })
    }

    pub(super) fn count_processes(&self) -> io::Result<u32> {
        let mut counts = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        let size = size_of_val(&counts) as u32;
        // SAFETY: `counts` has the type that this class writes, and lives through the call.
        check(unsafe {
            let class = JobObjectBasicAccountingInformation;
            QueryInformationJobObject(
                self.0.as_raw_handle(),
                class,
                (&raw mut counts).cast(),
                size,
                null_mut(),
            )
        })?;
        Ok(counts.ActiveProcesses)
    }

    pub(super) fn terminate(&self) {
        // SAFETY: the handle lives through the call.
        unsafe { TerminateJobObject(self.0.as_raw_handle(), KILLED) };
    }
}

/// `JOBOBJECT_BASIC_PROCESS_ID_LIST`, with room for the ids.
#[repr(C)]
struct ProcessIdList {
    assigned: u32,
    listed: u32,
    ids: [usize; MAX_LISTED_PROCESSES],
}

/// Opens the job object only for a moment, because the processes must die with the handle of the first one.
pub struct JobProcesses {
    name: Vec<u16>,
}

impl JobProcesses {
    pub fn open(machine: &str) -> Self {
        Self { name: wide(format!("Global\\{machine}")) }
    }

    /// Call in the process that [`spawn_detached`] has started, before it starts others. They end when it does.
    pub fn claim(machine: &str) -> io::Result<Self> {
        let processes = Self::open(machine);
        let job = JobObject::create(Some(&processes.name))?;
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        // A crash would otherwise wait for somebody to close a dialog.
        limits.BasicLimitInformation.LimitFlags =
            JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION;
        let size = size_of_val(&limits) as u32;
        // SAFETY: `limits` has the type that this class takes, and lives through the call.
        unsafe {
            let class = JobObjectExtendedLimitInformation;
            check(SetInformationJobObject(job.0.as_raw_handle(), class, (&raw const limits).cast(), size))?;
            job.add(GetCurrentProcess())?;
        }
        std::mem::forget(job);
        Ok(processes)
    }

    pub fn list(&self) -> io::Result<BTreeSet<u32>> {
        // SAFETY: the name ends with a zero and lives through the call. The handle is new.
        let job = match unsafe { own(OpenJobObjectW(JOB_OBJECT_QUERY, 0, self.name.as_ptr())) } {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            opened => opened?,
        };
        let mut list = Box::new(ProcessIdList { assigned: 0, listed: 0, ids: [0; MAX_LISTED_PROCESSES] });
        let size = size_of::<ProcessIdList>() as u32;
        // SAFETY: `list` has the layout that this class writes, and lives through the call.
        check(unsafe {
            let class = JobObjectBasicProcessIdList;
            QueryInformationJobObject(job.as_raw_handle(), class, (&raw mut *list).cast(), size, null_mut())
        })?;
        Ok(list.ids.iter().take(list.listed as usize).map(|id| *id as u32).collect())
    }

    /// No error if a process has ended meanwhile.
    pub fn apply(&self, action: ProcessAction, processes: &BTreeSet<u32>) {
        for id in processes {
            // SAFETY: the handle is new, and lives through the calls.
            unsafe {
                let opened = own(OpenProcess(PROCESS_TERMINATE | PROCESS_SUSPEND_RESUME, 0, *id));
                let Ok(process) = opened else { continue };
                match action {
                    ProcessAction::Suspend => NtSuspendProcess(process.as_raw_handle()),
                    ProcessAction::Resume => NtResumeProcess(process.as_raw_handle()),
                    ProcessAction::Kill => TerminateProcess(process.as_raw_handle(), KILLED),
                };
            }
        }
    }
}

/// Starts the first process of a machine, so that it outlives the login that starts it.
pub fn spawn_detached(command: Command, _machine: &str, output: io::PipeWriter) -> io::Result<()> {
    // SAFETY: the handle lives through the call.
    check(unsafe { SetHandleInformation(output.as_raw_handle(), HANDLE_FLAG_INHERIT, HANDLE_FLAG_INHERIT) })?;
    // sshd gives a login several handles of its pipes, and waits until nobody has one. `Command` would pass them all on.
    let start = |flags| spawn(&command, Streams::Output(output.as_raw_handle()), flags).map(drop);
    // sshd ends a login's job object with the login, but lets processes leave it. Others may forbid that.
    match start(DETACHED_PROCESS | CREATE_BREAKAWAY_FROM_JOB) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => start(DETACHED_PROCESS),
        started => started,
    }
}

/// Runs a command to its end, without a console. Windows leaves no orphans to reap.
pub fn run_and_reap_orphans(command: &mut Command) -> io::Result<()> {
    command.creation_flags(DETACHED_PROCESS).status().map(drop)
}
