//! Remembers when the last backup was taken.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, NodeId, Reply};

/// Records that a node has delivered a complete backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBackup {
    pub node: NodeId,
}

impl ApplyCommand for RecordBackup {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.state.last_backup.insert((), context.state.now);
        Ok(Reply::Done)
    }
}
