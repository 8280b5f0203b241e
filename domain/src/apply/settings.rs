//! Announces and adopts the settings that concern the whole cluster.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, invalid, not_found};
use crate::settings::Values;
use crate::{Authority, NodeId, Release, Reply};

/// Leaves room for the settings of later releases.
const MAX_SETTINGS: usize = 256;

/// Replaces the values that a node has announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceSettings {
    pub node: NodeId,
    pub values: Arc<Values>,
}

impl Later for AnnounceSettings {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        if !applying.state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        let count = self.values.len();
        if count > MAX_SETTINGS {
            return Err(invalid("values", format!("{count} settings, the limit is {MAX_SETTINGS}")));
        }
        applying.state.announced_settings.insert(self.node, Arc::clone(&self.values));
        Ok(Reply::Done)
    }
}

/// Adopts each value that all of these nodes have announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptSettings {
    /// The state does not know who votes, so the leader names them.
    pub nodes: Vec<NodeId>,
}

impl Later for AdoptSettings {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        for (name, value) in applying.state.settings_to_adopt(&self.nodes) {
            applying.state.settings.insert(name, value);
        }
        Ok(Reply::Done)
    }
}
