//! Each move of a ref is built once, whatever is late, lost or repeated.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::RefMove;
use domain::MoveFinding::{Filtered, Late, Skipped, Unread};
use domain::{
    Delivery, DeliveryId, Event, EventKind, MAX_REF_STEPS, MoveFacts, MoveFinding, NewRun, Reply, RunId,
    Timestamp, limits,
};
use state_machine::{CancelDelivery, Command, ExpandDelivery, MoveRefs};

use crate::support::{Cluster, MAIN, REPO, accept, expanded, push_to_main};

const PULL: &str = "refs/pull/7/head";

/// A repository whose first list has had `main` at the commit `a`.
fn with_list() -> Cluster {
    let mut cluster = Cluster::new();
    assert_eq!(poll(&mut cluster, &[(MAIN, "a")]), []);
    cluster
}

pub fn push(before: &str, commit: &str) -> Event {
    Event { before: before.to_owned(), commit: commit.to_owned(), sender: "ada".to_owned(), ..push_to_main() }
}

pub fn creation(git_ref: &str, commit: &str) -> Event {
    Event { git_ref: git_ref.to_owned(), ref_move: Some(Arc::default()).into(), ..push("", commit) }
}

/// Sends a webhook with a new key. Returns its delivery, if that waits for its expansion.
pub fn send(cluster: &mut Cluster, body: u8, event: Event) -> Option<DeliveryId> {
    let id = u128::from(cluster.index);
    let reply = cluster.reply(accept(id, &format!("gitea:{id}"), body, event));
    assert!(matches!(reply, Reply::Delivery { .. }));
    Some(DeliveryId(id)).filter(|id| cluster.state.pending_deliveries.contains(id))
}

pub fn build(cluster: &mut Cluster, body: u8, event: Event, finding: MoveFinding) {
    let id = send(cluster, body, event).expect("it is new");
    expand(cluster, id, finding);
}

pub fn delivery(cluster: &Cluster, id: DeliveryId) -> Delivery {
    cluster.state.deliveries.get(&id).expect("it is there").clone()
}

pub fn expand(cluster: &mut Cluster, id: DeliveryId, finding: MoveFinding) {
    expand_into(cluster, id, finding, Vec::new());
}

pub fn expand_into(cluster: &mut Cluster, id: DeliveryId, finding: MoveFinding, runs: Vec<NewRun>) {
    let Event { commit, git_ref, .. } = (*delivery(cluster, id).event).clone();
    let Command::ExpandDelivery(usual) = expanded(cluster.assign(id), runs, None, None) else {
        unreachable!()
    };
    cluster.done(ExpandDelivery { commit, git_ref, finding: finding.into(), ..usual });
}

pub fn record(cluster: &mut Cluster, moves: Vec<RefMove>) {
    cluster.done(MoveRefs { repo: REPO, moves, deliveries: Vec::new() });
}

fn find(cluster: &mut Cluster, change: RefMove, event: Event) -> DeliveryId {
    let id = u128::from(cluster.index);
    let event = Event { git_ref: change.git_ref.to_string(), sender: String::new(), ..event };
    let Command::AcceptDelivery(found) = accept(id, &format!("git:feed-{id}"), 255 - id as u8, event) else {
        unreachable!()
    };
    cluster.done(MoveRefs { repo: REPO, moves: vec![change], deliveries: vec![found] });
    DeliveryId(id)
}

/// Returns the deliveries that a list causes.
pub fn poll(cluster: &mut Cluster, refs: &[(&str, &str)]) -> Vec<DeliveryId> {
    let listed = BTreeMap::from_iter(refs.iter().map(|&(name, commit)| (name.to_owned(), commit.to_owned())));
    let comparison = cluster.state.compare_refs(REPO, &listed);
    record(cluster, comparison.known);
    let mut found = Vec::new();
    for change in comparison.missed {
        match change.to.clone() {
            Some(commit) => {
                let event = push(change.from.as_deref().unwrap_or_default(), &commit);
                found.push(find(cluster, change, event));
            }
            None => record(cluster, vec![change]),
        }
    }
    found
}

fn commits(cluster: &Cluster) -> String {
    cluster.state.commits_of_ref(REPO, MAIN).collect()
}

#[test]
fn move_stays_built_after_its_delivery_and_keys_are_gone() {
    let cluster = &mut with_list();
    build(cluster, 1, push("a", "b"), Filtered);
    cluster.now += limits::KEY_WINDOW_MILLIS / 2;
    record(cluster, Vec::new());
    cluster.now += limits::KEY_WINDOW_MILLIS / 2 + 1;
    assert_eq!(send(cluster, 1, push("a", "b")), None);
    assert!(cluster.state.deliveries.is_empty());
    assert_eq!(poll(cluster, &[(MAIN, "b")]), []);
}

#[test]
fn late_webhooks_neither_move_the_head_back_nor_build_it_again() {
    let cluster = &mut with_list();
    let found = poll(cluster, &[(MAIN, "d")])[0];
    expand(cluster, found, Filtered);
    let late = send(cluster, 1, push("b", "c")).expect("only git can place it");
    let newer = cluster.state.possibly_newer_steps(&delivery(cluster, late)).expect("it has a step");
    assert_eq!(&*newer[0].commit, "d");
    assert_eq!(poll(cluster, &[(MAIN, "d")]), []);
    assert_eq!(send(cluster, 2, push("c", "d")), None);
    expand(cluster, late, Late);
    assert_eq!(commits(cluster), "da");
}

#[test]
fn stale_list_leaves_the_head_where_it_is() {
    let cluster = &mut with_list();
    build(cluster, 1, push("a", "b"), Filtered);
    for finding in [Late, Unread] {
        let stale = poll(cluster, &[(MAIN, "a")])[0];
        expand(cluster, stale, finding);
        assert_eq!(poll(cluster, &[(MAIN, "b")]), []);
        assert_eq!(commits(cluster), "ba");
    }
}

#[test]
fn force_pushes_back_and_forth_are_each_built_and_the_history_stays_short() {
    let cluster = &mut with_list();
    for _ in 0..MAX_REF_STEPS {
        build(cluster, 1, push("a", "b"), Filtered);
        assert_eq!(send(cluster, 1, push("a", "b")), None);
        build(cluster, 2, push("b", "a"), Filtered);
    }
    assert_eq!(commits(cluster), "ab".repeat(MAX_REF_STEPS / 2));
}

#[test]
fn filters_see_lost_cancelled_and_failed_pushes() {
    let cluster = &mut with_list();
    let cancelled = send(cluster, 1, push("b", "c")).expect("it is new");
    assert_eq!(cluster.state.filter_base(&delivery(cluster, cancelled)), Some("a"));
    cluster.done(CancelDelivery { delivery: cancelled, sender: "ada".to_owned() });
    assert_eq!(poll(cluster, &[(MAIN, "c")]), []);
    build(cluster, 2, push("c", "d"), Unread);
    build(cluster, 3, push("d", "e"), Skipped);
    let next = send(cluster, 4, push("e", "f")).expect("it is new");
    let last = send(cluster, 5, push("f", "g")).expect("it is new");
    assert_eq!(cluster.state.filter_base(&delivery(cluster, next)), Some("a"));
    expand(cluster, next, Filtered);
    assert_eq!(cluster.state.filter_base(&delivery(cluster, last)), None);
}

#[test]
fn filters_see_a_skipped_push() {
    let cluster = &mut with_list();
    build(cluster, 1, push("a", "b"), Skipped);
    let next = send(cluster, 2, push("b", "c")).expect("it is new");
    assert_eq!(cluster.state.filter_base(&delivery(cluster, next)), Some("a"));
}

#[test]
fn ref_that_returns_is_built_only_at_another_commit() {
    let cluster = &mut with_list();
    poll(cluster, &[]);
    assert_eq!(cluster.state.head_of(REPO, MAIN), None);
    assert_eq!(poll(cluster, &[(MAIN, "a")]), []);
    assert_eq!(cluster.state.head_of(REPO, MAIN), Some("a"));
    assert_eq!(send(cluster, 1, creation(MAIN, "a")), None);
    poll(cluster, &[]);
    assert_eq!(poll(cluster, &[(MAIN, "b")]).len(), 1);
}

#[test]
fn deleted_tag_is_built_once_when_it_is_pushed_again() {
    const TAG: &str = "refs/tags/v1";
    let cluster = &mut with_list();
    let create = |cluster: &mut Cluster, key: &str, body| {
        let id = DeliveryId::from_parts(Timestamp(cluster.now), cluster.index.into());
        cluster.reply(accept(id.0, key, body, creation(TAG, "a")));
        cluster.state.pending_deliveries.contains(&id).then(|| expand(cluster, id, Filtered)).is_some()
    };
    let delete = |cluster: &mut Cluster| {
        let end = cluster.state.end_of_ref(REPO, TAG, "a").expect("it is there");
        record(cluster, vec![end]);
    };
    assert!(create(cluster, "gitea:first", 1));

    // Some forges send the same body for each creation.
    for (key, body) in [("gitea:second", 1), ("gitea:third", 2)] {
        delete(cluster);
        assert!(!create(cluster, "gitea:first", 1), "the forge has only repeated its webhook");
        assert!(create(cluster, key, body));
        assert!(!create(cluster, "gitea:copy", body));
    }

    delete(cluster);
    assert_eq!(poll(cluster, &[(MAIN, "a"), (TAG, "a")]), []);
    assert!(create(cluster, "gitea:after-the-list", 3));
}

#[test]
fn burst_of_tag_webhooks_is_held() {
    for (count, held) in [(3, 0), (4, 4)] {
        let cluster = &mut with_list();
        for number in 0..count {
            send(cluster, number, creation(&format!("refs/tags/v{number}"), "a"));
        }
        assert_eq!(
            cluster.state.deliveries.iter().filter(|(_, one)| one.event.is_among_many_tags()).count(),
            held
        );
    }
}

#[test]
fn label_does_not_stand_in_for_a_lost_move() {
    let cluster = &mut with_list();
    let opened = Event { kind: EventKind::PullRequest, ..creation(PULL, "b") };
    let labeled = Event { commit: "c".to_owned(), ref_move: None.into(), ..opened.clone() };
    build(cluster, 1, opened, Filtered);
    build(cluster, 2, labeled, Filtered);
    assert_eq!(cluster.state.head_of(REPO, PULL), Some("b"));
}

#[test]
fn finished_run_of_a_pull_request_learns_the_pusher_of_its_own_branch() {
    let cluster = &mut with_list();
    let facts = MoveFacts { branch: "refs/heads/topic".to_owned(), ..MoveFacts::default() };
    let event =
        Event { kind: EventKind::PullRequest, ref_move: Some(Arc::new(facts)).into(), ..push("", "c") };
    let found = find(cluster, RefMove { git_ref: PULL.into(), from: None, to: Some("c".into()) }, event);
    cluster.expand(found, vec![NewRun::failed(RunId(1), "ci.yml".to_owned(), "x".to_owned())], None);
    for (body, branch, sender) in [(1, "refs/heads/other", ""), (2, "refs/heads/topic", "ada")] {
        send(cluster, body, creation(branch, "c"));
        assert_eq!(cluster.state.runs.get(&RunId(1)).expect("it is there").event.sender, sender);
    }
}

#[test]
fn deleted_branches_are_forgotten_beyond_the_limit() {
    let cluster = &mut with_list();
    let branch = |number| RefMove {
        git_ref: format!("refs/heads/b{number}").into(),
        from: None,
        to: Some("a".into()),
    };
    record(cluster, (0..limits::MAX_IDLE_REFS + 50).map(branch).collect());
    let gone = cluster.state.compare_refs(REPO, &[(MAIN.to_owned(), "a".to_owned())].into()).missed;
    record(cluster, gone);
    cluster.now += limits::DAY_MILLIS + 1;
    send(cluster, 1, creation("refs/heads/new", "b"));
    assert_eq!(cluster.state.ref_histories.len(), limits::MAX_IDLE_REFS + 2);
    assert_eq!(commits(cluster), "a");
}

#[test]
fn refs_that_no_list_covers_are_forgotten_without_their_deletion() {
    for (mut cluster, prefix) in [(Cluster::new(), "refs/heads"), (with_list(), "refs/pull")] {
        let listed = cluster.state.ref_histories.len();
        let new_ref = |number| RefMove {
            git_ref: format!("{prefix}/{number}/head").into(),
            from: None,
            to: Some("a".into()),
        };
        record(&mut cluster, (0..limits::MAX_IDLE_REFS + 50).map(new_ref).collect());
        cluster.now += limits::DAY_MILLIS + 1;
        send(&mut cluster, 1, creation("refs/heads/new", "b"));
        assert_eq!(cluster.state.ref_histories.len(), listed + limits::MAX_IDLE_REFS + 1);
    }
}

#[test]
fn waiting_delivery_is_overtaken_only_by_a_move_with_runs() {
    // The longer wait pushes the delivery's own move out of the history.
    for skipped in [1, MAX_REF_STEPS as u8] {
        let cluster = &mut with_list();
        let waiting = send(cluster, 100, push("a", "0")).expect("it is new");
        let waiting = delivery(cluster, waiting);
        for number in 0..skipped {
            build(cluster, number, push(&number.to_string(), &(number + 1).to_string()), Skipped);
        }
        assert!(cluster.state.possibly_newer_steps(&waiting).unwrap_or_default().is_empty());
        let last = send(cluster, 101, push(&skipped.to_string(), "z")).expect("it is new");
        expand_into(
            cluster,
            last,
            Filtered,
            vec![NewRun::failed(RunId(1), "ci.yml".to_owned(), "x".to_owned())],
        );
        let newer = cluster.state.possibly_newer_steps(&waiting).expect("it is overtaken");
        assert_eq!(Vec::from_iter(newer.iter().map(|step| &*step.commit)), ["z"]);
    }
}

#[test]
fn same_move_with_another_body_is_built_once() {
    let cluster = &mut with_list();
    for (body, event) in [(1, push("a", "b")), (3, creation("refs/tags/v1", "b"))] {
        build(cluster, body, event.clone(), Filtered);
        assert_eq!(send(cluster, body + 1, event), None);
    }
    for body in [5, 6] {
        assert!(send(cluster, body, push("", "b")).is_some(), "a script asks for a build");
    }
}

#[test]
fn list_that_stays_stale_is_recognized_and_crowds_out_no_move() {
    let cluster = &mut with_list();
    build(cluster, 1, push("a", "b"), Filtered);
    let back = RefMove { git_ref: MAIN.into(), from: Some("b".into()), to: Some("a".into()) };
    assert!(!cluster.state.was_stale(REPO, &back));
    for _ in 0..MAX_REF_STEPS {
        let stale = poll(cluster, &[(MAIN, "a")])[0];
        expand(cluster, stale, Late);
    }
    assert!(cluster.state.was_stale(REPO, &back));
    assert_eq!(commits(cluster), "ba");
}

#[test]
fn feed_names_the_pusher_of_a_listed_move_and_builds_only_new_ones() {
    let cluster = &mut with_list();
    let found = poll(cluster, &[(MAIN, "b")])[0];
    let known = cluster.reply(accept(1001, "gitea:feed-1", 1, push("a", "b")));
    assert_eq!(known, Reply::Delivery { id: found, duplicate: true });
    assert_eq!(delivery(cluster, found).event.sender, "ada");
    let new = cluster.reply(accept(1002, "gitea:feed-2", 2, push("b", "c")));
    assert_eq!(new, Reply::Delivery { id: DeliveryId(1002), duplicate: false });
    assert_eq!(send(cluster, 3, push("b", "c")), None);
    assert_eq!(poll(cluster, &[(MAIN, "c")]), []);
}

#[test]
fn move_back_to_the_head_is_compared_with_one_that_seems_late() {
    let mut cluster = with_list();
    let undone = send(&mut cluster, 1, push("a", "b")).unwrap();
    send(&mut cluster, 3, push("a", "c")).unwrap();
    expand(&mut cluster, undone, Late);
    let back = send(&mut cluster, 2, push("b", "a")).unwrap();
    let newer = cluster.state.possibly_newer_steps(&delivery(&cluster, back)).unwrap();
    assert!(newer.iter().any(|step| &*step.commit == "c"));
}

/// Sends the webhook of the move from `a` to `b` with an id of the present time, as a node makes it.
pub fn send_now(cluster: &mut Cluster) -> Option<DeliveryId> {
    let id = DeliveryId::from_parts(Timestamp(cluster.now), cluster.index.into());
    cluster.reply(accept(id.0, &format!("gitea:{id}"), 1, push("a", "b")));
    cluster.state.pending_deliveries.contains(&id).then_some(id)
}

/// Two steps of this size pass a day. One larger step would count as a jump of the clock.
pub fn pass_fourteen_hours(cluster: &mut Cluster) {
    cluster.now += 14 * 3_600_000;
    record(cluster, Vec::new());
}

#[test]
fn body_counts_for_longer_than_a_day() {
    let cluster = &mut with_list();
    let first = send_now(cluster).expect("it is new");
    expand(cluster, first, Filtered);

    for _ in 0..2 {
        pass_fourteen_hours(cluster);
        assert_eq!([send_now(cluster), send_now(cluster)], [None; 2]);
    }
}

#[test]
fn polled_push_is_not_built_again_by_two_copies_of_its_webhook() {
    let cluster = &mut with_list();
    let found = poll(cluster, &[(MAIN, "b")])[0];
    expand(cluster, found, Filtered);

    pass_fourteen_hours(cluster);
    assert_eq!([send_now(cluster), send_now(cluster)], [None; 2]);
}
