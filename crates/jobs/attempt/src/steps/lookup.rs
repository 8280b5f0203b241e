//! What the sequencer needs from the job's files, and the answers so far. Pure.

use std::cell::RefCell;

use workflow::expression::{Environment, EnvironmentError, Status, Value};
use workflow::steps::ActionRequest;

/// A value that the node must look up before the sequencer can continue.
#[derive(Debug, Clone)]
pub enum Lookup {
    /// The result of `hashFiles` for these patterns.
    Hash(Vec<String>),
    Action(ActionRequest),
}

/// Known `hashFiles` results, each with its patterns.
pub(super) type Hashes = Vec<(Vec<String>, Result<String, String>)>;

/// Answers `hashFiles` from known results, and records the first call whose result is missing.
pub(super) struct KnownHashes<'a> {
    pub(super) known: &'a Hashes,
    pub(super) pending_lookup: RefCell<Option<Vec<String>>>,
}

impl Environment for KnownHashes<'_> {
    fn status(&self, _: Status, _: &[Value]) -> Result<bool, EnvironmentError> {
        Err(EnvironmentError::StatusOutsideCondition)
    }

    fn hash_files(&self, patterns: &[String]) -> Result<String, EnvironmentError> {
        let known = self.known.iter().find(|(of, _)| of == patterns);
        let failed = |recorded| EnvironmentError::HashFailed { recorded };
        known.map(|(_, hash)| hash.clone().map_err(failed)).unwrap_or_else(|| {
            self.pending_lookup.borrow_mut().get_or_insert_with(|| patterns.to_vec());
            Err(EnvironmentError::HashPending)
        })
    }
}
