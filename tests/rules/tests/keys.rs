//! Nodes announce which keys for secrets they have.

use domain::{KeyId, NodeId, Refusal, Reply, limits};
use state_machine::AnnounceKeys;

use crate::support::{Cluster, node_facts};

const OLD: KeyId = KeyId([1; 4]);
const NEW: KeyId = KeyId([2; 4]);

fn announce(cluster: &mut Cluster, node: u64, keys: &[KeyId]) -> Reply {
    cluster.apply(AnnounceKeys { node: NodeId(node), keys: keys.into() })
}

fn two_nodes() -> Cluster {
    let mut cluster = Cluster::default();
    for node in [1, 2] {
        cluster.register(node_facts(node));
    }
    cluster
}

#[test]
fn key_is_everywhere_once_every_node_has_announced_it() {
    let mut cluster = two_nodes();
    assert_eq!(cluster.state.nodes_without_key(NEW), [NodeId(1), NodeId(2)].into());
    assert_eq!(announce(&mut cluster, 1, &[OLD, NEW]), Reply::Done);
    assert_eq!(cluster.state.nodes_without_key(NEW), [NodeId(2)].into());
    assert_eq!(announce(&mut cluster, 2, &[NEW]), Reply::Done);
    assert_eq!(cluster.state.nodes_without_key(NEW), [].into());
    // The latest announcement counts.
    assert_eq!(announce(&mut cluster, 1, &[NEW, OLD]), Reply::Done);
    assert_eq!(
        (cluster.state.keys_of(NodeId(1)), cluster.state.nodes_without_key(OLD)),
        (&[NEW, OLD][..], [NodeId(2)].into())
    );
}

#[test]
fn keys_of_removed_nodes_are_forgotten() {
    let mut cluster = two_nodes();
    let before = cluster.state.secret_keys.content_hash();
    assert_eq!(announce(&mut cluster, 2, &[OLD]), Reply::Done);
    assert_eq!(announce(&mut cluster, 2, &[]), Reply::Done);
    assert_eq!(announce(&mut cluster, 1, &[OLD]), Reply::Done);
    let node = NodeId(1);
    let name = "n1".parse().expect("a good name");
    cluster.done(state_machine::RemoveMember { node, name });
    assert_eq!((cluster.state.secret_keys.len(), cluster.state.secret_keys.content_hash()), (0, before));
    assert!(matches!(announce(&mut cluster, 1, &[OLD]), Reply::Refused(Refusal::NotFound { .. })));
    let many = [OLD; limits::MAX_KEYS + 1];
    assert!(matches!(announce(&mut cluster, 2, &many), Reply::Refused(Refusal::Invalid { .. })));
}
