//! Runs the process of one order within its limits, and copies its output.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;

use job_init::wire::{FrameKind, Outcome, Run, TOOLS};

use crate::files::StepFiles;
use crate::orders::Job;
use crate::spool::OrderId;
use crate::state::{Deadline, State};
use crate::{compilers, sys, tools, tracer};

/// Exit code, signal and outcome.
pub type ProcessExit = (Option<i32>, Option<i32>, Outcome);

impl Job {
    /// Runs an order's process until it exits or `until` passes. If `cancellable` is set, cancelling the job
    /// also stops the process.
    pub fn process(
        &self,
        id: OrderId,
        run: &Run,
        files: Option<&StepFiles>,
        until: Option<Deadline>,
        cancellable: bool,
    ) -> io::Result<ProcessExit> {
        // PowerShell requires this extension.
        let ending = if run.argv.first().is_some_and(|program| program == "pwsh") { ".ps1" } else { "" };
        let script = self.control.join(format!("script-{}{ending}", id.number));
        std::fs::write(&script, &run.script)?;
        tools::copy_for_step(&self.control.join(TOOLS), &run.env);
        let mut command =
            command(tracer::prefix(&self.control, &self.plan.workspace)?, run, &script, &self.variables);
        command.current_dir(Path::new(&self.plan.workspace).join(&run.cwd)).process_group(0);
        if let Some(files) = files {
            command.envs(files.variables());
        }
        // Actions are left out: some put their variables into the keys of caches, or pass them on to containers.
        if !run.script.is_empty() {
            compilers::connect(&mut command, &self.control, Path::new(&self.plan.workspace), &self.downloads);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let spawned = {
            // Hold the lock while spawning, so that a concurrent kill cannot miss the new process group.
            let mut state = self.shared.lock();
            let spawned = command.spawn();
            state.groups.extend(spawned.as_ref().ok().map(Child::id));
            spawned
        };
        match spawned {
            Ok(child) => self.supervise(id, child, until, cancellable),
            Err(error) => {
                let folder = Path::new(&self.plan.workspace).join(&run.cwd);
                let words = format!("troupe: {}\n", describe_spawn_error(run, &command, &folder, &error));
                self.spool.append_output(id.number, id.step, FrameKind::Stderr(words.into_bytes()))?;
                Ok((None, None, Outcome::Failed))
            }
        }
    }

    fn supervise(
        &self,
        id: OrderId,
        mut child: Child,
        until: Option<Deadline>,
        cancellable: bool,
    ) -> io::Result<ProcessExit> {
        let number = id.number;
        if let Some(pipe) = child.stdout.take() {
            self.pump(id, pipe, FrameKind::Stdout);
        }
        if let Some(pipe) = child.stderr.take() {
            self.pump(id, pipe, FrameKind::Stderr);
        }
        let (pid, shared) = (child.id(), Arc::clone(&self.shared));
        thread::spawn(move || {
            // An error would mean that the child does not exist, so it has ended as well.
            let _ended = sys::wait_unreaped(pid);
            shared.change(|s| s.exited.extend([number]));
        });
        let exited = |s: &State| s.exited.contains(&number);
        let is_cancelled = |s: &State| cancellable && s.cancelled || s.to_cancel.contains(&number);
        self.shared.wait(until, |s| exited(s) || is_cancelled(s));
        let (ended, cancelled) = {
            let state = self.shared.lock();
            (exited(&state), is_cancelled(&state))
        };
        if !ended {
            sys::signal_group(pid, sys::TERM);
            self.shared.wait(self.shared.deadline_after(self.plan.grace_ms.max(1)), exited);
            // Kill the group even if its leader has ended, because other processes may have ignored TERM. The
            // leader is not reaped yet, so the group's id is still valid.
            sys::signal_group(pid, sys::KILL);
        }
        // Forget the group before reaping its leader, because the id may be reused afterwards.
        self.shared.change(|s| s.groups.retain(|group| *group != pid));
        let status = child.wait()?;
        let drained = |s: &State| s.drained.get(&number) == Some(&2);
        self.shared.wait(self.shared.deadline_after(self.plan.drain_ms.max(1)), drained);
        let outcome = match (ended, cancelled) {
            (true, _) if status.success() => Outcome::Succeeded,
            (true, _) => Outcome::Failed,
            (false, true) => Outcome::Cancelled,
            (false, false) => Outcome::TimedOut,
        };
        Ok((status.code(), status.signal(), outcome))
    }

    fn pump(&self, id: OrderId, pipe: impl io::Read + Send + 'static, kind: fn(Vec<u8>) -> FrameKind) {
        let (spool, shared) = (Arc::clone(&self.spool), Arc::clone(&self.shared));
        thread::spawn(move || {
            if let Err(error) = spool.pump(id, pipe, kind) {
                eprintln!("troupe-init: cannot copy the output of order {}: {error}", id.number);
            }
            shared.change(|s| *s.drained.entry(id.number).or_default() += 1);
        });
    }
}

/// Maximum length of one variable or argument, including the name and the final zero: `MAX_ARG_STRLEN` in
/// Linux.
const MAX_TEXT_BYTES: usize = 128 * 1024;

/// Explains why a process did not start, so that a person can fix it.
pub fn describe_spawn_error(run: &Run, command: &Command, folder: &Path, error: &io::Error) -> String {
    let program = command.get_program().display();
    match error.kind() {
        io::ErrorKind::ArgumentListTooLong => {
            let long = run.env.iter().find(|(name, value)| name.len() + value.len() + 2 > MAX_TEXT_BYTES);
            match long {
                Some((name, value)) => format!(
                    "variable {name} has {} bytes, but Linux allows only {}: write it to a file",
                    value.len(),
                    MAX_TEXT_BYTES - name.len() - 2
                ),
                None => {
                    "this step has too many or too long variables for Linux: write some to a file".to_owned()
                }
            }
        }
        io::ErrorKind::NotFound if !folder.is_dir() => {
            format!("there is no folder {:?} in the workspace", run.cwd)
        }
        io::ErrorKind::NotFound => format!("{program} not found in the image"),
        _ => format!("cannot start {program}: {error}"),
    }
}

/// Builds the command of an order with its environment. `prefix` goes before its program.
fn command(prefix: Vec<OsString>, run: &Run, script: &Path, variables: &[(&str, String)]) -> Command {
    let path = search_path(run);
    let default = || [default_shell(&path), "-e", "{0}"].map(str::to_owned).to_vec();
    let argv = if run.argv.is_empty() { default() } else { run.argv.clone() };
    let script = script.to_string_lossy();
    let mut words = prefix.into_iter().chain(argv.iter().map(|word| word.replace("{0}", &script).into()));
    let mut command = Command::new(words.next().unwrap_or_default());
    set_environment(command.args(words), run, path, variables);
    command
}

/// Returns the `PATH` of an order.
pub fn search_path(run: &Run) -> OsString {
    let own = run.env.iter().rev().find(|(name, _)| name == "PATH").map(|(_, path)| path.into());
    let mut path: OsString = own.or_else(|| std::env::var_os("PATH")).unwrap_or_default();
    for added in &run.path {
        let after = std::mem::replace(&mut path, added.into());
        path.push(if after.is_empty() { "" } else { ":" });
        path.push(after);
    }
    path
}

/// `path` is a value of `PATH`.
pub fn find_program(path: &OsStr, name: &str) -> Option<PathBuf> {
    std::env::split_paths(path).map(|directory| directory.join(name)).find(|program| program.is_file())
}

pub fn default_shell(path: &OsStr) -> &'static str {
    if find_program(path, "bash").is_some() { "bash" } else { "sh" }
}

pub fn set_environment(command: &mut Command, run: &Run, path: OsString, variables: &[(&str, String)]) {
    command.envs(variables.iter().cloned()).envs(run.env.iter().map(|(name, value)| (name, value)));
    if !path.is_empty() {
        command.env("PATH", path);
    }
}
