//! Forgets the logs, artifacts and caches whose bytes are gone.

use domain::{Reply, Right, Subject};
use serde::{Deserialize, Serialize};

use super::history::replace_segment;
use super::statements::remove_segment;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
            remove_segment(state, *id);
        }
        for (id, _) in before.history.iter().filter(|(_, segment)| before.is_gone(segment.records)) {
            replace_segment(state, *id, None);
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
