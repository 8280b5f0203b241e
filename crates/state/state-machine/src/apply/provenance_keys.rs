//! The keys that sign the statements about artifacts (docs/adr/0046).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_PROVENANCE_KEYS, MAX_SEALED_BYTES};
use domain::{ProvenanceKey, Reply, Right, Sealed, Subject, invalid};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Stores the first key, when an artifact needs one. Does nothing if there is a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateProvenanceKey(pub ProvenanceKey);

impl ApplyCommand for CreateProvenanceKey {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.provenance_keys.is_empty() {
            add_provenance_key(context.state, &self.0)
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
        add_provenance_key(context.state, &self.0)
    }
}

fn add_provenance_key(state: &mut ClusterState, key: &ProvenanceKey) -> ApplyResult {
    if state.provenance_keys.iter().any(|(_, known)| known.public == key.public) {
        return Ok(Reply::Done);
    }
    if key.public.len() + key.private.0.len() > MAX_SEALED_BYTES {
        return Err(invalid("key", "it is too large"));
    }
    if state.provenance_keys.len() >= MAX_PROVENANCE_KEYS {
        return Err(invalid("key", format!("the cluster has reached its limit of {MAX_PROVENANCE_KEYS}")));
    }
    let position = state.provenance_keys.len() as u32;
    if let Some(last) = position.checked_sub(1) {
        state.provenance_keys.update(&last, |old| old.private = Sealed(Arc::default()));
    }
    state.provenance_keys.insert(position, key.clone());
    Ok(Reply::Done)
}
