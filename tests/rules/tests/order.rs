//! The order of runs in a concurrency group if an older delivery of the same ref is expanded after a newer
//! one.

use domain::{
    Concurrency, DeliveryId, DeliveryState, Event, EventKind, JobState, NewJob, NewRun, Outcome, Reply,
    RunId, Timestamp,
};
use state_machine::Command;

use crate::support::{Cluster, MAIN, NODE, REPO, create_token, job, push_to_main, run};

pub fn accept(cluster: &mut Cluster, id: u128) {
    cluster.accept(id, push_to_main());
}

/// Lets an expansion fail.
pub fn defer(cluster: &mut Cluster, id: u128) {
    let (delivery, fence) = cluster.assign(DeliveryId(id));
    let reason = "the git server is down".to_owned();
    let not_before = Timestamp(cluster.now + 300_000);
    cluster.done(state_machine::DeferDelivery { delivery, fence, reason, not_before });
}

pub fn grouped(id: u128, queue_all: bool) -> NewRun {
    let concurrency = Some(Concurrency {
        group: "deploy".to_owned(),
        cancel_in_progress: !queue_all,
        queue_all,
        may_cancel: false.into(),
    });
    NewRun { concurrency, ..run(id, vec![NewJob::named("a")]) }
}

pub fn reason(cluster: &Cluster, run: u128) -> String {
    cluster.state.reasons.get(&job(run, 0)).map_or_else(String::new, ToString::to_string)
}

#[test]
fn an_older_push_that_comes_late_does_not_end_the_newer_ones_run() {
    let mut cluster = Cluster::new();
    accept(&mut cluster, 1);
    accept(&mut cluster, 2);
    defer(&mut cluster, 1);
    cluster.expand(DeliveryId(2), vec![grouped(2, false)], None);
    // Expand the older delivery before its wait is over.
    cluster.expand(DeliveryId(1), vec![grouped(1, false)], None);
    assert_eq!((cluster.outcome(1), cluster.states(2)), (Some(Outcome::Cancelled), vec![JobState::Queued]));
    let number = cluster.state.runs.get(&RunId(2)).expect("it is there").number;
    assert!(reason(&cluster, 1).starts_with(&format!("run {number} ")), "{}", reason(&cluster, 1));
    // The same applies if the newer run is already finished.
    accept(&mut cluster, 3);
    accept(&mut cluster, 4);
    defer(&mut cluster, 3);
    cluster.expand(DeliveryId(4), vec![grouped(4, false)], None);
    cluster.finish(job(4, 0), Outcome::Succeeded);
    cluster.expand(DeliveryId(3), vec![grouped(3, false)], None);
    assert_eq!(
        (cluster.outcome(3), cluster.outcome(4)),
        (Some(Outcome::Cancelled), Some(Outcome::Succeeded))
    );
    // A rerun always runs, whatever came later.
    cluster.reply(
        state_machine::Rerun { id: RunId(5), of: RunId(3), sender: "me".to_owned(), key: String::new() }
            .into(),
    );
    assert_eq!(cluster.states(5), [JobState::Queued]);
}

#[test]
fn older_push_goes_first_if_all_runs_queue() {
    let mut cluster = Cluster::new();
    (1..=3).for_each(|id| accept(&mut cluster, id));
    cluster.expand(DeliveryId(1), vec![grouped(1, true)], None);
    defer(&mut cluster, 2);
    cluster.expand(DeliveryId(3), vec![grouped(3, true)], None);
    cluster.expand(DeliveryId(2), vec![grouped(2, true)], None);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    assert_eq!((cluster.states(2), cluster.states(3)), (vec![JobState::Queued], vec![JobState::Held]));
}

#[test]
fn a_push_that_comes_late_ends_no_other_workflow_of_its_group_and_a_dispatch_has_its_turn() {
    let mut cluster = Cluster::new();
    let of = |id: u128, path: &str, cancel_in_progress: bool| {
        let mut run = grouped(id, false);
        run.path = path.to_owned();
        run.concurrency = Some(Concurrency {
            group: MAIN.to_owned(),
            cancel_in_progress,
            queue_all: false,
            may_cancel: false.into(),
        });
        run
    };
    accept(&mut cluster, 1);
    accept(&mut cluster, 2);
    cluster.expand(DeliveryId(2), vec![of(2, "docs.yml", true)], None);
    cluster.expand(DeliveryId(1), vec![of(1, "ci.yml", true)], None);
    assert_eq!((cluster.outcome(1), cluster.states(2)), (Some(Outcome::Cancelled), vec![JobState::Queued]));
    cluster.finish(job(2, 0), Outcome::Succeeded);

    for id in [3, 4] {
        let event = Event { kind: EventKind::WorkflowDispatch, ..push_to_main() };
        cluster.accept(id, event);
    }
    cluster.expand(DeliveryId(4), vec![of(4, "ci.yml", false)], None);
    cluster.expand(DeliveryId(3), vec![of(3, "ci.yml", false)], None);
    cluster.finish(job(4, 0), Outcome::Succeeded);
    assert_eq!(cluster.states(3), [JobState::Queued]);
}

#[test]
fn a_cancelled_job_says_who_or_which_run_ended_it() {
    let mut cluster = Cluster::new();
    cluster.done(create_token(7, "ada"));
    (1..=3).for_each(|id| accept(&mut cluster, id));
    cluster.expand(DeliveryId(1), vec![grouped(1, false)], None);
    cluster.expand(DeliveryId(2), vec![grouped(2, false)], None);
    assert!(
        reason(&cluster, 1).ends_with("took its place in its concurrency group"),
        "{}",
        reason(&cluster, 1)
    );
    let cancel = Command::from(state_machine::CancelRun { run: RunId(2), force: false });
    assert_eq!(cluster.apply_by(7, cancel), Reply::Done);
    assert_eq!(reason(&cluster, 2), "token:ada cancelled its run");
}

/// Pushes a commit that starts these workflows. Returns each run's number in its repository and in its workflow.
pub fn numbers_of_push(cluster: &mut Cluster, id: u128, paths: &[&str]) -> Vec<(u64, u64)> {
    let mut runs = Vec::new();
    for (run_id, path) in (id * 10..).zip(paths) {
        runs.push(NewRun { path: (*path).to_owned(), ..run(run_id, vec![NewJob::named("a")]) });
    }
    accept(cluster, id);
    cluster.expand(DeliveryId(id), runs.clone(), None);

    let records = runs.iter().map(|new| cluster.state.runs.get(&new.id).expect("it is there"));
    records.map(|run| (run.number, run.workflow_run_number())).collect()
}

#[test]
fn runs_are_numbered_for_each_workflow() {
    let mut cluster = Cluster::new();
    assert_eq!(numbers_of_push(&mut cluster, 1, &["a.yml", "b.yml"]), [(1, 1), (2, 1)]);
    assert_eq!(numbers_of_push(&mut cluster, 2, &["b.yml"]), [(3, 2)]);

    // A repository that is registered now begins with 1.
    cluster.done(state_machine::RemoveRepo { id: REPO });
    assert_eq!(cluster.state.workflow_runs.len(), 0);
    assert_eq!(cluster.state.next_workflow_run_number(REPO, "a.yml"), 1);
}

#[test]
fn a_run_of_a_fork_is_not_ended_by_a_newer_one_that_nobody_approved() {
    let mut cluster = Cluster::new();
    for id in [1, 2] {
        let event = Event {
            git_ref: "refs/pull/7/head".to_owned(),
            from_fork: true,
            ..Event::new(EventKind::PullRequest)
        };
        let delivery = cluster.accept(id, event);
        cluster.expand(delivery, vec![grouped(id, false)], None);
    }
    let approve = |run| Command::from(state_machine::ApproveRun { run: RunId(run), sender: "me".to_owned() });
    cluster.done(approve(1));
    assert_eq!((cluster.states(1), cluster.states(2)), (vec![JobState::Queued], vec![JobState::Held]));
    cluster.done(approve(2));
    assert_eq!((cluster.outcome(1), cluster.states(2)), (Some(Outcome::Cancelled), vec![JobState::Queued]));
}

#[test]
fn a_delivery_whose_node_is_lost_keeps_its_place() {
    let mut cluster = Cluster::new();
    accept(&mut cluster, 1);
    let accepted = cluster.now;
    cluster.done(state_machine::AssignExpansion { delivery: DeliveryId(1), node: NODE });
    cluster.now += 20_000;
    let boot = cluster.state.nodes.get(&NODE).expect("it is there").boot;
    cluster.done(state_machine::LoseNode { node: NODE, boot });
    let delivery = cluster.state.deliveries.get(&DeliveryId(1)).expect("it is there");
    let is_at = |at| matches!(delivery.state, DeliveryState::Pending { not_before, .. } if not_before == Timestamp(at));
    assert!(is_at(accepted), "{:?}", delivery.state);
}
