//! Caches whose node was lost or removed do not block new ones.

use domain::{BootId, CacheEntry, NodeId, Timestamp};
use state_machine::Command;

use crate::support::{Cluster, REPO, START, node_facts};

/// Two nodes and a repository.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.register(node_facts(2));
    cluster
}

fn entry(key: &str, node: u64) -> CacheEntry {
    CacheEntry {
        scope: "refs/heads/main".to_owned(),
        key: key.to_owned(),
        version: [1; 32],
        size: 1,
        digest: [node as u8; 32],
        node: NodeId(node),
        created_at: Timestamp(0),
        used_at: Timestamp(0),
        trust: None.into(),
    }
}

fn put(key: &str, node: u64) -> Command {
    Command::from(state_machine::PutCache { repo: REPO, entry: entry(key, node), max_bytes: 100 })
}

/// Offers a cache, one millisecond after the last one.
fn keep(cluster: &mut Cluster, key: &str, node: u64) {
    cluster.now += 1;
    cluster.done(put(key, node));
}

/// For each cache: key, node, creation time since the start, and whether its bytes are available.
fn caches(cluster: &Cluster) -> Vec<(&str, u64, u64, bool)> {
    let all = cluster.state.caches_of(REPO).map(|(_, entry)| entry);
    let of = |entry| cluster.state.is_cache_available(entry);
    all.map(|entry| (entry.key.as_str(), entry.node.0, entry.created_at.0 - START, of(entry))).collect()
}

#[test]
fn cache_of_a_lost_node_can_be_replaced_and_returns_with_its_node() {
    let mut cluster = cluster();
    keep(&mut cluster, "a", 1);
    keep(&mut cluster, "b", 1);
    keep(&mut cluster, "a", 2);
    assert_eq!(caches(&cluster), [("a", 1, 1, true), ("b", 1, 2, true)], "one that can be had stays");
    cluster.done(state_machine::LoseNode { node: NodeId(1), boot: BootId(1) });
    assert_eq!(caches(&cluster), [("a", 1, 1, false), ("b", 1, 2, false)]);
    keep(&mut cluster, "a", 2);
    assert_eq!(caches(&cluster), [("a", 2, 4, true), ("b", 1, 2, false)]);
    cluster.register(node_facts(1));
    keep(&mut cluster, "a", 1);
    assert_eq!(caches(&cluster), [("a", 2, 4, true), ("b", 1, 2, true)]);
}

#[test]
fn removed_node_loses_its_caches_and_cannot_add_any() {
    let mut cluster = cluster();
    keep(&mut cluster, "a", 1);
    keep(&mut cluster, "b", 2);
    cluster.done(state_machine::RemoveMember { node: NodeId(1), name: "n1".parse().expect("a good name") });
    assert_eq!(caches(&cluster), [("b", 2, 2, true)]);
    let refusal = cluster.refused(put("a", 1));
    assert!(refusal.contains("removed from the cluster"), "{refusal}");
    keep(&mut cluster, "a", 2);
    assert_eq!(caches(&cluster), [("a", 2, 3, true), ("b", 2, 2, true)]);
}

#[test]
fn new_layers_replace_their_whole_set_before_anything_is_evicted() {
    let mut cluster = cluster();
    let mut add = |key: &str, version, size| {
        let entry = CacheEntry { version, size, digest: [size as u8; 32], ..entry(key, 1) };
        cluster.now += 1;
        cluster.done(state_machine::PutCache { repo: REPO, entry, max_bytes: 100 });
    };

    add("other", [1; 32], 30);
    for set in ["job/a-with-2", "job/b-with-2"] {
        (0..2).for_each(|number| add(&CacheEntry::layer_key(set, number), CacheEntry::LAYER, 30));
        add(set, CacheEntry::SPLIT_LAYERS, 1);
    }

    let keys = Vec::from_iter(caches(&cluster).into_iter().map(|(key, ..)| key));
    assert_eq!(keys, ["job/b-with-2", "job/b-with-2+0", "job/b-with-2+1", "other"]);
}
