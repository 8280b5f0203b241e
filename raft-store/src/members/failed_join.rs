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
fn find_absent_joiner(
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

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::time::Duration;

    use domain::TokenId;
    use state_machine::{Apply, Command, Entry};

    use super::super::Voting;
    use super::super::rules::Peer;
    use super::*;

    #[test]
    fn absent_node_is_removed_once_its_token_has_expired() {
        let me = 1;
        let late = 2;
        let hash = [7; 32];
        let rules = VotingRules::new(Voting::default(), Duration::from_millis(100));
        let mut state = ClusterState::default();
        let name: domain::NodeName = "late".parse().expect("a good name");
        let id = TokenId(1);
        let expires_at = Timestamp(60_000);
        let cluster_addr = "h:1".to_owned();
        let made =
            Command::from(state_machine::CreateJoinToken { id, name: "t".to_owned(), hash, expires_at });
        let join = Command::from(state_machine::Join {
            token_hash: hash,
            node: NodeId(late),
            name,
            cluster_addr,
            request: [0; 32],
        });
        for (index, command) in [made, join].into_iter().enumerate() {
            state.apply(index as u64 + 1, &Entry::new(Timestamp(1), command));
        }
        let peer = |silent| Peer {
            address: Default::default(),
            silent,
            has_answered: true,
            behind: 0,
            caught_up_for: Duration::ZERO,
            knows_removal: false,
        };
        let mut observed = LeaderView {
            me,
            configs: vec![BTreeSet::from([me])],
            peers: BTreeMap::from([(me, peer(Duration::ZERO)), (late, peer(rules.dead_after))]),
            settled: true,
            admitted: BTreeMap::new(),
            announced_addresses: BTreeMap::new(),
            removed: BTreeSet::new(),
        };
        let over = Timestamp(60_000 + KEY_WINDOW_MILLIS);
        assert_eq!(find_absent_joiner(&observed, &rules, &state, over), Some(NodeId(late)));
        assert_eq!(
            find_absent_joiner(&observed, &rules, &state, Timestamp(over.0 - 1)),
            None,
            "it may still come"
        );
        observed.peers.insert(late, peer(Duration::ZERO));
        assert_eq!(find_absent_joiner(&observed, &rules, &state, over), None, "it is heard");
    }
}
