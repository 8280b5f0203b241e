//! Raises the release that all nodes of the cluster have agreed on.

use domain::{Release, Reply, wrong_state};
use serde::{Deserialize, Serialize};

use super::replay::upgrade;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Raises the agreed release, because every node now has this release or a later one. All nodes may then use
/// its features, and none can go back to an earlier release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseRelease {
    /// Must be later than the current release.
    pub to: Release,
}

impl ApplyCommand for RaiseRelease {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &context.state;
        match state.next_release() {
            Some(next) if state.release < self.to && self.to <= next => {
                upgrade(context, self.to);
                Ok(Reply::Done)
            }
            _ => {
                let what = format!("release {}", self.to);
                let present = format!("at release {}", state.release);
                Err(wrong_state(what, present, "raising the cluster's release"))
            }
        }
    }
}
