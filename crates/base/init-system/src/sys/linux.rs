//! What only the init in a container needs: signals that it passes on, and the FIFOs that it shares with the node.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use libc::{O_NONBLOCK, SIGHUP, SIGINT, SIGPWR, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH, sighandler_t};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

static CONTROL: OnceLock<File> = OnceLock::new();

extern "C" fn on_term(_: i32) {
    if let Some(control) = CONTROL.get() {
        let _written = rustix::io::write(control, b"cancel\n");
    }
}

/// Makes SIGTERM write `cancel` into this FIFO. Children get the default action back on exec. Call it only once.
pub fn cancel_on_sigterm(control: File) {
    CONTROL.get_or_init(|| control);
    // SAFETY: the handler does nothing that is not async-signal-safe.
    unsafe { libc::signal(SIGTERM, on_term as *const () as sighandler_t) };
}

static HAS_GOT_TERM: AtomicBool = AtomicBool::new(false);

extern "C" fn note_term(_: i32) {
    HAS_GOT_TERM.store(true, Ordering::SeqCst);
}

/// Makes this process outlive SIGTERM. Children get the default action back on exec.
pub fn outlive_sigterm() {
    // SAFETY: the handler does nothing that is not async-signal-safe.
    unsafe { libc::signal(SIGTERM, note_term as *const () as sighandler_t) };
}

/// Returns whether SIGTERM has arrived since [`outlive_sigterm`].
pub fn has_got_sigterm() -> bool {
    HAS_GOT_TERM.load(Ordering::SeqCst)
}

/// The process id of the command run by `troupe-init guard`. Until it is known: `STARTING`, or the negated number of a
/// signal that waits for it.
static COMMAND: AtomicI32 = AtomicI32::new(STARTING);
const STARTING: i32 = 0;

extern "C" fn forward_signal(which: i32) {
    if let Err(pid @ 1..) = COMMAND.compare_exchange(STARTING, -which, Ordering::SeqCst, Ordering::SeqCst) {
        // The pid can be stale only briefly, because this process exits right after reaping the command.
        signal_process(pid as u32, which);
    }
}

fn start_forwarding(which: i32) {
    // SAFETY: the handler does nothing that is not async-signal-safe.
    unsafe { libc::signal(which, forward_signal as *const () as sighandler_t) };
}

/// Makes [`spawn_and_forward_term`] also forward the other signals with which servers are controlled.
pub fn forward_control_signals() {
    let named = [SIGHUP, SIGINT, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH, SIGPWR];
    named.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX()).for_each(start_forwarding);
}

/// Starts a command and forwards SIGTERM to it, including a SIGTERM that arrives during the start.
pub fn spawn_and_forward_term(command: &mut Command) -> io::Result<Child> {
    start_forwarding(SIGTERM);
    let child = spawn_with_default_signals(command)?;
    if let pending @ ..0 = COMMAND.swap(child.id() as i32, Ordering::SeqCst) {
        forward_signal(-pending);
    }
    Ok(child)
}

pub fn spawn_with_default_signals(command: &mut Command) -> io::Result<Child> {
    // With a hook, std forks. Otherwise it uses glibc's posix_spawn, whose child ignores the signals 32 and 33.
    // SAFETY: the hook does nothing.
    unsafe { command.pre_exec(|| Ok(())) }.spawn()
}

/// Doubles the kernel's default limit for stacks, as GitHub's machines do. Any other limit was chosen, and stays.
pub fn raise_stack_limit() {
    const DEFAULT_BYTES: u64 = 8 << 20;
    let Rlimit { current, maximum } = getrlimit(Resource::Stack);
    if current == Some(DEFAULT_BYTES) {
        let raised = maximum.unwrap_or(u64::MAX).min(2 * DEFAULT_BYTES);
        let _raised = setrlimit(Resource::Stack, Rlimit { current: Some(raised), maximum });
    }
}

/// Keeps the container's capabilities from the steps of a user other than root. Podman passes them on, and Docker does
/// not.
pub fn clear_ambient_capabilities() {
    // The call fails only on a kernel that has no such capabilities.
    let _cleared = rustix::thread::clear_ambient_capability_set();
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

/// Sends a signal to a child that has not been reaped. Unlike rustix's call, this one takes real-time signals too.
pub fn signal_process(pid: u32, which: i32) {
    // SAFETY: kill touches no memory of ours.
    unsafe { libc::kill(pid as i32, which) };
}

/// Opens a FIFO without waiting for its other end, which may be closed for good. `waits` says whether reads and writes do.
pub fn open_fifo(path: &Path, options: &mut OpenOptions, waits: bool) -> io::Result<File> {
    let fifo = options.custom_flags(O_NONBLOCK).open(path)?;
    rustix::io::ioctl_fionbio(&fifo, !waits)?;
    Ok(fifo)
}

/// Returns whether the other end of a FIFO is closed.
pub fn is_hung_up(fifo: &File) -> bool {
    poll(&mut [PollFd::new(fifo, PollFlags::empty())], Some(&Timespec::default()))
        .is_ok_and(|ready| ready > 0)
}

/// Converts the result of a function of libc.
pub(super) fn check(result: impl Into<i64>) -> io::Result<i32> {
    match result.into() {
        ..0 => Err(io::Error::last_os_error()),
        value => Ok(value as i32),
    }
}
