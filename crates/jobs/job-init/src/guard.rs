//! Runs the command of a service or container step, and kills it when the job's permit expires. Steps in the
//! job's own container are run by [`crate::orders`].

use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;

use job_protocol::permit;

use crate::lease::{Lease, PERMIT_CHECK_INTERVAL};
use crate::{forward, sys};

/// A shell's exit codes for a command that does not exist, and for one that cannot be run.
const NOT_FOUND: i32 = 127;
const NOT_EXECUTABLE: i32 = 126;

/// Runs the command. Returns its exit code, or 128 + n if signal n killed it.
///
/// # Errors
/// Fails if the permit cannot be opened or no command was given.
pub fn run(control: &Path, mut argv: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let missing = |what| io::Error::new(io::ErrorKind::NotFound, what);
    let lease = Lease::open(control)?.ok_or_else(|| missing("there is no permit"))?;
    let program = argv.next().ok_or_else(|| missing("no command was given"))?;
    if lease.left().is_none_or(|left| left.is_zero()) {
        return Ok(permit::EXPIRED_BEFORE_START_EXIT_CODE);
    }
    if let Err(refused) = forward::forward_to_node(control) {
        eprintln!("troupe-init: {refused}");
    }
    sys::forward_control_signals();
    let mut child = match sys::spawn_and_forward_term(Command::new(&program).args(argv).process_group(0)) {
        Ok(child) => child,
        Err(error) => {
            eprintln!("troupe-init: cannot run {}: {error}", program.display());
            return Ok(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE });
        }
    };
    let group = sys::ProcessGroup(child.id());
    let (ended, end) = mpsc::channel::<io::Result<ExitStatus>>();
    thread::spawn(move || ended.send(child.wait()));
    loop {
        // If the permit cannot be read, the previous one still applies.
        let left = lease.left().unwrap_or(PERMIT_CHECK_INTERVAL);
        if left.is_zero() {
            group.kill();
            return Ok(permit::EXPIRED_EXIT_CODE);
        }
        match end.recv_timeout(left.min(PERMIT_CHECK_INTERVAL)) {
            Ok(status) => {
                let status = status?;
                return Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the thread that waits for the command has ended"));
            }
        }
    }
}
