//! What nodes announce about themselves for the planner. This is not part of their registration, which the first
//! release must be able to read.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, invalid, not_found, wrong_state};
use crate::{Authority, BootId, Contents, NodeId, NodeTraits, Release, Reply};

/// Replaces a node's traits. Jobs that it already has stay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceTraits {
    pub node: NodeId,
    /// Must be the process that registered last.
    pub boot: BootId,
    pub traits: Arc<NodeTraits>,
}

impl Later for AnnounceTraits {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let state = &mut *applying.state;
        let node = state.nodes.get(&self.node).ok_or_else(|| not_found("node", self.node))?;
        if node.boot != self.boot {
            return Err(wrong_state(
                format!("node {}", node.name),
                "registered anew",
                "announcing old traits",
            ));
        }
        self.traits.check().map_err(|why| invalid("traits", why))?;
        state.traits.insert(self.node, Arc::clone(&self.traits));
        state.end_reservation_on(self.node);
        Ok(Reply::Done)
    }
}

/// Replaces the list of what a node has on its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnounceContents {
    pub node: NodeId,
    pub contents: Arc<Contents>,
}

impl Later for AnnounceContents {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        if !applying.state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        self.contents.check().map_err(|why| invalid("contents", why))?;
        applying.state.contents.insert(self.node, Arc::clone(&self.contents));
        Ok(Reply::Done)
    }
}
