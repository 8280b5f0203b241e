//! Removes nodes that were admitted but never started. This happens when a join is interrupted and is not
//! repeated before its token expires.
//!
//! A node is *admitted* when its join token is accepted. It *registers* in the replicated state when it
//! starts.

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::limits::KEY_WINDOW_MILLIS;
use domain::{NodeId, Timestamp};

use super::Members;
use super::rules::{LeaderView, VotingRules};
use clock::Clock as _;

impl Members {
    /// Removes at most one member that was admitted but never started, which frees its name.
    pub(super) async fn remove_absent_joiner(&self, observed: &LeaderView) {
        let state = self.view.current().state.clone();
        let rules = self.effective_rules();
        let now = self.clock.now().max(state.now);
        let Some(node) = find_absent_joiner(observed, &rules, &state, now) else { return };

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

/// Finds a dead learner that was admitted but never registered.
///
/// A node is spared until one day after its join token has expired. Its machine may still repeat the join. Or
/// the machine may have joined but be unable to register, for example because Docker is missing.
pub fn find_absent_joiner(
    observed: &LeaderView,
    rules: &VotingRules,
    state: &ClusterState,
    now: Timestamp,
) -> Option<NodeId> {
    let voters = observed.voters();
    let dead_learners = observed
        .peers
        .iter()
        .filter(|(id, peer)| !voters.contains(id) && peer.silent_for >= rules.dead_after);

    dead_learners.map(|(id, _)| NodeId(*id)).find(|node| {
        let never_registered = state.admitted.contains(node) && !state.nodes.contains(node);
        never_registered && !may_still_join(state, *node, now)
    })
}

/// Whether the node has used a join token that expired less than a day ago, or has not expired.
fn may_still_join(state: &ClusterState, node: NodeId, now: Timestamp) -> bool {
    state.join_tokens.iter().any(|(_, token)| {
        let used_by_node = token.used.as_ref().is_some_and(|used| used.node == node);
        let day_after_expiry = token.expires_at.plus_millis(KEY_WINDOW_MILLIS);
        used_by_node && day_after_expiry > now
    })
}
