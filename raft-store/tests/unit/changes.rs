//! Tests the ring of recent changes.

use domain::{Change, ChangeId, ChangeSubject, NodeChange, NodeId, Timestamp};
use raft_store::Changes;
use raft_store::internals::changes::{CAPACITY, ChangeRing};

fn id(index: usize) -> ChangeId {
    ChangeId { index: index as u64, ordinal: 0 }
}

fn changes(indices: std::ops::RangeInclusive<usize>) -> Vec<Change> {
    let subject = ChangeSubject::Node { node: NodeId(1), drains: false, how: NodeChange::Lost };
    indices.map(|index| Change { id: id(index), at: Timestamp(0), subject }).collect()
}

#[test]
fn reader_finds_a_gap_only_if_it_missed_a_change() {
    let mut ring = ChangeRing::default();
    ring.extend(&changes(1..=3));
    assert_eq!(ring.after(id(0), 2), Changes { gap: None, items: changes(1..=2), next: id(2) });
    assert_eq!(ring.after(id(9), 2), Changes { gap: None, items: Vec::new(), next: id(9) });
    ring.extend(&changes(4..=CAPACITY + 10));
    assert_eq!((ring.changes.capacity(), ring.last()), (CAPACITY, id(CAPACITY + 10)));
    assert_eq!(ring.after(id(10), 1), Changes { gap: None, items: changes(11..=11), next: id(11) });
    assert_eq!(ring.after(id(9), 1).gap, Some(id(10)));
}

#[test]
fn gap_of_a_snapshot_is_reported_once() {
    let ring = ChangeRing::after_snapshot(7);
    let first = ring.after(id(7), 1);
    assert_eq!((first.gap, ring.after(first.next, 1).gap), (Some(ring.last()), None));
}
