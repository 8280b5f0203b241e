//! Why a job cannot get an action, or the Node.js that runs it.

use std::io;

use domain::ActionSource;
use expansion::published::ActionRefusal;

use super::provider::OLD_NODE;
use crate::error::AttemptError;
use crate::machine::files::FilesError;
use crate::nodejs;

#[derive(Debug, thiserror::Error)]
pub enum ActionError {
    #[error("cannot fetch the action {action}: {source}")]
    Refused { action: String, source: ActionRefusal },
    #[error("cannot fetch the action {action}: {source}")]
    Fetch { action: String, source: git::Error },
    /// Holds the message of the failure that reading the action has met.
    #[error("the action cannot be fetched: {0}")]
    Outage(String),
    #[error(transparent)]
    Access(#[from] git::AccessError),
    #[error(transparent)]
    Runtime(#[from] nodejs::Error),
    #[error("`actions.node_directory` has only version {OLD_NODE}")]
    OnlyOldNode,
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl ActionError {
    pub fn fetch(action: &ActionSource, source: git::Error) -> Self {
        Self::Fetch { action: action.reference(), source }
    }
}

/// Most failures count as the node's, because another node may be able to fetch what this one cannot.
impl From<ActionError> for AttemptError {
    fn from(error: ActionError) -> Self {
        match error {
            ActionError::Fetch { source: git::Error::NoSuchCommit { .. }, .. }
            | ActionError::Files(FilesError::NoNodejs(_)) => Self::job(error),
            _ => Self::node(error),
        }
    }
}
