//! Tests when a node that was admitted but never started is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::ClusterState;
use domain::limits::KEY_WINDOW_MILLIS;
use domain::{NodeId, Timestamp, TokenId};
use raft_store::Voting;
use raft_store::internals::members::find_absent_joiner;
use raft_store::internals::voting::{LeaderView, Peer, VotingRules};
use state_machine::{Apply, Command, Entry};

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
    let made = Command::from(state_machine::CreateJoinToken { id, name: "t".to_owned(), hash, expires_at });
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
    let peer = |silent_for| Peer {
        address: Default::default(),
        silent_for,
        has_answered: true,
        behind: 0,
        keeps_up: true,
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
