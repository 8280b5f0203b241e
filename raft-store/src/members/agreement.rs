//! Lets the leader commit what the members agree on: the release that they all support, and the values of
//! cluster-wide settings.

use cluster_state::replay::DefaultsChange;
use common::tasks::Task;
use domain::{Capability, NodeId, Reply};
use state_machine::{AdoptSettings, Command, Entry, RaiseRelease};

use super::Members;
use super::rules::LeaderView;
use crate::types::Proposal;
use clock::Clock as _;

impl Members {
    /// Raises the cluster's agreed release once all members support a later release.
    pub(super) async fn raise_release(&self) {
        let metrics = self.metrics();
        let state = self.view.current().state.clone();
        let Some(to) = state.next_release() else { return };

        // Wait while any member is lost or unregistered, because it may come back with an older build.
        let is_present = |id: u64| state.nodes.get(&NodeId(id)).is_some_and(|node| !node.lost);
        if !metrics.membership_config.nodes().all(|(id, _)| is_present(*id)) {
            return;
        }

        if self.commit_command(RaiseRelease { to }.into()).await {
            tracing::info!(%to, "raised the release");
            // `state` is from before the command. Logging in `apply` would repeat the lines at each start.
            for change in state.defaults_to_migrate().iter().filter(|_| to.has(Capability::OneBehaviour)) {
                tracing::warn!(repo = change.subject(), %change, "defaults have changed. {}", DefaultsChange::ADVICE);
            }
        }
    }

    /// Makes a setting's value cluster-wide once all voters have announced the same value.
    pub(super) async fn adopt_settings(&self, observed: &LeaderView) {
        let voters = observed.voters();
        // A sole voter does not decide alone: the learners must agree, too.
        let deciding = observed.peers.keys().filter(|id| voters.len() == 1 || voters.contains(id));
        let nodes: Vec<_> = deciding.copied().map(NodeId).collect();

        let state = self.view.current().state.clone();
        let to_adopt = state.settings_to_adopt(&nodes);
        if to_adopt.is_empty() || !self.commit_command(AdoptSettings { nodes }.into()).await {
            return;
        }

        // `state` is from before the command, so it still has the old settings.
        if state.settings.is_empty() {
            tracing::info!(settings = to_adopt.len(), "the voters have agreed on their settings");
        }
        for (setting, value) in &to_adopt {
            if let Some(before) = state.settings.get(setting) {
                tracing::info!(%setting, %before, %value, "all voters have a new value for a setting; the cluster uses it");
            }
        }
    }

    /// Writes a command to the log and returns whether it was applied. Failures need no retry here, because
    /// the leader's next periodic check proposes the command again.
    pub(super) async fn commit_command(&self, command: Command) -> bool {
        // The entry needs the cluster's time, which is known only once this node has compared its clock with
        // the others'.
        self.clock.until_confirmed().await;
        let entry = Entry::new(self.clock.now(), command);

        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            written = self.raft.client_write(Proposal::new(entry)) => {
                self.tasks.record_for(Task::Membership, "agreement", &written);
                written.is_ok_and(|written| *written.response() == Reply::Done)
            }
            _ = leadership.wait_for(|now| !now.is_me) => false,
        }
    }
}
