//! Runs a step under `ptrace`, and records the paths of the workspace that it uses.
//!
//! A seccomp filter stops a process only at the calls that take a path. Seccomp's notifications would be simpler,
//! but a signal makes such a call fail, and shells then take an existing file for a missing one.

mod actions;
mod calls;
mod git;
mod paths;
mod with_sudo;

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use job_protocol::trace::{self, Access};

use crate::sys;
use crate::sys::ptrace::{self, Stop, Until};

/// How long the other processes of a step may take to end after its first one.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns the words to put before a step's command, or none if the job is not traced.
pub fn prefix(control: &Path, workspace: &str) -> io::Result<Vec<OsString>> {
    if !control.join(trace::FILE).exists() {
        return Ok(Vec::new());
    }
    Ok(vec![std::env::current_exe()?.into(), "trace".into(), control.into(), workspace.into()])
}

/// Traces `CONTROL WORKSPACE COMMAND...`. Returns the command's exit code, or 128 + n if signal n killed it.
pub fn run(mut args: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let (Some(control), Some(workspace)) = (args.next().map(PathBuf::from), args.next()) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "expected CONTROL and WORKSPACE"));
    };
    // The end of the tracer would kill the programs of a cancelled step in their grace period.
    sys::outlive_sigterm();

    let mut args = args.peekable();
    let attaches = args.next_if_eq(with_sudo::ATTACH).is_some();
    if !attaches && with_sudo::is_needed() {
        return with_sudo::run(&control, Path::new(&workspace), args);
    }
    let file = BufWriter::new(OpenOptions::new().append(true).open(control.join(trace::FILE))?);
    let places = paths::Places::new(&control, Path::new(&workspace));
    let (first, until) = if attaches {
        let pid =
            args.next().and_then(|pid| pid.to_str()?.parse().ok()).ok_or(io::ErrorKind::InvalidInput)?;
        with_sudo::attach(pid)?;
        (pid, Until::AnyCall)
    } else {
        let first = ptrace::spawn(Command::new(std::env::current_exe()?).arg("traced").args(args))?;
        (first, Until::FilteredCall)
    };
    let searches = actions::Searches::new(&control, first);
    let mut recorder = Recorder { file, places, searches, known: HashSet::new() };
    let code = follow(first, until, &mut recorder)?;
    recorder.file.flush().map(|()| code)
}

/// Installs the filter and becomes the command. This needs a process of its own, because a filtered call fails until
/// the tracer is ready for it. Returns only on error.
pub fn run_traced(argv: impl Iterator<Item = OsString>) -> io::Error {
    let mut argv = argv.peekable();
    let waits = argv.next_if_eq(with_sudo::WAIT).is_some();
    let program = argv.next().unwrap_or_default();
    let mut command = Command::new(&program);
    command.args(argv);
    let error = match waits {
        true => with_sudo::exec_when_attached(&mut command),
        false => ptrace::install_filter(&calls::filter()).err().unwrap_or_else(|| command.exec()),
    };
    io::Error::new(error.kind(), format!("{}: {error}", program.display()))
}

fn follow(first: i32, until: Until, recorder: &mut Recorder) -> io::Result<i32> {
    let mut end: Option<(i32, Instant)> = None;
    loop {
        match (ptrace::next_stop(end.is_none())?, end) {
            (Stop::NoneLeft, _) => return Ok(end.map_or(1, |(code, _)| code)),
            // The kernel kills the remaining processes when the tracer ends.
            (_, Some((code, at))) if at.elapsed() > EXIT_TIMEOUT && !sys::has_got_sigterm() => {
                return recorder.write(Access::LeftRunning, PathBuf::new()).map(|()| code);
            }
            (Stop::NotYet, _) => thread::park_timeout(EXIT_POLL_INTERVAL),
            (Stop::Ended { pid, code }, _) if pid == first => end = Some((code, Instant::now())),
            (Stop::Ended { .. }, _) => {}
            (Stop::Call(pid), _) => {
                recorder.record_call(pid)?;
                ptrace::resume(pid, until, 0);
            }
            (Stop::AnyCall(pid), _) => {
                if ptrace::entered_call(pid)
                    .is_some_and(|(architecture, number)| calls::filter_by_hand(pid, architecture, number))
                {
                    recorder.record_call(pid)?;
                }
                ptrace::resume(pid, until, 0);
            }
            (Stop::Executed(pid), _) => {
                // The kernel itself opens the interpreter of a script.
                recorder.record_path(pid, Access::Read, Path::new("/proc/self/exe"), false)?;
                ptrace::resume(pid, until, 0);
            }
            (Stop::Other { pid, signal }, _) => ptrace::resume(pid, until, signal),
        }
    }
}

struct Recorder {
    file: BufWriter<File>,
    places: paths::Places,
    searches: actions::Searches,
    known: HashSet<(Access, PathBuf)>,
}

impl Recorder {
    fn record_call(&mut self, pid: i32) -> io::Result<()> {
        match calls::read_paths(pid) {
            Ok(all) => all
                .into_iter()
                .try_for_each(|used| self.record_path(pid, used.access, &used.path, used.moves)),
            Err(_) if ptrace::is_gone(pid) => Ok(()),
            Err(_) => self.write(Access::Untraceable, PathBuf::new()),
        }
    }

    fn record_path(&mut self, pid: i32, access: Access, path: &Path, moves: bool) -> io::Result<()> {
        for (access, absolute) in paths::resolve(pid, path, access, moves) {
            if let Some((access, path)) = self.places.classify(access, &absolute) {
                let is_in_git = access == Access::Read && path.iter().any(|part| part == ".git");
                match is_in_git.then(|| git::use_of_repository(pid)) {
                    Some(git::Use::Settings) => self.write(Access::Seen, path)?,
                    Some(git::Use::Names) => self.write(Access::TrackedNames, PathBuf::new())?,
                    Some(git::Use::Anything) => self.write(access, path)?,
                    None => {
                        if let Some(access) = self.searches.classify(pid, access, &path, &absolute) {
                            self.write(access, path)?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn write(&mut self, access: Access, path: PathBuf) -> io::Result<()> {
        let record = trace::encode(access, &path);
        if self.known.insert((access, path)) { self.file.write_all(&record) } else { Ok(()) }
    }
}
