//! Runs the process of one order within its limits, and copies its output.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;

use init_system::launch;
use init_system::sys::{self, ProcessGroup, ProcessTree};
use job_protocol::stopping::{REFUSED_AT_CANCEL_EXIT_CODE, REFUSED_AT_TIMEOUT_EXIT_CODE};
use job_protocol::wire::{FrameKind, Outcome, Run};

use crate::files::StepFiles;
use crate::orders::Job;
use crate::spool::OrderId;
use crate::state::{Deadline, State};
use crate::stop::stop_programs;

/// How an order ended.
#[derive(Debug, Clone, Copy)]
pub struct ProcessExit {
    pub exit_code: Option<i32>,
    pub signal: Option<i32>,
    pub outcome: Outcome,
}

impl ProcessExit {
    pub fn without_process(outcome: Outcome) -> Self {
        Self { exit_code: None, signal: None, outcome }
    }

    pub fn from_code(code: i32) -> Self {
        let outcome = if code == 0 { Outcome::Succeeded } else { Outcome::Failed };
        Self { exit_code: Some(code), signal: None, outcome }
    }
}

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
        let path = search_path(run, &self.variables);
        let argv = if run.argv.is_empty() { launch::default_argv(&path) } else { run.argv.clone() };
        let script = self.control.join(format!("script-{}{}", id.number, launch::script_ending(&argv[0])));
        std::fs::write(&script, &run.script)?;
        let prefix = self.container.as_ref().map(|container| container.prepare_step(run)).transpose()?;
        let folder = Path::new(&self.plan.workspace).join(&run.cwd);
        let command = launch::step_command(prefix.unwrap_or_default(), &argv, &script, &path);
        let spawned = command.and_then(|mut command| {
            set_environment(&mut command, run, path, &self.variables);
            command.current_dir(&folder).envs(files.into_iter().flat_map(|files| files.variables(&run.env)));
            if let Some(container) = &self.container {
                container.restore_downloads(run, &command);
            }
            // Actions are left out: some put their variables into the keys of caches, or pass them on to containers.
            if let Some(container) = self.container.as_ref().filter(|_| !run.script.is_empty()) {
                container.connect_compilers(&mut command);
            }
            ProcessTree::mark(&mut command, id.number);
            // Hold the lock while spawning, so that a concurrent kill or pause cannot miss the new process group.
            let mut state = self.shared.lock_unless_held();
            let (child, group) = ProcessGroup::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
            state.groups.insert(id.number, ProcessGroup::clone(&group));
            Ok((child, group))
        });
        match spawned {
            Ok((child, group)) => {
                let exit = self.supervise(id, child, &group, until, cancellable)?;
                if let Some(container) =
                    self.container.as_ref().filter(|_| exit.outcome == Outcome::Succeeded)
                {
                    container.finish_step(run);
                }
                Ok(exit)
            }
            Err(error) => {
                let words =
                    format!("troupe: {}\n", self.describe_spawn_error(run, &argv[0], &folder, &error));
                self.spool.append_output(id.number, id.step, FrameKind::Stderr(words.into_bytes()))?;
                Ok(ProcessExit::without_process(Outcome::Failed))
            }
        }
    }

    fn supervise(
        &self,
        id: OrderId,
        mut child: Child,
        group: &ProcessGroup,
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
        let watched = ProcessGroup::clone(group);
        let shared = Arc::clone(&self.shared);
        thread::spawn(move || {
            // An error would mean that the child does not exist, so it has ended as well.
            let _ended = watched.wait_for_leader();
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
            // The leader is not reaped yet, so the group's id stays valid.
            let tree = ProcessTree::new(ProcessGroup::clone(group), number);
            if let Err(refusal) = stop_programs(tree, &self.shared, self.plan.grace_ms) {
                (self.abort)(if cancelled {
                    REFUSED_AT_CANCEL_EXIT_CODE
                } else {
                    REFUSED_AT_TIMEOUT_EXIT_CODE
                });
                return Err(refusal);
            }
        }
        // Forget the group before reaping its leader, because the id may be reused afterwards.
        self.shared.change(|s| s.groups.retain(|order, _| *order != number));
        let status = child.wait()?;
        self.spool.admit_last_output();
        let drained = |s: &State| s.drained.get(&number) == Some(&2);
        self.shared.wait(self.shared.deadline_after(self.plan.drain_ms.max(1)), drained);
        let outcome = match (ended, cancelled) {
            (true, _) if status.success() => Outcome::Succeeded,
            (true, _) => Outcome::Failed,
            (false, true) => Outcome::Cancelled,
            (false, false) => Outcome::TimedOut,
        };
        Ok(ProcessExit { exit_code: status.code(), signal: sys::exit_signal(status), outcome })
    }

    fn pump(&self, id: OrderId, pipe: impl io::Read + Send + 'static, kind: fn(Vec<u8>) -> FrameKind) {
        let spool = Arc::clone(&self.spool);
        let shared = Arc::clone(&self.shared);
        thread::spawn(move || {
            if let Err(error) = spool.pump(id, pipe, kind) {
                // Nobody reads an agent's errors, and `eprintln` would then panic.
                let _unread = writeln!(
                    io::stderr(),
                    "troupe-init: cannot copy the output of order {}: {error}",
                    id.number
                );
            }
            shared.change(|s| *s.drained.entry(id.number).or_default() += 1);
        });
    }

    /// Explains why a process did not start, so that a person can fix it.
    pub fn describe_spawn_error(&self, run: &Run, program: &str, folder: &Path, error: &io::Error) -> String {
        match error.kind() {
            io::ErrorKind::ArgumentListTooLong if cfg!(target_os = "linux") => describe_long_variables(run),
            _ if !Path::new(&self.plan.workspace).is_dir() => {
                "an earlier step has deleted the workspace; create it again in that step".to_owned()
            }
            _ if !folder.is_dir() => format!("there is no folder {:?} in the workspace", run.cwd),
            io::ErrorKind::NotFound if self.container.is_some() => {
                format!("{program} not found in the image")
            }
            io::ErrorKind::NotFound => format!("{program} not found on this machine's PATH"),
            _ => format!("cannot start {program}: {error}"),
        }
    }
}

/// Maximum length of one variable or argument, including the name and the final zero: `MAX_ARG_STRLEN` in
/// Linux.
const MAX_TEXT_BYTES: usize = 128 * 1024;

fn describe_long_variables(run: &Run) -> String {
    match run.env.iter().find(|(name, value)| name.len() + value.len() + 2 > MAX_TEXT_BYTES) {
        Some((name, value)) => format!(
            "variable {name} has {} bytes, but Linux allows only {}: write it to a file",
            value.len(),
            MAX_TEXT_BYTES - name.len() - 2
        ),
        None => "this step has too many or too long variables for Linux: write some to a file".to_owned(),
    }
}

/// Returns the `PATH` of an order. `variables` are the job's.
pub fn search_path(run: &Run, variables: &[(String, String)]) -> OsString {
    let own = variables.iter().chain(&run.env).rfind(|(name, _)| launch::is_same_variable(name, "PATH"));
    let own = own.map(|(_, path)| path.into());
    let mut path: OsString = own.or_else(|| std::env::var_os("PATH")).unwrap_or_default();
    for added in &run.path {
        let after = std::mem::replace(&mut path, added.into());
        path.push(if after.is_empty() { "" } else { launch::PATH_SEPARATOR });
        path.push(after);
    }
    path
}

pub fn set_environment(command: &mut Command, run: &Run, path: OsString, variables: &[(String, String)]) {
    command.envs(variables.iter().chain(&run.env).map(|(name, value)| (name, value)));
    if !path.is_empty() {
        command.env("PATH", path);
    }
}
