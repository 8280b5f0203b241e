//! Shells in jobs, and failed attempts that are kept for them (docs/adr/0042).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_SHELL_COMMAND_BYTES;
use crate::{Refusal, Timestamp, TokenId, invalid};

const MAX_TERMINAL_KIND_BYTES: usize = 64;

/// What somebody asks to run in a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShellProgram {
    /// Program and arguments. Empty for the image's shell.
    pub command: Vec<String>,
    /// None connects the program to pipes.
    pub terminal: Option<Terminal>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Terminal {
    /// The value of `TERM`.
    pub kind: String,
    pub size: TerminalSize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TerminalSize {
    pub rows: u16,
    pub columns: u16,
}

/// Lets the job's node run one program, once. Afterwards it shows that somebody has entered the job.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Shell {
    /// Only this token may send input.
    pub token: TokenId,
    /// A person's name, or `token:` and a name. Copied, because both may be removed later.
    pub by: Arc<str>,
    pub program: ShellProgram,
}

/// A failed attempt whose container still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeptAttempt {
    pub until: Timestamp,
    /// Somebody has asked the node to end the attempt now.
    pub is_released: bool,
}

impl ShellProgram {
    pub fn check(&self) -> Result<(), Refusal> {
        let bytes: usize = self.command.iter().map(|word| word.len() + 1).sum();
        if bytes > MAX_SHELL_COMMAND_BYTES {
            let why =
                format!("{bytes} bytes, the limit is {MAX_SHELL_COMMAND_BYTES}; send a script as input");
            return Err(invalid("command", why));
        }
        if self.command.iter().any(|word| word.contains('\0')) {
            return Err(invalid("command", "it contains NUL"));
        }
        let kind = self.terminal.as_ref().map_or("", |terminal| &terminal.kind);
        if kind.len() > MAX_TERMINAL_KIND_BYTES || !kind.bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = format!("expected at most {MAX_TERMINAL_KIND_BYTES} visible characters");
            return Err(invalid("terminal.term", why));
        }
        Ok(())
    }
}
