//! Records which encryption keys for secrets each node has. The state contains only the key ids.

use std::sync::Arc;

use domain::limits::MAX_KEYS;
use domain::{KeyId, NodeId, Reply, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
