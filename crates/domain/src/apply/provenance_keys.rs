//! The keys that sign the statements about artifacts (docs/adr/0046).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid};
use crate::limits::{MAX_PROVENANCE_KEYS, MAX_SEALED_BYTES};
use crate::{Authority, ClusterState, Reply, Right, Sealed, Subject, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProvenanceKey {
    /// An uncompressed point on the curve P-256.
    pub public: Arc<[u8]>,
    /// Empty once a newer key signs.
    pub private: Sealed,
    pub created_at: Timestamp,
}

/// Stores the first key, when an artifact needs one. Does nothing if there is a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateProvenanceKey(pub ProvenanceKey);

impl ApplyCommand for CreateProvenanceKey {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.provenance_keys.is_empty() {
            context.state.add_provenance_key(&self.0)
        } else {
            Ok(Reply::Done)
        }
    }
}

/// Lets a new key sign. Only the public half of the old one stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateProvenanceKey(pub ProvenanceKey);

impl ApplyCommand for RotateProvenanceKey {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.state.add_provenance_key(&self.0)
    }
}

impl ClusterState {
    #[must_use]
    pub fn signing_provenance_key(&self) -> Option<&ProvenanceKey> {
        self.provenance_keys.iter().next_back().map(|(_, key)| key)
    }

    fn add_provenance_key(&mut self, key: &ProvenanceKey) -> ApplyResult {
        if self.provenance_keys.iter().any(|(_, known)| known.public == key.public) {
            return Ok(Reply::Done);
        }
        if key.public.len() + key.private.0.len() > MAX_SEALED_BYTES {
            return Err(invalid("key", "it is too large"));
        }
        if self.provenance_keys.len() >= MAX_PROVENANCE_KEYS {
            return Err(invalid(
                "key",
                format!("the cluster has reached its limit of {MAX_PROVENANCE_KEYS}"),
            ));
        }
        let position = self.provenance_keys.len() as u32;
        if let Some(last) = position.checked_sub(1) {
            self.provenance_keys.update(&last, |old| old.private = Sealed(Arc::default()));
        }
        self.provenance_keys.insert(position, key.clone());
        Ok(Reply::Done)
    }
}
