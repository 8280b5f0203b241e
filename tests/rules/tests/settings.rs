//! Settings of the whole cluster have one value.

use std::sync::Arc;

use domain::NodeId;
use domain::settings::{COMMITS_ONLY, RETENTION_HOURS, Value};
use state_machine::{AdoptSettings, AnnounceSettings};

use crate::support::{Cluster, node_facts};

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn announce(cluster: &mut Cluster, node: u64, hours: u64) {
    let values = Arc::new([RETENTION_HOURS.with(hours), COMMITS_ONLY.with(true)].into());
    cluster.done(AnnounceSettings { node: NodeId(node), values });
    cluster.done(AdoptSettings { nodes: ALL.into() });
}

fn with_hours(hours: &[u64]) -> Cluster {
    let mut cluster = Cluster::default();
    ALL.iter().for_each(|node| cluster.register(node_facts(node.0)));
    (1..).zip(hours).for_each(|(node, hours)| announce(&mut cluster, node, *hours));
    cluster
}

#[test]
fn value_is_kept_until_all_voters_have_another() {
    let mut cluster = with_hours(&[720, 720, 720]);
    for node in [1, 2] {
        announce(&mut cluster, node, 1);
        let state = &cluster.state;
        assert_eq!(
            (state.agreed_setting(&RETENTION_HOURS), state.setting_for_deletion(&RETENTION_HOURS, 1)),
            (Some(720), Some(720))
        );
    }
    let [difference] = &cluster.state.differing_settings()[..] else { panic!("one setting differs") };
    assert_eq!((difference.name, difference.agreed), (RETENTION_HOURS.name, Some(&Value::Number(720))));
    assert_eq!(difference.values[&Value::Number(1)], ALL[..2]);
    announce(&mut cluster, 3, 1);
    assert_eq!(
        (
            cluster.state.agreed_setting(&RETENTION_HOURS),
            cluster.state.setting_for_deletion(&RETENTION_HOURS, 1)
        ),
        (Some(1), Some(1))
    );
    assert_eq!(cluster.state.differing_settings(), []);
}

#[test]
fn longer_retention_of_one_node_holds_deletions_back_at_once() {
    let mut cluster = with_hours(&[1, 1, 1]);
    announce(&mut cluster, 2, 720);
    assert_eq!(
        (
            cluster.state.agreed_setting(&RETENTION_HOURS),
            cluster.state.setting_for_deletion(&RETENTION_HOURS, 1)
        ),
        (Some(1), None)
    );
}

#[test]
fn nothing_may_be_deleted_before_the_voters_have_agreed() {
    for hours in [&[][..], &[1, 1], &[720, 1, 720]] {
        assert!(with_hours(hours).state.setting_for_deletion(&RETENTION_HOURS, 1).is_none(), "{hours:?}");
    }
    // One difference does not hold up the other settings.
    assert_eq!(with_hours(&[720, 1, 720]).state.agreed_setting(&COMMITS_ONLY), Some(true));
}

#[test]
fn only_member_follows_its_own_configuration() {
    let mut cluster = with_hours(&[720, 720, 720]);
    announce(&mut cluster, 3, 1);
    for node in [2, 3] {
        cluster.done(state_machine::RemoveMember {
            node: NodeId(node),
            name: format!("n{node}").parse().expect("a name"),
        });
    }
    let state = &cluster.state;
    assert_eq!(
        (state.agreed_setting(&RETENTION_HOURS), state.setting_for_deletion(&RETENTION_HOURS, 1)),
        (None, Some(1))
    );
    assert!(state.differing_settings().is_empty());
}
