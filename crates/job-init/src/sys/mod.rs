//! System calls that std does not offer. The only place with unsafe code.
#![allow(unsafe_code)] // A crate for a few calls would end the rule that init is compiled by plain rustc.

pub mod files;
pub mod namespaces;
pub mod ptrace;
pub mod terminal;

use std::io;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicI32, Ordering};

pub const HUP: i32 = 1;
pub const TERM: i32 = 15;
pub const KILL: i32 = 9;

unsafe extern "C" {
    fn kill(pid: i32, signal: i32) -> i32;
    fn signal(signal: i32, handler: usize) -> usize;
    fn write(fd: i32, bytes: *const u8, count: usize) -> isize;
    fn clock_gettime(clock: i32, time: *mut [i64; 2]) -> i32;
    fn getrlimit(resource: i32, limits: *mut [u64; 2]) -> i32;
    fn setrlimit(resource: i32, limits: *const [u64; 2]) -> i32;
    fn prctl(option: i32, ...) -> i32;
    fn waitid(kind: i32, id: u32, info: *mut u64, options: i32) -> i32;
}

static CONTROL: AtomicI32 = AtomicI32::new(-1);

extern "C" fn on_term(_: i32) {
    let line = b"cancel\n";
    // SAFETY: write is async-signal-safe, and the line is static.
    unsafe { write(CONTROL.load(Ordering::Relaxed), line.as_ptr(), line.len()) };
}

/// Makes SIGTERM write `cancel` into this FIFO. Children get the default action back on exec.
pub fn cancel_on_sigterm(control: i32) {
    CONTROL.store(control, Ordering::Relaxed);
    let handler: extern "C" fn(i32) = on_term;
    // SAFETY: the handler does nothing that is not async-signal-safe.
    unsafe { signal(TERM, handler as usize) };
}

/// The process id of the command run by `troupe-init guard`, or `STARTING` or `TERM_IS_PENDING` until it is
/// known.
static COMMAND: AtomicI32 = AtomicI32::new(STARTING);
const STARTING: i32 = 0;
const TERM_IS_PENDING: i32 = -1;

extern "C" fn forward_term(which: i32) {
    if let Err(pid @ 1..) =
        COMMAND.compare_exchange(STARTING, TERM_IS_PENDING, Ordering::SeqCst, Ordering::SeqCst)
    {
        // SAFETY: kill is async-signal-safe. The pid can be stale only briefly, because this process exits
        // right after reaping the command.
        unsafe { kill(pid, which) };
    }
}

/// Starts a command and forwards SIGTERM to it, including a SIGTERM that arrives during the start.
pub fn spawn_and_forward_term(command: &mut Command) -> io::Result<Child> {
    let handler: extern "C" fn(i32) = forward_term;
    // SAFETY: the handler does nothing that is not async-signal-safe.
    unsafe { signal(TERM, handler as usize) };
    let child = command.spawn()?;
    if COMMAND.swap(child.id() as i32, Ordering::SeqCst) == TERM_IS_PENDING {
        forward_term(TERM);
    }
    Ok(child)
}

/// Milliseconds since boot, including time in suspend. None if the system cannot tell.
pub fn since_boot_ms() -> Option<u64> {
    const BOOTTIME: i32 = 7;
    let mut time = [0i64; 2];
    // SAFETY: a timespec of the 64-bit systems that Troupe runs on is two i64, and `time` lives through the call.
    let succeeded = unsafe { clock_gettime(BOOTTIME, &mut time) } == 0;
    succeeded.then(|| time[0] as u64 * 1000 + time[1] as u64 / 1_000_000)
}

/// Raises the soft limit on open files to match GitHub's runners. Current engines default to 1,024 with a far
/// higher hard limit. A low hard limit was chosen deliberately, so the limits are then left alone.
pub fn raise_open_files_limit() {
    const NOFILE: i32 = 7;
    const OPEN_FILES_LIMIT: u64 = 65_536;
    let mut limits = [0u64; 2];
    // SAFETY: an rlimit of the 64-bit systems that Troupe runs on is two u64, and both arrays live through the calls.
    unsafe {
        if getrlimit(NOFILE, &mut limits) == 0 && limits[0] < OPEN_FILES_LIMIT && limits[1] > OPEN_FILES_LIMIT
        {
            setrlimit(NOFILE, &[OPEN_FILES_LIMIT, limits[1]]);
        }
    }
}

/// Keeps the container's capabilities from the steps of a user other than root. Podman passes them on, and Docker does
/// not.
pub fn clear_ambient_capabilities() {
    const PR_CAP_AMBIENT: i32 = 47;
    const CLEAR_ALL: u64 = 4;
    // SAFETY: the call takes only numbers. It fails only on a kernel that has no such capabilities.
    unsafe { prctl(PR_CAP_AMBIENT, CLEAR_ALL, 0_u64, 0_u64, 0_u64) };
}

/// Makes the kernel end this process and its children before the node when the machine runs out of memory. The
/// engine could set the score too, but its value would be a lower bound, which an engine in the job cannot keep.
pub fn raise_oom_score() {
    const PATH: &str = "/proc/self/oom_score_adj";
    const SCORE: i32 = 200;
    let current = std::fs::read_to_string(PATH).ok().and_then(|text| text.trim().parse::<i32>().ok());
    if current.is_some_and(|current| current < SCORE) {
        // Some sandboxes forbid the write. The job's memory limit holds without it.
        drop(std::fs::write(PATH, SCORE.to_string()));
    }
}

/// Sends a signal to a process group whose leader has not been reaped. No error if the group is gone.
pub fn signal_group(leader: u32, which: i32) {
    // SAFETY: kill touches no memory of ours.
    unsafe { kill(-(leader as i32), which) };
}

/// Sends a signal to a child that has not been reaped.
pub fn signal_process(pid: u32, which: i32) {
    // SAFETY: kill touches no memory of ours.
    unsafe { kill(pid as i32, which) };
}

/// Waits for a child's end without reaping it, so that no other process group can get its id.
pub fn wait_unreaped(pid: u32) -> io::Result<()> {
    const P_PID: i32 = 1;
    const WEXITED_NOWAIT: i32 = 0x4 | 0x0100_0000;
    loop {
        // siginfo_t is 128 bytes, aligned to 8.
        let mut info = [0u64; 16];
        // SAFETY: `info` is as large as siginfo_t and lives through the call.
        if unsafe { waitid(P_PID, pid, info.as_mut_ptr(), WEXITED_NOWAIT) } == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}
