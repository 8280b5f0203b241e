//! Finds all processes of a job on a machine without containers.
//!
//! A process belongs to the job if it has the job's mark among its variables, as on GitHub's runners, or if its parent or the
//! leader of its session belongs to it. On Linux and FreeBSD the job's first process adopts orphans, so none can get away. On
//! macOS, an orphan in a session of its own does if it has cleared its variables, or is one of Apple's programs, which hide them.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, Stdio};

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{self, Pid, Signal, WaitOptions};

use super::session::lead_session;
use super::to_pid;
use crate::sys::ProcessAction;

const MARK_VARIABLE: &str = "RUNNER_TRACKING_ID";

/// A process that has not ended.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Process {
    pub id: u32,
    pub parent: u32,
    pub has_mark: bool,
    pub is_sudo: bool,
    /// Known only on Linux.
    pub handles_term: bool,
}

pub struct JobProcesses {
    mark: String,
}

impl JobProcesses {
    pub fn open(machine: &str) -> Self {
        Self { mark: format!("{MARK_VARIABLE}={machine}") }
    }

    /// Call in the process that [`spawn_detached`] has started, before it starts others.
    pub fn claim(machine: &str) -> io::Result<Self> {
        // Emulators lack this call. The mark then finds what it finds on macOS.
        #[cfg(target_os = "linux")]
        let _adopts = process::set_child_subreaper(Some(process::getpid()));
        #[cfg(target_os = "freebsd")]
        process::set_reaper_status(true)?;
        Ok(Self::open(machine))
    }

    pub fn list(&self) -> io::Result<BTreeSet<u32>> {
        let all = all_processes(&self.mark)?;
        Ok(with_descendants(&all, all.iter().filter(|one| one.has_mark).map(|one| one.id).collect()))
    }

    /// No error if a process has ended meanwhile.
    pub fn apply(&self, action: ProcessAction, processes: &BTreeSet<u32>) {
        let signal = match action {
            ProcessAction::Suspend => Signal::STOP,
            ProcessAction::Resume => Signal::CONT,
            ProcessAction::Kill => Signal::KILL,
        };
        // What stays shows in the next list.
        let _refused = send_signal(signal, processes);
    }
}

/// Adds each process whose parent, or the leader of whose session, is among those found.
pub(super) fn with_descendants(all: &[Process], mut found: BTreeSet<u32>) -> BTreeSet<u32> {
    loop {
        // The `getsid` of rustix assumes that no session is 0, but that of a kernel thread is.
        // SAFETY: the call takes only a number.
        let session = |one: &Process| unsafe { libc::getsid(one.id as i32) } as u32;
        let is_new_child = |one: &&Process| {
            !found.contains(&one.id) && (found.contains(&one.parent) || found.contains(&session(one)))
        };
        let children = Vec::from_iter(all.iter().filter(is_new_child).map(|one| one.id));
        if children.is_empty() {
            return found;
        }
        found.extend(children);
    }
}

/// Fails if the system refuses the signal for a process. No error if one has ended meanwhile.
pub(super) fn send_signal(signal: Signal, processes: &BTreeSet<u32>) -> io::Result<()> {
    let mut result = Ok(());
    let mut of_others = Vec::new();
    for id in processes {
        match to_pid(*id).and_then(|id| process::kill_process(id, signal)) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(Errno::PERM) => of_others.push(id.to_string()),
            Err(error) => result = Err(error.into()),
        }
    }

    if !of_others.is_empty() && !send_signal_as_root(signal, &of_others) {
        return Err(Errno::PERM.into());
    }
    result
}

/// The job has used sudo, so this process may too. Many images have `kill` only as a command of the shell, and the
/// rules of sudo may allow only the program.
fn send_signal_as_root(signal: Signal, processes: &[String]) -> bool {
    let signal = format!("-{}", signal.as_raw());
    let mut kill = vec!["kill", &signal];
    kill.extend(processes.iter().map(String::as_str));

    // If one process has ended meanwhile, the others must not get the signal again.
    let script = format!("{}; true", kill.join(" "));
    run_as_root(&["sh", "-c", &script]) || run_as_root(&kill)
}

fn run_as_root(command: &[&str]) -> bool {
    let mut sudo = Command::new("sudo");
    sudo.arg("-n").args(command).stdin(Stdio::null()).stderr(Stdio::null());
    sudo.status().is_ok_and(|status| status.success())
}

#[cfg(target_os = "linux")]
pub(super) fn all_processes(mark: &str) -> io::Result<Vec<Process>> {
    let read = |entry: std::fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read(entry.path().join("stat")).ok()?;
        // The name before these fields may contain anything.
        let status = String::from_utf8_lossy(&status);
        let (head, fields) = status.rsplit_once(") ")?;
        let fields = Vec::from_iter(fields.split(' '));
        // A process whose first thread has ended looks like a zombie, but may have other threads.
        let has_ended = matches!(*fields.first()?, "Z" | "X") && *fields.get(17)? == "1";
        let variables = std::fs::read(entry.path().join("environ")).unwrap_or_default();
        let has_mark = variables.split(|byte| *byte == 0).any(|variable| variable == mark.as_bytes());
        let handled_signals = fields.get(31).and_then(|bits| bits.parse::<u64>().ok()).unwrap_or(0);
        (!has_ended).then_some(Process {
            id,
            parent: fields.get(1)?.parse().ok()?,
            has_mark,
            is_sudo: head.ends_with(" (sudo"),
            handles_term: handled_signals & (1 << (libc::SIGTERM - 1)) != 0,
        })
    };
    Ok(std::fs::read_dir("/proc")?.flatten().filter_map(read).collect())
}

#[cfg(not(target_os = "linux"))]
pub(super) fn all_processes(mark: &str) -> io::Result<Vec<Process>> {
    let with_variables = if cfg!(target_os = "macos") { "-E" } else { "-e" };
    let mut ps = Command::new("/bin/ps");
    ps.args([
        "-a",
        "-x",
        "-ww",
        with_variables,
        "-o",
        "pid=",
        "-o",
        "ppid=",
        "-o",
        "state=",
        "-o",
        "command=",
    ]);
    let ps = ps.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let own_id = ps.id();
    let output = ps.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("ps failed: {}", output.status)));
    }
    let lines = String::from_utf8_lossy(&output.stdout);
    Ok(lines.lines().filter_map(|line| parse_ps_line(line, mark)).filter(|one| one.id != own_id).collect())
}

#[cfg(any(test, not(target_os = "linux")))]
fn parse_ps_line(line: &str, mark: &str) -> Option<Process> {
    let mut words = line.split_whitespace();
    let id = words.next()?.parse().ok()?;
    let parent = words.next()?.parse().ok()?;
    let has_ended = words.next()?.starts_with('Z');
    let is_sudo = words.clone().next().is_some_and(|program| program.rsplit('/').next() == Some("sudo"));
    let has_mark = words.any(|word| word == mark);
    (!has_ended).then_some(Process { id, parent, has_mark, is_sudo, handles_term: false })
}

/// Starts the first process of a machine, so that it outlives the login that starts it.
pub fn spawn_detached(mut command: Command, machine: &str, output: io::PipeWriter) -> io::Result<()> {
    lead_session(&mut command, false);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    command.env(MARK_VARIABLE, machine).spawn().map(drop)
}

/// Runs a command to its end.
pub fn run_and_reap_orphans(command: &mut Command) -> io::Result<()> {
    let child = Pid::from_child(&command.spawn()?);
    while retry_on_intr(|| process::wait(WaitOptions::empty()))?.is_none_or(|(ended, _)| ended != child) {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_of_ps_has_the_mark_as_a_whole_word() {
        let parse = |line| parse_ps_line(line, "ID=a");
        assert_eq!(
            parse("  12     1 Ss   sleep 9 X=1 ID=a"),
            Some(Process { id: 12, parent: 1, has_mark: true, ..Process::default() })
        );
        assert_eq!(parse("12 1 S sleep 9 ID=ab"), Some(Process { id: 12, parent: 1, ..Process::default() }));
        assert_eq!(parse("12 1 Z+ <defunct>"), None);
    }
}
