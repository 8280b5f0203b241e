//! Remembers when the last backup was taken.

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying};
use crate::{Authority, NodeId, Release, Reply};

/// A node has sent a whole backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBackup {
    pub node: NodeId,
}

impl Later for RecordBackup {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        applying.state.last_backup.insert((), applying.state.now);
        Ok(Reply::Done)
    }
}
