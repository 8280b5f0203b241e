//! Runs the command of a service or container step, and kills it when the job's permit expires. Steps in the
//! job's own container are run by [`crate::orders`].

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;

use init_system::sys::{ProcessGroup, ProcessTree};
use init_system::{forward, sys};
use job_protocol::permit;

use crate::lease::{Lease, PERMIT_CHECK_INTERVAL};
use crate::stop;

/// A shell's exit codes for a command that does not exist, and for one that cannot be run.
const NOT_FOUND: i32 = 127;
const NOT_EXECUTABLE: i32 = 126;

/// The container has no other order.
const ORDER: u32 = 0;

/// Decides who gets the engine's TERM.
#[derive(Clone, Copy)]
pub enum Guarded {
    /// Only the command does. A server ends its own processes in the order that it needs.
    Service,
    /// All programs do, and the container stays until they have ended. The engine kills it after the grace period.
    Step,
}

enum Event {
    Exited(io::Result<ExitStatus>),
    StopRequested,
}

/// Runs the command. Returns its exit code, or 128 + n if signal n killed it.
///
/// # Errors
/// Fails if the permit cannot be opened or no command was given.
pub fn run(control: &Path, guarded: Guarded, mut argv: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let missing = |what| io::Error::new(io::ErrorKind::NotFound, what);
    let lease = Lease::open(control)?.ok_or_else(|| missing("there is no permit"))?;
    let program = argv.next().ok_or_else(|| missing("no command was given"))?;
    if lease.left().is_none_or(|left| left.is_zero()) {
        return Ok(permit::EXPIRED_BEFORE_START_EXIT_CODE);
    }
    if let Err(refused) = forward::forward_to_node(control) {
        eprintln!("troupe-init: {refused}");
    }

    let (sender, events) = mpsc::channel();
    let mut child = match spawn(Command::new(&program).args(argv).process_group(0), guarded, sender.clone()) {
        Ok(child) => child,
        Err(error) => {
            eprintln!("troupe-init: cannot run {}: {error}", program.display());
            return Ok(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE });
        }
    };
    let group = ProcessGroup(child.id());
    thread::spawn(move || sender.send(Event::Exited(child.wait())));

    let mut exit = None::<ExitStatus>;
    let mut stopping = None::<ProcessTree>;
    loop {
        if let Some(status) = exit
            && stopping.as_mut().is_none_or(ProcessTree::has_ended)
        {
            return Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()));
        }

        // If the permit cannot be read, the previous one still applies.
        let left = lease.left().unwrap_or(PERMIT_CHECK_INTERVAL);
        if left.is_zero() {
            group.kill();
            return Ok(permit::EXPIRED_EXIT_CODE);
        }

        let interval = if stopping.is_some() { stop::CHECK_INTERVAL } else { PERMIT_CHECK_INTERVAL };
        match events.recv_timeout(left.min(interval)) {
            Ok(Event::Exited(status)) => exit = Some(status?),
            Ok(Event::StopRequested) if stopping.is_none() => {
                stopping.insert(ProcessTree::new(group.clone(), ORDER)).interrupt();
            }
            Ok(Event::StopRequested) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the thread that waits for the command has ended"));
            }
        }
    }
}

fn spawn(command: &mut Command, guarded: Guarded, events: Sender<Event>) -> io::Result<Child> {
    match guarded {
        Guarded::Service => {
            sys::forward_control_signals();
            sys::spawn_and_forward_term(command)
        }
        Guarded::Step => {
            let (mut signals, to_signals) = io::pipe()?;
            sys::cancel_on_sigterm(File::from(OwnedFd::from(to_signals)));
            thread::spawn(move || {
                while signals.read_exact(&mut [0]).is_ok() && events.send(Event::StopRequested).is_ok() {}
            });

            ProcessTree::mark(command, ORDER);
            sys::spawn_with_default_signals(command)
        }
    }
}
