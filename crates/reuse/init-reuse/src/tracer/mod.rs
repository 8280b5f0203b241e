//! Runs a step under `ptrace`, and records its programs, and the paths and addresses that each uses.
//!
//! A seccomp filter stops a process only at the calls that take a path or an address. Seccomp's notifications would be simpler,
//! but a signal makes such a call fail, and shells then take an existing file for a missing one.

mod actions;
mod calls;
mod git;
mod paths;
mod programs;
mod resolvers;
pub mod watch;
mod with_sudo;
mod words;

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use init_system::sys;
use init_system::sys::ptrace::{self, Stop, Until};
use job_protocol::trace::{self, Access, Record};

use self::calls::{Handling, Used};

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
    let file = OpenOptions::new().append(true).open(control.join(trace::FILE))?;
    let places = paths::Places::new(&control, Path::new(&workspace));
    let (first, until) = if attaches {
        let pid =
            args.next().and_then(|pid| pid.to_str()?.parse().ok()).ok_or(io::ErrorKind::InvalidInput)?;
        with_sudo::attach(pid)?;
        (pid, Until::AnyCall)
    } else {
        let mut command = Command::new(std::env::current_exe()?);
        let first =
            ptrace::spawn(command.arg("traced").args(args).envs(resolvers::pip_variables(&control)?))?;
        (first, Until::FilteredCall)
    };
    let searches = actions::Searches::new(&control, first);
    let programs = programs::Programs::begin(file, first)?;
    let mut recorder = Recorder { control, programs, places, searches, words: words::Words::default() };
    let code = follow(first, until, &mut recorder)?;
    resolvers::note_end_of_step(&recorder.control)?;
    recorder.programs.flush().map(|()| code)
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
                return recorder.write(first, Access::LeftRunning, Path::new("")).map(|()| code);
            }
            (Stop::NotYet, _) => thread::park_timeout(EXIT_POLL_INTERVAL),
            (Stop::Ended { pid, code }, _) if pid == first => end = Some((code, Instant::now())),
            (Stop::Ended { pid, .. }, _) => recorder.programs.remove(pid),
            (Stop::Forked { pid, child }, _) => {
                recorder.programs.add_child(pid, child);
                ptrace::resume(pid, until, 0);
            }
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
                recorder.programs.add_execution(pid)?;
                resolvers::note_program(&recorder.control, pid)?;
                if resolvers::writes_pip_log(&recorder.control, pid) {
                    recorder.programs.write(pid, Record::HasPipLog)?;
                }
                // The kernel itself opens the interpreter of a script.
                recorder.record_path(pid, Access::Read, Path::new("/proc/self/exe"), Handling::Opens)?;
                ptrace::resume(pid, until, 0);
            }
            (Stop::Other { pid, signal }, _) => ptrace::resume(pid, until, signal),
        }
    }
}

struct Recorder {
    control: PathBuf,
    programs: programs::Programs,
    places: paths::Places,
    searches: actions::Searches,
    words: words::Words,
}

impl Recorder {
    fn record_call(&mut self, pid: i32) -> io::Result<()> {
        let all = match calls::read_call(pid) {
            Ok(all) => all,
            Err(_) if ptrace::is_gone(pid) => return Ok(()),
            Err(_) => return self.write(pid, Access::Untraceable, Path::new("")),
        };
        for used in all {
            match used {
                Used::Path(used) => self.record_path(pid, used.access, &used.path, used.handling)?,
                Used::Peer(address) => self.programs.write(pid, Record::Peer(address))?,
            }
        }
        Ok(())
    }

    fn record_path(&mut self, pid: i32, access: Access, path: &Path, handling: Handling) -> io::Result<()> {
        let mut passed = paths::resolve(pid, path, access, handling == Handling::Moves);
        for (access, absolute) in &passed {
            self.record_access(pid, *access, absolute)?;
        }
        match passed.pop() {
            Some((Access::Read, file)) if handling == Handling::Opens => self.record_words(pid, &file),
            _ => Ok(()),
        }
    }

    fn record_access(&mut self, pid: i32, access: Access, absolute: &Path) -> io::Result<()> {
        let Some((access, path)) = self.places.classify(access, absolute) else { return Ok(()) };
        let is_in_git = access == Access::Read && path.iter().any(|part| part == ".git");
        match is_in_git.then(|| git::use_of_repository(pid)) {
            Some(git::Use::Settings) => self.write(pid, Access::Seen, &path),
            Some(git::Use::Names) => self.write(pid, Access::TrackedNames, Path::new("")),
            Some(git::Use::Anything) => self.write(pid, access, &path),
            None => match self.searches.classify(pid, access, &path, absolute) {
                Some(access) => self.write(pid, access, &path),
                None => Ok(()),
            },
        }
    }

    fn record_words(&mut self, pid: i32, file: &Path) -> io::Result<()> {
        let Some(name) = self.places.script_name(file) else { return Ok(()) };
        for word in self.words.of_file(file).into_iter().flatten() {
            self.programs.write(pid, Record::Word(word, name))?;
        }
        Ok(())
    }

    fn write(&mut self, pid: i32, access: Access, path: &Path) -> io::Result<()> {
        self.programs.write(pid, Record::Access(access, path))
    }
}
