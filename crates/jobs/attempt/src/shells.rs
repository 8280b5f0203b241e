//! What a shell in a job takes and gives (docs/adr/0042).

use domain::TerminalSize;
use serde::{Deserialize, Serialize};

/// Maximum size of [`ShellInput::bytes`].
pub const MAX_INPUT_BYTES: usize = job_protocol::shell::MAX_CHUNK;

/// Sent between nodes, so variants may only be appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShellEvent {
    /// Comes first, unless the shell fails to open.
    Opened {
        /// The index of the step whose directory and variables the shell has.
        step: u16,
    },
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    /// The exit code, or 128 + n after signal n.
    Exited(u8),
    /// The shell did not open, or was cut off. Holds a message for the user.
    Failed(String),
}

impl ShellEvent {
    #[must_use]
    pub fn is_last(&self) -> bool {
        matches!(self, Self::Exited(_) | Self::Failed(_))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellInput {
    /// Grows with each input. One that is not above the last is a repetition, and is ignored.
    pub sequence: u64,
    pub size: Option<TerminalSize>,
    pub bytes: Vec<u8>,
    /// Whether the program's input ends after `bytes`.
    pub is_last: bool,
}

/// Sent between nodes, so variants may only be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum InputResult {
    Taken,
    /// The program has not read earlier input yet. Send the same again later.
    Busy,
    Ended,
}
