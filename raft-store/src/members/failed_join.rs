//! Removes nodes that were admitted but never started. This happens when a join is interrupted and is not
//! repeated before its token expires.

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::limits::KEY_WINDOW_MILLIS;
use domain::{NodeId, Timestamp};

use super::Members;
use super::rules::{LeaderView, VotingRules};
use crate::clock::Clock as _;

impl Members {
    /// Removes at most one member that was admitted but never started, which frees its name.
    pub(super) async fn remove_absent_joiner(&self, observed: &LeaderView) {
        let state = self.view.current().state.clone();
        let Some(node) =
            find_absent_joiner(observed, &self.effective_rules(), &state, self.clock.now().max(state.now))
        else {
            return;
        };
        let removed = self.remove(node, None).await;
        self.tasks.record_for(
            Task::Membership,
            format_args!("removal of {node}, which never came"),
            &removed,
        );
        if removed.is_ok() {
            tracing::warn!(%node, "removed a node that was admitted but never came");
        }
    }
}

/// Finds an admitted member that does not vote, is unreachable and never registered. Waits until one day
/// after its join token expired: the machine may still repeat the join, or may have joined but be unable to
/// register, for example because Docker is missing.
pub fn find_absent_joiner(
    observed: &LeaderView,
    rules: &VotingRules,
    state: &ClusterState,
    now: Timestamp,
) -> Option<NodeId> {
    let votes = |id: &u64| observed.configs.iter().any(|voters| voters.contains(id));
    let silent = observed.peers.iter().filter(|(id, peer)| !votes(id) && peer.silent >= rules.dead_after);
    let mut silent = silent.map(|(id, _)| NodeId(*id));
    let may_still_join = |node: NodeId| {
        let mut used = state.join_tokens.iter().filter_map(|(_, token)| Some((token, token.used.as_ref()?)));
        used.any(|(token, used)| used.node == node && token.expires_at.plus_millis(KEY_WINDOW_MILLIS) > now)
    };
    silent.find(|node| state.admitted.contains(node) && !state.nodes.contains(node) && !may_still_join(*node))
}
