//! Records which encryption keys for secrets each node has. The state contains only the key ids.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::MAX_KEYS;
use crate::{Authority, ClusterState, KeyId, NodeId, Reply};

/// Replaces the list of encryption keys that a node has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceKeys {
    /// Must be a registered node.
    pub node: NodeId,
    /// In the order of the node's key file. The node encrypts with the first key, and can decrypt with any of
    /// them.
    pub keys: Arc<[KeyId]>,
}

impl ApplyCommand for AnnounceKeys {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut context.state;
        if !state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        if self.keys.len() > MAX_KEYS {
            return Err(invalid("keys", format!("{} keys, the limit is {MAX_KEYS}", self.keys.len())));
        }
        if self.keys.is_empty() {
            state.secret_keys.remove(&self.node);
        } else {
            state.secret_keys.insert(self.node, Arc::clone(&self.keys));
        }
        Ok(Reply::Done)
    }
}

impl ClusterState {
    /// Returns the keys that a node has announced. The node encrypts with the first key.
    #[must_use]
    pub fn keys_of(&self, node: NodeId) -> &[KeyId] {
        self.secret_keys.get(&node).map_or(&[], |keys| keys)
    }

    /// Returns the peers that have not announced this key. Includes lost nodes, because they can come back,
    /// and nodes that have joined but not registered yet.
    #[must_use]
    pub fn nodes_without_key(&self, key: KeyId) -> BTreeSet<NodeId> {
        let registered = self.peers().map(|(id, _)| *id);
        let members = registered.chain(self.admitted.iter().map(|(id, _)| *id));
        members.filter(|id| !self.keys_of(*id).contains(&key)).collect()
    }
}
