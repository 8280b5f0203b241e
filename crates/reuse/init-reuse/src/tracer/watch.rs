//! Runs one program under `ptrace`, and tells the caller of each path that it uses, in the workspace or not.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::io::{self, PipeWriter};
use std::path::Path;
use std::process::Command;

use init_system::sys::ptrace::{self, Stop, Until};
use job_protocol::trace::Access;

use super::calls::{self, Handling, Used};
use super::paths;

pub trait Observer {
    /// The call has not been carried out yet. `process` is the same for all threads of a process. A use of the
    /// network counts as [`Access::Untraceable`].
    fn observe(&mut self, process: i32, access: Access, path: &Path);
}

/// Returns the exit code. None if the program has not started, because this machine does not let it be traced.
pub fn run(words: &[OsString], errors: PipeWriter, observer: &mut impl Observer) -> io::Result<Option<i32>> {
    let init = std::env::current_exe()?;
    let Ok(first) = ptrace::spawn(Command::new(init).arg("traced").args(words).stderr(errors)) else {
        return Ok(None);
    };

    let mut has_started = false;
    let mut processes = HashMap::new();
    loop {
        match ptrace::next_stop(true)? {
            Stop::Ended { pid, code } if pid == first => return Ok(has_started.then_some(code)),
            Stop::Ended { pid, .. } => _ = processes.remove(&pid),
            Stop::NoneLeft => return Err(io::ErrorKind::UnexpectedEof.into()),
            Stop::NotYet => {}
            Stop::Call(pid) | Stop::AnyCall(pid) => {
                let process =
                    *processes.entry(pid).or_insert_with(|| process_of_thread(pid).unwrap_or(first));
                report_call(pid, process, observer);
                ptrace::resume(pid, Until::FilteredCall, 0);
            }
            Stop::Executed(pid) => {
                has_started = true;
                ptrace::resume(pid, Until::FilteredCall, 0);
            }
            Stop::Forked { pid, .. } => ptrace::resume(pid, Until::FilteredCall, 0),
            Stop::Other { pid, signal } => ptrace::resume(pid, Until::FilteredCall, signal),
        }
    }
}

fn process_of_thread(thread: i32) -> Option<i32> {
    let status = fs::read_to_string(format!("/proc/{thread}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("Tgid:"))?.trim().parse().ok()
}

fn report_call(thread: i32, process: i32, observer: &mut impl Observer) {
    let Ok(all) = calls::read_call(thread) else {
        return observer.observe(process, Access::Untraceable, Path::new(""));
    };
    for used in all {
        let Used::Path(used) = used else {
            return observer.observe(process, Access::Untraceable, Path::new(""));
        };
        let moves = used.handling == Handling::Moves;
        for (access, path) in paths::resolve(thread, &used.path, used.access, moves) {
            observer.observe(process, access, &path);
        }
    }
}
