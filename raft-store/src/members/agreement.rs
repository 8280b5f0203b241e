//! Records what the members agree on: the release that they all run, and the values of settings. Only the leader
//! does this.

use std::collections::BTreeSet;

use domain::{AdoptSettings, Command, Entry, NodeId, RaiseRelease, Reply};

use super::Members;
use super::rules::LeaderView;
use crate::types::Proposal;

impl Members {
    /// Proposes the release that all members support, if it is later than the agreed one.
    pub(super) async fn raise_release(&self) {
        let metrics = self.metrics();
        let state = self.view.current().state.clone();
        let mut members = metrics.membership_config.nodes().map(|(id, _)| NodeId(*id));
        // An absent member may come back with its old build.
        let mut is_here = |id| state.nodes.get(&id).is_some_and(|node| !node.lost);
        let Some(to) = state.next_release().filter(|_| members.all(&mut is_here)) else {
            return;
        };
        if self.write(RaiseRelease { to }.into()).await {
            tracing::info!(%to, "raised the release");
        }
    }

    /// Adopts the values of settings that all voters have announced.
    pub(super) async fn adopt_settings(&self, observed: &LeaderView) {
        let voters: BTreeSet<u64> = observed.configs.iter().flatten().copied().collect();
        // A sole voter does not decide alone: the learners must agree, too.
        let deciding = observed.peers.keys().filter(|id| voters.len() == 1 || voters.contains(id));
        let nodes: Vec<_> = deciding.copied().map(NodeId).collect();
        let state = self.view.current().state.clone();
        let due = state.settings_to_adopt(&nodes);
        if due.is_empty() || !self.write(AdoptSettings { nodes }.into()).await {
            return;
        }
        if state.settings.is_empty() {
            tracing::info!(settings = due.len(), "the voters have agreed on their settings");
        }
        for (setting, value) in &due {
            if let Some(before) = state.settings.get(setting) {
                tracing::info!(%setting, %before, %value, "all voters have a new value for a setting; the cluster uses it");
            }
        }
    }

    /// Returns whether the command was applied. If not, this leader or the next one checks again.
    async fn write(&self, command: Command) -> bool {
        let entry = Entry::new(self.clock.now(), command);
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            written = self.raft.client_write(Proposal::new(entry)) => match written {
                Ok(written) => *written.response() == Reply::Done,
                Err(error) => {
                    tracing::debug!(%error, "failed to record what the members agree on; retrying");
                    false
                }
            },
            _ = leadership.wait_for(|now| !now.is_me) => false,
        }
    }
}
