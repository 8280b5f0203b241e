//! What `agent status` says about its host, on lines between the names of the machines (docs/operations/drivers.md).

use std::fmt;

const PREFIX: &str = "troupe-agent ";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostTrouble {
    /// The disk of the agent's directory has less than this many bytes free, or too few inodes.
    NoRoom { min_free_bytes: u64 },
    /// The disk is nearly full, and this machine has taken less of it than each job may expect.
    Starved { machine: String },
    /// The disk is nearly full, and this machine has taken more.
    Filled { machine: String },
    /// The agent cannot delete this folder of an earlier job.
    Leftover { path: String },
}

impl HostTrouble {
    /// Returns None for any other line.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let (kind, value) = line.trim().strip_prefix(PREFIX)?.split_once(' ')?;
        Some(match kind {
            "no-room" => Self::NoRoom { min_free_bytes: value.parse().ok()? },
            "starved" => Self::Starved { machine: value.to_owned() },
            "filled" => Self::Filled { machine: value.to_owned() },
            "leftover" => Self::Leftover { path: value.to_owned() },
            _ => return None,
        })
    }
}

impl fmt::Display for HostTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRoom { min_free_bytes } => write!(f, "{PREFIX}no-room {min_free_bytes}"),
            Self::Starved { machine } => write!(f, "{PREFIX}starved {machine}"),
            Self::Filled { machine } => write!(f, "{PREFIX}filled {machine}"),
            Self::Leftover { path } => write!(f, "{PREFIX}leftover {path}"),
        }
    }
}
