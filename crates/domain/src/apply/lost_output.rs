//! Finds the logs, artifacts and caches whose bytes are gone, and forgets them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{AttemptId, Authority, Blob, ClusterState, HistoryCounts, Reply, Right, Subject};

/// Logs, artifacts and caches that have no copy left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LostOutput {
    pub logs: Vec<AttemptId>,
    /// The attempt and name of each artifact. Files listed in `x-troupe.artifacts` have an empty name.
    pub artifacts: BTreeSet<(AttemptId, String)>,
    pub caches: u64,
    pub statements: u64,
    /// What is lost of the runs that have left the state.
    pub history: HistoryCounts,
}

impl ClusterState {
    /// Returns the output that would be lost if only the blobs and unsealed logs accepted by the two
    /// callbacks remained. Skips losses that were already acknowledged. Cost: O(state).
    #[must_use]
    pub fn output_lost_without(
        &self,
        has_blob: impl Fn(Blob) -> bool,
        has_log: impl Fn(AttemptId) -> bool,
    ) -> LostOutput {
        let is_forgotten = |blob: Blob| self.copies.get(&blob.digest).is_some_and(|copies| *copies.forgotten);
        let has_blob = |blob| has_blob(blob) || is_forgotten(blob);
        let mut lost = LostOutput::default();
        for (id, attempt) in self.attempts.iter() {
            let lacks_sealed = match self.logs.get(id) {
                Some(log) => !has_blob(log.blob),
                None => self.open_logs.contains(id) || !self.replicates_blobs(),
            };
            if lacks_sealed && !has_log(*id) {
                lost.logs.push(*id);
            }
            let files = attempt.artifacts.iter().filter(|file| !has_blob(file.blob()));
            lost.artifacts.extend(files.map(|file| (*id, file.name.clone())));
        }
        for ((id, name), entry) in self.artifacts.iter() {
            if !entry.pack.blobs().into_iter().all(has_blob) {
                lost.artifacts.insert((*id, name.to_string()));
            }
        }
        lost.caches = self.caches.iter().filter(|(_, cache)| !has_blob(cache.blob())).count() as u64;
        let segments = self.statement_segments.iter().filter(|(_, segment)| !has_blob(segment.blob));
        lost.statements = segments.map(|(_, segment)| segment.statements).sum();
        lost.history = self.count_history(|blob| !has_blob(blob));
        lost
    }

    /// Returns the output that [`ForgetLostOutput`] would remove. Cost: O(state).
    #[must_use]
    pub fn lost_output(&self) -> LostOutput {
        // The state does not record which nodes have an unsealed log, so assume that those logs exist.
        self.output_lost_without(|blob| !self.is_gone(blob), |id| !self.logs.contains(&id))
    }

    /// Returns whether the blob has no copy left. A copy on a lost node still counts, because the node may
    /// come back.
    fn is_gone(&self, blob: Blob) -> bool {
        self.copies.get(&blob.digest).is_some_and(|copies| copies.places.is_empty())
    }
}

/// Acknowledges the loss of the logs, artifacts and caches that have no copy left. Their runs are kept, unless
/// those have no copy either.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetLostOutput;

impl ApplyCommand for ForgetLostOutput {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let before = context.state.clone();
        for (id, _) in before.caches.iter().filter(|(_, cache)| before.is_gone(cache.blob())) {
            context.remove_cache(id);
        }
        let state = &mut *context.state;
        for (id, _) in before.statement_segments.iter().filter(|(_, segment)| before.is_gone(segment.blob)) {
            state.remove_segment(*id);
        }
        for (id, _) in before.history.iter().filter(|(_, segment)| before.is_gone(segment.records)) {
            state.replace_segment(*id, None);
        }
        for ((id, name), last) in before.artifacts.iter() {
            if last.pack.blobs().into_iter().any(|blob| before.is_gone(blob)) {
                // Also remove the older uploads that this artifact overwrote, or they would reappear. Unnamed
                // artifacts overwrite nothing.
                let is_hidden = |other: u64| other < last.id && !name.is_empty();
                state.remove_artifacts(id.job.run, |of, other| {
                    of == &**name && (other == last.id || is_hidden(other))
                });
            }
        }
        // Finished attempts never change, so their references stay and the blobs are only marked.
        for (digest, _) in before.copies.iter().filter(|(_, copies)| copies.places.is_empty()) {
            state.copies.update(digest, |copies| *copies.forgotten = true);
        }
        Ok(Reply::Done)
    }
}
