//! Later commands wait until every node of the cluster has a release that knows them.

use domain::{Admission, BootId, NodeId, Refusal, Release, Reply, RepoId, Sealed, Timestamp};
use state_machine::{Command, NodeRegistration, RaiseRelease, Reseal};

use crate::support::{Cluster, node_facts};

const SECOND: Release = Release { major: 0, minor: 2 };

fn with_version(node: u64, version: &str) -> NodeRegistration {
    NodeRegistration { version: version.to_owned(), ..node_facts(node) }
}

/// A cluster with nodes of these versions.
fn registered(versions: &[&str]) -> Cluster {
    let mut cluster = Cluster::before_agreement();
    for (node, version) in (1..).zip(versions) {
        cluster.register(with_version(node, version));
    }
    cluster
}

fn later() -> Command {
    Reseal { repo: RepoId(1), old: Sealed::default(), new: Sealed::default() }.into()
}

#[test]
fn next_release_is_the_lowest_of_all_nodes() {
    assert_eq!(registered(&[]).state.next_release(), None);
    assert_eq!(registered(&["0.3.7"]).state.next_release(), Some(Release { major: 0, minor: 3 }));
    let mixed = registered(&["1.2.0", "0.10.1", "0.9.99", "1.0.0"]);
    assert_eq!(mixed.state.next_release(), Some(Release { major: 0, minor: 9 }));
    assert_eq!(registered(&["0.2.0", "0.1.9"]).state.next_release(), None);
    for odd in ["", "test", "1", "1.x", "-1.0", "99999.0"] {
        assert_eq!(Release::from_version(odd), Release::FIRST, "{odd:?}");
    }
    assert_eq!(Release::from_version("2.5.0-rc.1"), Release { major: 2, minor: 5 });
}

#[test]
fn lost_and_unregistered_nodes_hold_the_release_back() {
    let mut cluster = registered(&["0.2.0", "0.1.0"]);
    cluster.done(state_machine::LoseNode { node: NodeId(2), boot: BootId(1) });
    assert_eq!(cluster.state.next_release(), None);
    cluster.register(with_version(2, "0.2.1"));
    assert_eq!(cluster.state.next_release(), Some(SECOND));
    let name = "n3".parse().expect("a good name");
    let admission = Admission { name, cluster_addr: String::new(), request: [0; 32], at: Timestamp(1) };
    cluster.state.admitted.insert(NodeId(3), admission);
    assert_eq!(cluster.state.next_release(), None);
    assert_eq!(cluster.state.nodes_that_delay_upgrade(), ["n3"]);
    cluster.register(with_version(3, "0.3.0"));
    assert!(cluster.state.nodes_that_delay_upgrade().is_empty());
    assert_eq!(cluster.state.next_release(), Some(SECOND));
}

#[test]
fn the_release_rises_once_all_have_it_and_never_falls() {
    let mut cluster = registered(&["0.2.0", "0.1.0"]);
    let before = cluster.state.hash();
    assert_eq!(state_machine::check_release(&cluster.state, &later()), Err((SECOND, Release::FIRST)));
    let raise = |to| RaiseRelease { to };
    assert!(matches!(cluster.apply(raise(SECOND)), Reply::Refused(Refusal::WrongState { .. })));
    assert_eq!((cluster.state.release, cluster.state.hash()), (Release::FIRST, before));

    cluster.register(with_version(2, "0.2.0"));
    let before = cluster.state.hash();
    assert!(matches!(cluster.apply(raise(Release { major: 0, minor: 3 })), Reply::Refused(_)));
    cluster.done(raise(SECOND));
    assert_ne!(cluster.state.hash(), before);
    assert_eq!(
        (cluster.state.release, state_machine::check_release(&cluster.state, &later())),
        (SECOND, Ok(()))
    );
    assert!(matches!(cluster.apply(raise(SECOND)), Reply::Refused(_)));

    // A node of an earlier release could no longer read the log.
    let refusal = cluster.refused(Command::RegisterNode(with_version(2, "0.1.0")));
    assert!(refusal.contains("release 0.2"), "{refusal}");
    assert_eq!(cluster.state.release, SECOND);
}
