//! Tests for which candidates a node may vote.

use openraft::LogId;
use raft_store::internals::quarantine::Quarantine;

#[test]
fn no_node_helps_a_candidate_that_lacks_an_entry_known_to_be_committed() {
    let quarantine = Quarantine::default();
    let entry = |term, index| Some(LogId::new_term_index(term, index));
    quarantine.note_committed(entry(2, 9));
    quarantine.note_committed(entry(1, 3));
    let candidates = [entry(1, 20), entry(2, 8), entry(2, 9), entry(3, 10)];
    assert_eq!(candidates.map(|candidate| quarantine.may_elect(candidate)), [false, false, true, true]);
}
