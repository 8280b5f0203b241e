//! The system calls for tracing processes.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::mpsc;
use std::thread;

use libc::{
    ESRCH, PTRACE_EVENT_CLONE, PTRACE_EVENT_EXEC, PTRACE_EVENT_FORK, PTRACE_EVENT_SECCOMP,
    PTRACE_EVENT_VFORK, SIGSTOP, sock_filter,
};
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, wait, waitpid};

use super::linux::check;

const OPTIONS: i32 = libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_EXITKILL;
/// SIGTRAP with the mark of a stop at a call.
const CALL_TRAP: i32 = libc::SIGTRAP | 0x80;

/// How long a resumed process runs.
#[derive(Clone, Copy)]
pub enum Until {
    FilteredCall,
    AnyCall,
}

pub enum Stop {
    /// The process is about to make a call that the filter selects.
    Call(i32),
    /// The process enters or leaves any call.
    AnyCall(i32),
    /// The process has replaced its program.
    Executed(i32),
    /// The process has started a process or thread.
    Forked {
        pid: i32,
        child: i32,
    },
    /// The process must be resumed with this signal, which is 0 for none.
    Other {
        pid: i32,
        signal: i32,
    },
    /// The code is 128 + n if signal n killed the process.
    Ended {
        pid: i32,
        code: i32,
    },
    NotYet,
    NoneLeft,
}

/// The requests of `ptrace` that take no pointer.
enum Request {
    TraceMe,
    Attach,
    Seize,
    Interrupt,
    SetOptions,
    Resume { until: Until, signal: i32 },
}

fn send(pid: i32, request: Request) -> io::Result<()> {
    let (number, data) = match request {
        Request::TraceMe => (libc::PTRACE_TRACEME, 0),
        Request::Attach => (libc::PTRACE_ATTACH, 0),
        Request::Seize => (libc::PTRACE_SEIZE, 0),
        Request::Interrupt => (libc::PTRACE_INTERRUPT, 0),
        Request::SetOptions => (libc::PTRACE_SETOPTIONS, OPTIONS),
        Request::Resume { until: Until::FilteredCall, signal } => (libc::PTRACE_CONT, signal),
        Request::Resume { until: Until::AnyCall, signal } => (libc::PTRACE_SYSCALL, signal),
    };
    // SAFETY: these requests touch no memory of ours.
    check(unsafe { libc::ptrace(number, pid, 0_usize, data as usize) }).map(drop)
}

/// Keeps processes from running, and from taking signals, until it is dropped. Their parents would notice STOP, and the
/// kernel would answer it with HUP if the parent then ended. A process that may not be traced just goes on.
pub struct Hold {
    /// The kernel releases the processes when the thread that traces them ends.
    _keeps_tracer: mpsc::Receiver<()>,
}

impl Hold {
    pub fn begin(processes: Vec<u32>) -> Self {
        let (to_owner, from_tracer) = mpsc::sync_channel(0);
        let trace = move || {
            processes.into_iter().for_each(interrupt_threads);
            // The owner takes the first message. The second waits until the owner is gone.
            let _released = to_owner.send(()).and_then(|()| to_owner.send(()));
        };

        // The job may have used up its processes. Nothing is held then.
        let _held = thread::Builder::new().spawn(trace).map(|_| from_tracer.recv());
        Self { _keeps_tracer: from_tracer }
    }
}

fn interrupt_threads(process: u32) {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    for id in threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        let _held = send(id, Request::Seize).and_then(|()| send(id, Request::Interrupt));
    }
}

/// Starts a command, and traces it and all its descendants. Returns its process id.
pub fn spawn(command: &mut Command) -> io::Result<i32> {
    // SAFETY: the closure makes one system call, which touches no memory.
    unsafe { command.pre_exec(|| send(0, Request::TraceMe)) };
    let pid = command.spawn()?.id() as i32;
    begin(pid, Until::FilteredCall).map(|()| pid)
}

/// Traces a running process and the descendants that it gets from now on, at every call.
pub fn attach(pid: i32) -> io::Result<()> {
    send(pid, Request::Attach)?;
    begin(pid, Until::AnyCall)
}

fn begin(pid: i32, until: Until) -> io::Result<()> {
    waitpid(Pid::from_raw(pid), WaitOptions::empty())?;
    send(pid, Request::SetOptions)?;
    resume(pid, until, 0);
    Ok(())
}

/// Returns the next stop or end of any traced process.
pub fn next_stop(blocks: bool) -> io::Result<Stop> {
    let mut options = WaitOptions::from_bits_retain(libc::__WALL as u32);
    options.set(WaitOptions::NOHANG, !blocks);
    let (pid, status) = match wait(options) {
        Ok(Some(found)) => found,
        Ok(None) | Err(Errno::INTR) => return Ok(Stop::NotYet),
        Err(Errno::CHILD) => return Ok(Stop::NoneLeft),
        Err(error) => return Err(error.into()),
    };
    let pid = pid.as_raw_pid();
    let Some(signal) = status.stopping_signal() else {
        let code =
            status.exit_status().unwrap_or_else(|| 128 + status.terminating_signal().unwrap_or_default());
        return Ok(Stop::Ended { pid, code });
    };
    let event = status.as_raw() >> 16;
    Ok(match event {
        PTRACE_EVENT_SECCOMP => Stop::Call(pid),
        PTRACE_EVENT_EXEC => Stop::Executed(pid),
        PTRACE_EVENT_FORK | PTRACE_EVENT_VFORK | PTRACE_EVENT_CLONE => {
            new_child(pid).map_or(Stop::Other { pid, signal: 0 }, |child| Stop::Forked { pid, child })
        }
        0 if signal == CALL_TRAP => Stop::AnyCall(pid),
        // Every new process begins with SIGSTOP.
        0 if signal != SIGSTOP => Stop::Other { pid, signal },
        _ => Stop::Other { pid, signal: 0 },
    })
}

fn new_child(pid: i32) -> io::Result<i32> {
    let mut child: libc::c_ulong = 0;
    // SAFETY: the kernel writes one `unsigned long`, and `child` lives through the call.
    check(unsafe { libc::ptrace(libc::PTRACE_GETEVENTMSG, pid, 0_usize, &raw mut child) })?;
    Ok(child as i32)
}

/// Resumes a stopped process. This fails only if it was killed meanwhile, which the next wait reports.
pub fn resume(pid: i32, until: Until, signal: i32) {
    drop(send(pid, Request::Resume { until, signal }));
}

/// Returns the architecture, number and arguments of the call at which a process has stopped. Needs Linux 5.3.
pub fn current_call(pid: i32) -> io::Result<(u32, u64, [u64; 6])> {
    let [head, _, _, number, arguments @ .., _] = call_info(pid)?;
    Ok(((head >> 32) as u32, number, arguments))
}

/// Returns the architecture and number of the call that a process enters. None if it leaves one, or is gone.
pub fn entered_call(pid: i32) -> Option<(u32, u64)> {
    const ENTRY: u8 = 1;
    let [head, _, _, number, ..] = call_info(pid).ok()?;
    (head as u8 == ENTRY).then_some(((head >> 32) as u32, number))
}

fn call_info(pid: i32) -> io::Result<[u64; 11]> {
    // `struct ptrace_syscall_info`: kind and architecture, two pointers, the number, six arguments, the filter's data.
    let mut info = [0u64; 11];
    // SAFETY: the kernel writes at most the given size, and `info` lives through the call.
    check(unsafe {
        libc::ptrace(libc::PTRACE_GET_SYSCALL_INFO, pid, size_of_val(&info), info.as_mut_ptr())
    })?;
    Ok(info)
}

/// Returns whether a process that had stopped was killed since.
pub fn is_gone(pid: i32) -> bool {
    current_call(pid).is_err_and(|error| error.raw_os_error() == Some(ESRCH))
}

/// Applies a seccomp filter to this process and its descendants.
pub fn install_filter(instructions: &[sock_filter]) -> io::Result<()> {
    rustix::thread::set_no_new_privs(true)?;
    let program =
        libc::sock_fprog { len: instructions.len() as u16, filter: instructions.as_ptr().cast_mut() };
    let mode = libc::SECCOMP_MODE_FILTER as usize;
    // SAFETY: the kernel only copies the program, which lives through the call.
    check(unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) }).map(drop)
}
