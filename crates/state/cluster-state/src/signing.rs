//! Looks up the keys that sign identity tokens and statements, and the attempts that statements are about.

use domain::{AttemptId, IdentityKey, Materials, ProvenanceKey, ScheduledKey, Timestamp};

use crate::{ClusterState, JobView};

/// A key stays published this long after it has stopped signing. That covers its last token, and clocks that differ.
const RETIREMENT_MILLIS: u64 = 15 * 60 * 1000;

impl ClusterState {
    /// Returns the keys that may have signed a valid token, and the next one. Oldest first.
    pub fn published_identity_keys(&self, now: Timestamp) -> impl Iterator<Item = &ScheduledKey> {
        let is_withdrawn = move |position: u32| {
            let next = self.identity_keys.get(&(position + 1));
            next.is_some_and(|next| next.signs_from.plus_millis(RETIREMENT_MILLIS) <= now)
        };
        self.identity_keys.iter().filter(move |(position, _)| !is_withdrawn(**position)).map(|(_, key)| key)
    }

    #[must_use]
    pub fn signing_identity_key(&self, now: Timestamp) -> Option<&IdentityKey> {
        let mut begun = self.identity_keys.iter().filter(|(_, one)| one.signs_from <= now.max(self.now));
        begun.next_back().map(|(_, one)| &one.key)
    }

    #[must_use]
    pub fn signing_provenance_key(&self) -> Option<&ProvenanceKey> {
        self.provenance_keys.iter().next_back().map(|(_, key)| key)
    }

    /// Returns the attempt that really ran, which differs if a partial rerun has reused it.
    #[must_use]
    pub fn original_attempt(&self, id: AttemptId) -> AttemptId {
        AttemptId { job: self.reused.get(&id.job).copied().unwrap_or(id.job), ..id }
    }

    /// Returns whether a node can seal a key for statements.
    #[must_use]
    pub fn can_sign(&self) -> bool {
        self.secret_keys.iter().any(|(_, keys)| !keys.is_empty())
    }

    /// Returns whether somebody has deleted a statement that a segment still holds.
    #[must_use]
    pub fn is_statement_deleted(&self, attempt: AttemptId, artifact: &str) -> bool {
        let run = attempt.job.run;
        let mut scopes = self.deleted_statements.range((run, None)..).take_while(|((of, _), _)| *of == run);
        scopes.any(|((_, name), _)| name.as_deref().is_none_or(|name| name == artifact))
    }

    pub fn has_artifacts(&self, id: AttemptId) -> bool {
        // While the cluster has no leader, a node lists the files of `x-troupe.artifacts` in its report.
        let mut reported = self.attempts.get(&id).into_iter().flat_map(|attempt| attempt.artifacts.iter());
        reported.any(|file| file.name.is_empty()) || self.artifacts_of(id).next().is_some()
    }
}

impl JobView {
    /// Returns None unless a node of release 0.3 or later has reported the attempt's end.
    #[must_use]
    pub fn materials(&self, id: AttemptId) -> Option<&Materials> {
        Some(&self.attempts().get(&id)?.details.as_ref()?.materials)
    }
}
