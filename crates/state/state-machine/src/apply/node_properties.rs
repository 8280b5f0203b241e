//! Commands with which nodes announce their properties and disk contents to the planner. They are separate
//! from registration, which nodes of release 0.1 must be able to read.

use std::sync::Arc;

use domain::{BootId, NodeContents, NodeId, NodeProperties, Reply, invalid, not_found, wrong_state};
use serde::{Deserialize, Serialize};

use super::machine_lessons::sample_worker;
use super::reservations::end_reservation_on;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Replaces a node's properties. Jobs that are already placed on the node are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceTraits {
    pub node: NodeId,
    /// Must match the node's latest registration.
    pub boot: BootId,
    pub traits: Arc<NodeProperties>,
}

impl ApplyCommand for AnnounceTraits {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let node = state.nodes.get(&self.node).ok_or_else(|| not_found("node", self.node))?;
        if node.boot != self.boot {
            return Err(wrong_state(
                format!("node {}", node.name),
                "registered anew",
                "announcing old traits",
            ));
        }
        self.traits.check().map_err(|why| invalid("traits", why))?;
        if let Some(worker) = state.workers.get(&self.node).filter(|worker| worker.pool != self.traits.pool) {
            return Err(invalid(
                "node.pool",
                format!("this worker's token was for the pool {}", worker.pool),
            ));
        }
        sample_worker(state, self.node, &self.traits);
        state.traits.insert(self.node, Arc::clone(&self.traits));
        end_reservation_on(state, self.node);
        Ok(Reply::Done)
    }
}

/// Replaces the list of images and repositories that a node has on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceContents {
    pub node: NodeId,
    pub contents: Arc<NodeContents>,
}

impl ApplyCommand for AnnounceContents {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        self.contents.check().map_err(|why| invalid("contents", why))?;
        context.state.contents.insert(self.node, Arc::clone(&self.contents));
        Ok(Reply::Done)
    }
}
