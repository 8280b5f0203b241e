//! Calls an administrator's program: a driver, or the provider of a pool. The action is its last argument, and each field is
//! a variable.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

const MAX_ANSWER_BYTES: u64 = 1 << 20;
const MAX_QUOTED_CHARS: usize = 300;

#[derive(Debug, Clone)]
pub struct Program {
    pub path: String,
    pub arguments: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    #[error("{program}: {error}")]
    Start { program: String, error: io::Error },
    #[error("{} ({status})", stderr.trim())]
    Exit { status: ExitStatus, stderr: String },
}

/// Kills a call that is given up, with all that it has started in its group.
struct RunningCall(tokio::process::Child);

impl Drop for RunningCall {
    fn drop(&mut self) {
        // A process that was reaped has no id.
        self.0.id().into_iter().for_each(kill_group);
    }
}

/// Call only while the group's first process is not reaped.
pub(crate) fn kill_group(leader: u32) {
    if let Some(Err(error)) =
        Pid::from_raw(leader as i32).map(|group| kill_process_group(group, Signal::KILL))
    {
        tracing::debug!(%error, "cannot kill a program");
    }
}

impl Program {
    /// Returns the end of a failure's message as one line, which is where programs name the cause.
    #[must_use]
    pub fn quote(message: &str) -> String {
        let end = message.char_indices().nth_back(MAX_QUOTED_CHARS).map_or(message, |(at, _)| &message[at..]);
        common::text::one_line(end.trim())
    }

    /// A field `machine` becomes the variable `TROUPE_MACHINE`.
    pub(crate) fn command(&self, action: &str, fields: &[(&str, String)]) -> Command {
        let mut command = Command::new(&self.path);
        // This node's own settings must not reach a worker or a job.
        let inherited =
            std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"TROUPE_"));
        command.env_clear().envs(inherited);
        command.envs(fields.iter().map(|(name, value)| (format!("TROUPE_{}", name.to_uppercase()), value)));
        command.args(&self.arguments).arg(action);
        command
    }

    /// Returns the program's standard output.
    pub async fn call(
        &self,
        action: &str,
        fields: &[(&str, String)],
        timeout: Duration,
    ) -> Result<String, ProgramError> {
        let run = async {
            // Files, because a pipe would stay open for as long as a process runs that the program has started.
            let output = tempfile::tempfile()?;
            let errors = tempfile::tempfile()?;
            let mut command = self.command(action, fields);
            command
                .stdin(Stdio::null())
                .stdout(output.try_clone()?)
                .stderr(errors.try_clone()?)
                .process_group(0);
            let mut call = RunningCall(tokio::process::Command::from(command).spawn()?);
            let status = tokio::time::timeout(timeout, call.0.wait()).await??;
            Ok(if status.success() {
                Ok(read(output)?)
            } else {
                Err(ProgramError::Exit { status, stderr: read(errors)? })
            })
        };
        run.await.unwrap_or_else(|error| Err(self.start_error(error)))
    }

    pub(crate) fn start_error(&self, error: io::Error) -> ProgramError {
        ProgramError::Start { program: self.path.clone(), error }
    }
}

fn read(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(MAX_ANSWER_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
