//! Which pushes were built under old rules, and how refs got their histories.

use cluster_state::RefMove;
use domain::MoveFinding::{Filtered, Skipped, Unread};
use domain::replay::Preset;
use domain::{JobState, NewJob, Release};
use state_machine::CancelDelivery;

use crate::ref_histories::{
    build, creation, delivery, expand, expand_into, pass_fourteen_hours, poll, push, record, send, send_now,
};
use crate::support::{Cluster, MAIN, REPO, run};

/// A repository of edition 0.4 whose first list has had `main` at the commit `a`.
fn with_list(release: Release) -> Cluster {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    cluster.upgrade_to(release);
    assert_eq!(cluster.repo().preset(), Preset::V0_4);
    assert_eq!(poll(&mut cluster, &[(MAIN, "a")]), []);
    cluster
}

#[test]
fn filters_forget_a_skipped_push() {
    let cluster = &mut with_list(Release::SIXTH);
    build(cluster, 1, push("a", "b"), Skipped);
    let next = send(cluster, 2, push("b", "c")).expect("it is new");
    assert_eq!(cluster.state.filter_base(&delivery(cluster, next)), None);
}

#[test]
fn ref_that_returns_at_its_commit_is_built() {
    let cluster = &mut with_list(Release::SIXTH);
    poll(cluster, &[]);
    assert_eq!(poll(cluster, &[(MAIN, "a")]), []);
    assert!(send(cluster, 1, creation(MAIN, "a")).is_some());
}

#[test]
fn burst_of_tags_is_not_held() {
    let cluster = &mut with_list(Release::SIXTH);
    for number in 0..4 {
        send(cluster, number, creation(&format!("refs/tags/v{number}"), "a")).expect("it is new");
    }
    assert!(!cluster.state.deliveries.iter().any(|(_, one)| one.event.is_among_many_tags()));
}

#[test]
fn same_move_with_another_body_is_built_again() {
    let cluster = &mut with_list(Release::SIXTH);
    build(cluster, 1, push("a", "b"), Filtered);
    assert!(send(cluster, 2, push("a", "b")).is_some());
}

#[test]
fn body_counts_for_a_day_only_from_the_sixth_release_on() {
    for (release, is_built_again) in [(Release::FIFTH, false), (Release::SIXTH, true)] {
        let cluster = &mut with_list(release);
        let first = send_now(cluster).expect("it is new");
        expand(cluster, first, Filtered);
        pass_fourteen_hours(cluster);
        assert_eq!(send_now(cluster), None);

        pass_fourteen_hours(cluster);
        let again = send_now(cluster);
        assert_eq!(again.is_some(), is_built_again, "{release}");
        assert_eq!(send_now(cluster), None);
        if let Some(again) = again {
            expand_into(cluster, again, Filtered, vec![run(1, vec![NewJob::named("test")])]);
            assert_eq!(cluster.states(1), [JobState::Queued]);
        }
    }
}

#[test]
fn upgrade_keeps_the_last_list_and_the_webhooks_since() {
    let cluster = &mut Cluster::founded_with(Release::FOURTH);
    let listed = |name: &str| RefMove { git_ref: name.into(), from: None, to: Some("a".into()) };
    record(cluster, vec![listed(MAIN), listed("refs/tags/v1"), RefMove::end_of_first_list()]);
    build(cluster, 1, push("a", "b"), Unread);
    assert!(cluster.state.ref_histories.is_empty());
    cluster.upgrade_to(Release::FIFTH);
    assert_eq!(cluster.state.seen_refs_of(REPO).count(), 0);
    assert_eq!(poll(cluster, &[(MAIN, "b"), ("refs/tags/v1", "a")]), []);
    assert_eq!(poll(cluster, &[(MAIN, "c"), ("refs/tags/v1", "a")]).len(), 1);
}

#[test]
fn filters_see_a_push_that_is_cancelled_after_the_upgrade() {
    let mut cluster = Cluster::founded_with(Release::FOURTH);
    let cancelled = send(&mut cluster, 1, push("a", "b")).unwrap();
    let next = send(&mut cluster, 2, push("b", "c")).unwrap();
    cluster.upgrade_to(Release::FIFTH);
    cluster.done(CancelDelivery { delivery: cancelled, sender: "ada".to_owned() });
    assert_eq!(cluster.state.filter_base(&delivery(&cluster, next)), Some("a"));
}
