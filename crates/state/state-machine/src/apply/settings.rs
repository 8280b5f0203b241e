//! Announces and adopts the settings that concern the whole cluster.

use std::sync::Arc;

use domain::settings::Values;
use domain::{NodeId, Reply, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Maximum number of settings that a node can announce. Leaves room for the settings of later releases.
const MAX_SETTINGS: usize = 256;

/// Replaces the values that a node has announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceSettings {
    pub node: NodeId,
    pub values: Arc<Values>,
}

impl ApplyCommand for AnnounceSettings {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        let count = self.values.len();
        if count > MAX_SETTINGS {
            return Err(invalid("values", format!("{count} settings, the limit is {MAX_SETTINGS}")));
        }
        context.state.announced_settings.insert(self.node, Arc::clone(&self.values));
        Ok(Reply::Done)
    }
}

/// Adopts each value that all of these nodes have announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptSettings {
    /// The current voters. The leader lists them because the state does not know the Raft membership.
    pub nodes: Vec<NodeId>,
}

impl ApplyCommand for AdoptSettings {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for (name, value) in context.state.settings_to_adopt(&self.nodes) {
            context.state.settings.insert(name, value);
        }
        Ok(Reply::Done)
    }
}
