//! Shells in jobs: what opens one, and what goes in and out.

use cluster_state::ClusterState;
use domain::{AttemptId, Job, JobId, ShellProgram, Terminal, TerminalSize};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{JOB_ID, ULID};

/// The most bytes that one [`ShellInput`] may carry.
pub const MAX_SHELL_INPUT_BYTES: usize = 32 * 1024;

/// What to run in a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewShell {
    /// Program and arguments, at most 4,096 bytes. They go into the audit log. Default: `bash`, or else `sh`.
    #[serde(default)]
    pub command: Vec<String>,
    /// Size of the program's terminal. Without it, the program gets pipes.
    #[serde(default)]
    pub terminal: Option<WindowSize>,
    /// Value of `TERM` for a terminal.
    #[serde(default)]
    pub term: String,
}

/// Size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowSize {
    /// Number of lines.
    pub rows: u16,
    /// Characters in a line.
    pub columns: u16,
}

impl From<WindowSize> for TerminalSize {
    fn from(WindowSize { rows, columns }: WindowSize) -> Self {
        Self { rows, columns }
    }
}

impl From<NewShell> for ShellProgram {
    fn from(NewShell { command, terminal, term }: NewShell) -> Self {
        Self { command, terminal: terminal.map(|size| Terminal { kind: term, size: size.into() }) }
    }
}

/// An event of a shell. The first is `opened`, and the last is `exit` or `error`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ShellEventView {
    /// The program has started.
    Opened {
        /// ID of the shell, for its input.
        #[schemars(extend("pattern" = ULID))]
        shell: String,
        /// Number of the step whose directory and variables the program has, from 1.
        step: u16,
        /// Time when a kept job ends; null unless it is kept.
        kept_until: Option<u64>,
    },
    /// Standard output, or what the terminal shows. Secrets are not masked.
    Stdout {
        /// The bytes, in base 64.
        data: String,
    },
    /// Standard error of a program without a terminal.
    Stderr {
        /// The bytes, in base 64.
        data: String,
    },
    /// The program has ended.
    Exit {
        /// Its exit code, or 128 + n after signal n.
        code: u8,
    },
    /// The shell was cut off.
    Error {
        /// Human-readable explanation.
        detail: String,
    },
}

/// Input for a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShellInput {
    /// Must grow with each input. Other inputs count as repeated and are ignored, so a request is safe to repeat.
    pub sequence: u64,
    /// At most 32 KiB, in base 64.
    #[serde(default)]
    pub data: String,
    /// New size of the terminal.
    #[serde(default)]
    pub terminal: Option<WindowSize>,
    /// True to close the input of a program without a terminal, after `data`.
    #[serde(default)]
    pub end: bool,
}

/// Answer to input for a shell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShellInputReply {
    /// What became of the input.
    pub result: ShellInputResult,
}

/// What became of input for a shell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ShellInputResult {
    /// The input is on its way to the program.
    Taken,
    /// The program has not read earlier input yet. Send the same again later.
    Busy,
    /// The shell has ended.
    Ended,
}

/// Answer to the release of a kept job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseReply {
    /// ID of the job.
    #[schemars(extend("pattern" = JOB_ID))]
    pub releasing: String,
}

/// Returns until when the job is kept, unless it was released or cancelled.
pub fn kept_until(state: &ClusterState, id: JobId, job: &Job) -> Option<u64> {
    let kept = state.kept_attempts.get(&job.attempt_id(id))?;
    (!kept.is_released && !job.cancel_requested).then_some(kept.until.0)
}

/// Names who has entered any attempt of the job, or of the job whose results it reuses.
pub(super) fn entered_by(state: &ClusterState, job: JobId) -> Vec<String> {
    let mut names = Vec::new();
    for number in 1..=state.jobs.get(&job).map_or(0, |job| job.attempts) {
        for (_, shell) in state.shells_of(AttemptId { job, number }) {
            if !names.iter().any(|name: &String| **name == *shell.by) {
                names.push(shell.by.to_string());
            }
        }
    }
    names
}
