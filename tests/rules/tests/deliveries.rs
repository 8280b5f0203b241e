//! How deliveries are accepted, expanded, numbered and forgotten.

use domain::{DeliveryId, Event, EventKind, NewRun, Refusal, Reply, RepoId, RunId, limits};

use crate::support::{Cluster, NODE, REPO, accept, expanded, push_to_main, put_repo};

fn accept_push(cluster: &mut Cluster, id: u128) -> DeliveryId {
    cluster.accept(id, push_to_main())
}

/// Expands a delivery into no runs.
fn expand(cluster: &mut Cluster, delivery: DeliveryId) {
    cluster.expand(delivery, Vec::new(), None);
}

#[test]
fn a_delivery_without_runs_is_forgotten_with_its_keys() {
    let mut cluster = Cluster::new();
    let wanted_by_none = accept_push(&mut cluster, 1);
    let pending = accept_push(&mut cluster, 2);
    expand(&mut cluster, wanted_by_none);
    assert!(cluster.state.deliveries.contains(&wanted_by_none), "someone may look at it for a day");
    cluster.idle_until(cluster.now + limits::KEY_WINDOW_MILLIS + 1);
    let last = accept_push(&mut cluster, 3);
    assert!(!cluster.state.deliveries.contains(&wanted_by_none));
    // A delivery that is still pending must still be expanded. It is forgotten at once if it leads to no
    // runs.
    assert!(cluster.state.deliveries.contains(&pending));
    expand(&mut cluster, pending);
    let left: Vec<_> = cluster.state.deliveries.iter().map(|(id, _)| *id).collect();
    assert_eq!(left, [last]);
}

#[test]
fn runs_are_refused_if_their_computed_number_is_taken() {
    let mut cluster = Cluster::new();
    let made = |cluster: &mut Cluster, assigned, run: u128, numbers_from| {
        let runs = vec![NewRun::failed(RunId(run), "ci.yml".to_owned(), "x".to_owned())];
        cluster.apply(expanded(assigned, runs, None, numbers_from))
    };
    let first = accept_push(&mut cluster, 1);
    let second = accept_push(&mut cluster, 2);
    let first = cluster.assign(first);
    let second = cluster.assign(second);
    assert_eq!(made(&mut cluster, first, 1, Some(1)), Reply::Done);
    // Both were prepared with number 1. The second is refused, and must be prepared again with the next
    // number.
    let taken = Reply::Refused(Refusal::NumbersTaken { given: 1, present: 2 });
    assert_eq!(made(&mut cluster, second, 2, Some(1)), taken);
    assert_eq!(made(&mut cluster, second, 2, Some(2)), Reply::Done);
    let numbers: Vec<_> = cluster.state.runs.iter().map(|(_, run)| run.number).collect();
    assert_eq!(numbers, [1, 2]);
}

/// Accepts a push with this body. Returns the delivery's id, and whether it was known.
fn push(cluster: &mut Cluster, id: u128, body: u8, (before, commit): (&str, &str)) -> (DeliveryId, bool) {
    let event = Event { before: before.to_owned(), commit: commit.to_owned(), ..push_to_main() };
    match cluster.apply(accept(id, &format!("bitbucket:{id}"), body, event)) {
        Reply::Delivery { id, duplicate } => (id, duplicate),
        other => panic!("{other:?}"),
    }
}

#[test]
fn branch_pushed_back_and_forth_is_built_each_time_but_redeliveries_are_not() {
    let mut cluster = Cluster::new();
    let there = (1, ("a", "b"));
    let back = (2, ("b", "a"));
    let known = |id| (DeliveryId(id), true);
    assert_eq!(push(&mut cluster, 1, there.0, there.1), (DeliveryId(1), false));
    assert_eq!(push(&mut cluster, 2, there.0, there.1), known(1), "it ends where the branch is");
    assert_eq!(push(&mut cluster, 3, back.0, back.1), (DeliveryId(3), false));
    assert_eq!(push(&mut cluster, 4, back.0, back.1), known(3));
    assert_eq!(
        push(&mut cluster, 5, there.0, there.1),
        (DeliveryId(5), false),
        "it begins where the branch is"
    );
    assert_eq!(push(&mut cluster, 6, there.0, there.1), known(5));
    assert_eq!(push(&mut cluster, 7, 3, ("b", "c")), (DeliveryId(7), false));
    assert_eq!(push(&mut cluster, 8, there.0, there.1), known(5), "the branch is elsewhere");
    assert_eq!(push(&mut cluster, 9, back.0, back.1), known(3), "and here, too");
    assert_eq!(push(&mut cluster, 1, 9, ("c", "d")), known(1), "one id of the forge is one delivery");
    // All of them are forgotten after a day, including those whose body came again.
    for id in [1, 3, 5, 7] {
        expand(&mut cluster, DeliveryId(id));
    }
    cluster.idle_until(cluster.now + limits::KEY_WINDOW_MILLIS + 1);
    accept_push(&mut cluster, 100);
    accept_push(&mut cluster, 101);
    let left: Vec<_> = cluster.state.deliveries.iter().map(|(id, _)| id.0).collect();
    assert_eq!(left, [100, 101]);
}

#[test]
fn pending_deliveries_are_removed_with_their_repository() {
    let mut cluster = Cluster::new();
    let expanded = accept_push(&mut cluster, 1);
    let given = accept_push(&mut cluster, 2);
    let _waiting = accept_push(&mut cluster, 3);
    expand(&mut cluster, expanded);
    cluster.done(state_machine::AssignExpansion { delivery: given, node: NODE });
    cluster.done(state_machine::RemoveRepo { id: REPO });
    let left: Vec<_> = cluster.state.deliveries.iter().map(|(id, _)| *id).collect();
    assert_eq!((left, cluster.state.pending_deliveries.len()), (vec![expanded], 0));
}

#[test]
fn repository_update_is_refused_if_its_base_version_has_changed() {
    let mut cluster = Cluster::new();
    // All ports lead to the same source, so the repository keeps its id.
    let url = |port: u16| format!("https://example.com:{port}/o/r");
    let put = |over, port| put_repo(RepoId(2), &url(port), over);
    let version = |cluster: &Cluster| cluster.state.repos.get(&REPO).map(|repo| repo.version);
    let read = version(&cluster);
    cluster.reply(put(read, 1));
    assert!(cluster.refused(put(read, 2)).contains("not any more what it was"));
    assert_eq!(cluster.state.repos.get(&REPO).map(|repo| &repo.clone_url), Some(&url(1)));
    cluster.reply(put(version(&cluster), 2));
    cluster.reply(put(None, 3));
}

#[test]
fn reused_key_with_another_request_is_a_conflict() {
    let mut cluster = Cluster::new();
    let ask = |id: u128, key: &str, body: u8| accept(id, key, body, Event::new(EventKind::WorkflowDispatch));
    let same = |id| Reply::Delivery { id: DeliveryId(id), duplicate: true };
    cluster.reply(ask(1, "api:t:k", 1));
    assert_eq!(cluster.apply(ask(2, "api:t:k", 1)), same(1));
    let conflict = cluster.apply(ask(3, "api:t:k", 2));
    assert!(matches!(conflict, Reply::Refused(Refusal::KeyConflict { .. })), "{conflict:?}");
    cluster.reply(ask(4, "api:t:other", 3));
}
