//! Tests which state hashes a node keeps.

use cluster_state::ClusterState;
use raft_store::internals::checkpoints::{Checkpoints, KEPT_PER_STRIDE, STRIDES};

#[test]
fn nodes_that_are_thousands_of_entries_apart_have_a_common_checkpoint() {
    let up_to = |last: u64| {
        let mut checkpoints = Checkpoints::default();
        for index in (1..=last).filter(|index| Checkpoints::is_due(*index)) {
            checkpoints.record(index, &ClusterState::default());
        }
        checkpoints.all()
    };
    let ahead = up_to(30_000);
    let behind = up_to(22_000);
    assert!(ahead.len() <= STRIDES.len() * KEPT_PER_STRIDE);
    assert!(ahead.keys().any(|index| behind.contains_key(index)), "{ahead:?} {behind:?}");
}
