//! Why an attempt cannot go on, and whose fault that is.

use std::io;
use std::path::Path;

use domain::Outcome;
use storage::logs;

/// Create this where the cause is known. Callers then pass it on, and need not guess whether another node would do better.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AttemptError {
    /// The job asks for something that would fail on any node.
    #[error("{0}")]
    Job(String),
    /// This node, its engine or its links have failed. The job is queued again.
    #[error("{0}")]
    Node(String),
    #[error("{0}")]
    TimedOut(String),
    #[error("cancelled before it began")]
    Cancelled,
    #[error("its node stopped it before it started")]
    Killed,
    /// The container existed, but has disappeared.
    #[error("its container is gone")]
    ContainerGone,
}

impl AttemptError {
    /// Returns the error for one of the attempt's directories that the node cannot write.
    pub(crate) fn cannot_prepare(directory: &Path, error: &io::Error) -> Self {
        Self::Node(format!("cannot prepare {}: {error}", directory.display()))
    }

    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Job(_) => Outcome::Failed,
            Self::Node(_) | Self::Killed | Self::ContainerGone => Outcome::Lost,
            Self::TimedOut(_) => Outcome::TimedOut,
            Self::Cancelled => Outcome::Cancelled,
        }
    }
}

impl From<containers::Error> for AttemptError {
    fn from(error: containers::Error) -> Self {
        use containers::Error::{
            Driver, Gone, ImageGone, ImageMissing, Machine, NoLease, NotAllowed, Refused, Unreachable,
        };
        match error {
            Unreachable(_) | Driver(_) | NoLease | Machine { .. } | Gone(_) | ImageGone(_) => {
                Self::Node(error.to_string())
            }
            ImageMissing { .. } | NotAllowed { .. } | Refused { .. } => Self::Job(error.to_string()),
        }
    }
}

impl From<logs::Error> for AttemptError {
    fn from(error: logs::Error) -> Self {
        match error {
            logs::Error::Unmasked { .. } => Self::Job(error.to_string()),
            _ => Self::Node(error.to_string()),
        }
    }
}
