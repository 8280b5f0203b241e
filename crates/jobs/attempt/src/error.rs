//! Why an attempt cannot go on, and whose fault that is.

use std::io;
use std::path::Path;
use std::time::Duration;

use common::error::{Cause, with_context};
use domain::Outcome;
use storage::logs;

/// Delay before retrying a request that the executor did not answer.
pub const EXECUTOR_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Create this where the cause is known. Callers then pass it on, and need not guess whether another node would do better.
#[derive(Debug, thiserror::Error)]
pub enum AttemptError {
    /// The job asks for something that would fail on any node.
    #[error("{0}")]
    Job(#[source] Cause),
    /// This node, its engine or its links have failed. The job is queued again.
    #[error("{0}")]
    Node(#[source] Cause),
    #[error("{0}")]
    TimedOut(String),
    #[error("cancelled before it began")]
    Cancelled,
    #[error("its node stopped it before it started")]
    Killed,
    /// The container existed, but has disappeared.
    #[error("its container is gone")]
    ContainerGone,
    /// A warm-up or the build of a snapshot has nothing to do.
    #[error("the base already has a snapshot that fits")]
    AlreadyWarm,
    /// A cluster asks for these until it has agreed on release 0.7.
    #[error("warm-ups of whole jobs no longer run")]
    WarmUpOfWholeJob,
}

impl AttemptError {
    pub fn job(cause: impl Into<Cause>) -> Self {
        Self::Job(cause.into())
    }

    pub fn node(cause: impl Into<Cause>) -> Self {
        Self::Node(cause.into())
    }

    /// Returns the error for one of the attempt's directories that the node cannot write.
    pub fn cannot_prepare(directory: &Path, error: io::Error) -> Self {
        Self::node(with_context(format!("cannot prepare {}", directory.display()), error))
    }

    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Job(_) => Outcome::Failed,
            Self::Node(_) | Self::Killed | Self::ContainerGone => Outcome::Lost,
            Self::TimedOut(_) => Outcome::TimedOut,
            Self::Cancelled | Self::WarmUpOfWholeJob => Outcome::Cancelled,
            Self::AlreadyWarm => Outcome::Succeeded,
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
                Self::node(error)
            }
            ImageMissing { .. } | NotAllowed { .. } | Refused { .. } => Self::job(error),
        }
    }
}

impl From<logs::Error> for AttemptError {
    fn from(error: logs::Error) -> Self {
        match error {
            logs::Error::Unmasked { .. } => Self::job(error),
            _ => Self::node(error),
        }
    }
}
