//! The keys of kept Docker layers, and when they are renewed.

use container_executor::reuse::layers::{is_due, key_prefix};
use domain::{CacheEntry, NodeId, Timestamp};

#[test]
fn key_names_its_job_and_leaves_room_for_stamp_and_attempt() {
    assert!(key_prefix("a/ci.yml", "build").starts_with("docker-layers/ci.yml/build/"));
    let long = "𝔞".repeat(500);
    assert!(key_prefix(&long, &long).len() + "-rootful".len() + 75 < domain::limits::MAX_NAME_BYTES);
}

#[test]
fn set_is_renewed_for_others_once_it_is_old_and_was_used() {
    const HOUR: u64 = 3_600_000;
    for (used_at, now, expected) in [(0, 5 * HOUR, false), (1, HOUR - 1, false), (1, HOUR, true)] {
        let set = CacheEntry {
            scope: "refs/heads/main".to_owned(),
            key: key_prefix("ci.yml", "build"),
            version: CacheEntry::LAYERS,
            size: 1,
            digest: [0; 32],
            node: NodeId(1),
            created_at: Timestamp(0),
            used_at: Timestamp(used_at),
            trust: None.into(),
        };
        assert_eq!(is_due(&set, Timestamp(now)), expected, "used at {used_at}, now {now}");
    }
}
