//! The release that all nodes of the cluster have agreed on.

use domain::{Edition, Release, Reply, TrustLevel, wrong_state};
use serde::{Deserialize, Serialize};

use super::copies::index_existing_blobs;
use super::run_numbers::start_workflow_run_numbers;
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
        let state = &mut context.state;
        match state.next_release() {
            Some(next) if state.release < self.to && self.to <= next => {
                let from = std::mem::replace(&mut state.release, self.to);
                if from < Release::SECOND {
                    // Every cluster begins at release 0.1. Without repositories, it has no defaults to keep.
                    if self.to >= Release::FOURTH && state.repos.is_empty() {
                        state.recorded_edition.insert((), Edition::newest_in(self.to));
                    }
                    start_workflow_run_numbers(state);
                    index_existing_blobs(state);
                }
                if from < Release::FOURTH && self.to >= Release::FOURTH {
                    // Earlier releases have trusted every pool.
                    for pool in Vec::from_iter(context.state.pools.iter().map(|(name, _)| name.clone())) {
                        context.follow_pool_trust(&pool, TrustLevel::ProtectedRef);
                    }
                }
                Ok(Reply::Done)
            }
            _ => {
                let (what, present) =
                    (format!("release {}", self.to), format!("at release {}", state.release));
                Err(wrong_state(what, present, "raising the cluster's release"))
            }
        }
    }
}
