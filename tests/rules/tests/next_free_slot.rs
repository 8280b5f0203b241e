//! Approved deployments and rollbacks go before all other queued jobs.

use std::sync::Arc;

use cluster_state::{UnavailableNodes, WaitExplainer, WaitReason};
use domain::{
    Capacity, Concurrency, DeliveryId, Event, JobId, JobState, Limits, NewJob, NewRun, Outcome, Policy,
    Reply, RepoId, Resources, RunId, Timestamp, TrustLevel, VerifiedFacts,
};
use state_machine::{ApproveRun, NodeRegistration, PutPolicy, ReviewJob, StartRollback};

use crate::run_order::{pull, push, send};
use crate::support::{
    Cluster, MAIN, NODE, accept_for, job, node_facts, put_environment, put_named_repo, run,
};

const OTHER: RepoId = RepoId(2);
const HOUR: u64 = 3_600_000;
const NONE: [u128; 0] = [];

/// One node with this many slots and CPUs. The environment `live` needs approval, and `staging` needs none.
fn cluster(slots: u16) -> Cluster {
    let mut cluster = Cluster::new();
    let resources = Resources { cpu_millis: u32::from(slots) * 1000, memory_mib: 1000 };
    cluster.register(NodeRegistration { capacity: Capacity { resources, slots }, ..node_facts(NODE.0) });
    cluster.reply(put_named_repo(OTHER, "o/other"));
    cluster.done(put_environment("live", true, None));
    cluster.done(put_environment("staging", false, None));
    cluster
}

fn sized(cpus: u32) -> NewJob {
    NewJob { resources: Resources { cpu_millis: cpus * 1000, memory_mib: 1 }, ..NewJob::named("job") }
}

fn deploying(environment: &str, cpus: u32) -> NewJob {
    NewJob { environment: Some(environment.to_owned()), ..sized(cpus) }
}

/// Pushes to the main branch, which starts a workflow of its own for each run.
fn add(cluster: &mut Cluster, id: u128, jobs: Vec<NewJob>) {
    let new = NewRun { path: format!("{id}.yml"), ..run(id, jobs) };
    send(cluster, push(MAIN, "", &format!("c{id}")), new);
}

fn add_to_other(cluster: &mut Cluster, id: u128, new: NewJob) {
    let delivery = DeliveryId(cluster.index.into());
    cluster.reply(accept_for(OTHER, delivery));
    cluster.expand(delivery, vec![run(id, vec![new])], None);
}

fn approve(cluster: &mut Cluster, id: u128) {
    cluster.done(ReviewJob::new(job(id, 0), true, "ada".to_owned()));
}

fn roll_back(cluster: &mut Cluster, id: u128, to: JobId) {
    let sender = "ada".to_owned();
    cluster
        .reply(StartRollback { id: RunId(id), to, reason: String::new(), sender, key: String::new() }.into());
}

/// Carries out plans until nothing is left to do, and returns the runs that were placed.
fn schedule(cluster: &mut Cluster) -> Vec<u128> {
    let mut runs = Vec::new();
    for _ in 0..10 {
        let plan = cluster.plan();
        if plan.is_empty() {
            return runs;
        }
        runs.extend(plan.placements.iter().map(|placement| placement.job.run.0));
        for command in plan.commands() {
            assert!(!matches!(cluster.reply(command), Reply::Placed { refused, .. } if !refused.is_empty()));
        }
    }
    panic!("the planner does not come to rest: {:?}", cluster.plan());
}

fn end(cluster: &mut Cluster, id: u128) -> Vec<u128> {
    cluster.finish(job(id, 0), Outcome::Succeeded);
    schedule(cluster)
}

/// Returns a job's position in its share, and the first reason for it.
fn position(cluster: &Cluster, id: JobId) -> (u64, &'static str) {
    let explained = WaitExplainer::new(&cluster.state, cluster.state.now).explain(id).expect("it is queued");
    (explained.position, explained.order[0].code())
}

#[test]
fn approved_deployment_goes_before_older_jobs_of_all_repositories() {
    let cluster = &mut cluster(1);
    add(cluster, 1, vec![sized(1)]);
    assert_eq!(schedule(cluster), [1]);
    add(cluster, 2, vec![NewJob { priority: 100, ..sized(1) }]);
    add_to_other(cluster, 3, sized(1));

    // By now, both may go out of turn.
    cluster.set_time(cluster.now + 3 * HOUR);
    assert_eq!(schedule(cluster), NONE);
    add(cluster, 4, vec![deploying("live", 1)]);
    approve(cluster, 4);

    assert_eq!(position(cluster, job(4, 0)), (1, "approved"));
    assert_eq!(position(cluster, job(2, 0)).0, 2);
    assert_eq!(schedule(cluster), NONE);
    assert!(cluster.state.preempted.is_empty());
    assert_eq!(end(cluster, 1), [4]);
}

#[test]
fn neither_an_environment_without_approval_nor_a_fork_goes_ahead() {
    let cluster = &mut cluster(1);
    add(cluster, 1, vec![sized(1)]);
    add(cluster, 2, vec![deploying("staging", 1)]);

    let facts = VerifiedFacts { level: TrustLevel::Fork, ..VerifiedFacts::none() };
    let of_fork = Event { verified: Some(Arc::new(facts)).into(), ..pull(7, "p") };
    send(cluster, of_fork, run(3, vec![deploying("live", 1)]));
    if cluster.state.unapproved.contains(&RunId(3)) {
        cluster.done(ApproveRun { run: RunId(3), sender: "ada".to_owned() });
    }
    approve(cluster, 3);

    assert_eq!(cluster.states(3), [JobState::Queued]);
    assert_eq!(cluster.state.expedited_turns(), []);
    assert_eq!(schedule(cluster), [1]);
}

#[test]
fn rollback_goes_ahead_with_earlier_deployments_but_without_its_checks() {
    let cluster = &mut cluster(1);
    let smoke = NewJob { key: "smoke".to_owned(), needs: vec![0], ..sized(1) };
    add(cluster, 1, vec![deploying("staging", 1), smoke]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.finish(job(1, 1), Outcome::Succeeded);

    add_to_other(cluster, 2, sized(1));
    add(cluster, 3, vec![deploying("staging", 1)]);
    roll_back(cluster, 4, job(1, 0));

    assert_eq!(position(cluster, job(3, 0)), (1, "earlier_deployment"));
    assert_eq!(position(cluster, job(4, 0)), (2, "rollback"));
    assert_eq!(schedule(cluster), [3]);
    assert_eq!(end(cluster, 3), [4]);

    cluster.finish(job(4, 0), Outcome::Succeeded);
    assert_eq!(cluster.states(4)[1], JobState::Queued);
    assert_eq!(cluster.state.expedited_turns(), []);
}

#[test]
fn rollback_of_many_jobs_goes_ahead_with_only_four_at_a_time() {
    let cluster = &mut cluster(5);
    let region = |index| NewJob { key: format!("region {index}"), ..deploying("unregistered", 1) };
    add(cluster, 1, (0..7).map(region).collect());
    (0..7).for_each(|index| cluster.finish(job(1, index), Outcome::Succeeded));
    add_to_other(cluster, 2, sized(1));
    roll_back(cluster, 3, job(1, 0));

    assert_eq!(schedule(cluster), [3, 3, 3, 3, 2]);
    assert_eq!(cluster.state.expedited_turns(), []);
    cluster.finish(job(3, 0), Outcome::Succeeded);
    assert_eq!(cluster.state.expedited_turns().len(), 1);
}

#[test]
fn rollback_pulls_no_job_of_a_fork_forward() {
    let cluster = &mut cluster(1);
    add(cluster, 1, vec![deploying("staging", 1)]);
    cluster.finish(job(1, 0), Outcome::Succeeded);

    let facts = VerifiedFacts { level: TrustLevel::Fork, ..VerifiedFacts::none() };
    let of_fork = Event { verified: Some(Arc::new(facts)).into(), ..pull(7, "p") };
    send(cluster, of_fork, run(2, vec![deploying("staging", 1)]));
    if cluster.state.unapproved.contains(&RunId(2)) {
        cluster.done(ApproveRun { run: RunId(2), sender: "ada".to_owned() });
    }
    if cluster.states(2) == [JobState::Held] {
        approve(cluster, 2);
    }
    roll_back(cluster, 3, job(1, 0));

    assert_eq!(cluster.states(2), [JobState::Queued]);
    assert_eq!(Vec::from_iter(cluster.state.expedited_turns().iter().map(|turn| turn.job)), [job(3, 0)]);
}

#[test]
fn large_deployment_keeps_small_jobs_out_of_its_node() {
    let cluster = &mut cluster(2);
    (1..=4).for_each(|id| add_to_other(cluster, id, sized(1)));
    assert_eq!(schedule(cluster), [1, 2]);
    add(cluster, 5, vec![deploying("live", 2)]);
    approve(cluster, 5);

    assert_eq!(end(cluster, 1), NONE);
    assert!(matches!(cluster.why(job(5, 0)), Some(WaitReason::Reserved { .. })));
    assert_eq!(end(cluster, 2), [5]);
}

#[test]
fn large_deployment_takes_over_the_reservation_of_a_job_that_would_start() {
    let cluster = &mut cluster(3);
    (1..=3).for_each(|id| add_to_other(cluster, id, sized(1)));
    assert_eq!(schedule(cluster), [1, 2, 3]);
    add_to_other(cluster, 4, sized(2));
    cluster.done(state_machine::Reserve {
        job: job(4, 0),
        node: NODE,
        victims: Vec::new(),
        out_of_turn: false,
    });
    add(cluster, 5, vec![deploying("live", 3)]);
    approve(cluster, 5);

    assert_eq!(end(cluster, 1), NONE);
    assert!(cluster.state.reservations.contains(&job(4, 0)));
    assert_eq!(end(cluster, 2), NONE);
    assert_eq!(end(cluster, 3), [5]);
    assert_eq!(end(cluster, 5), [4]);
}

#[test]
fn approved_deployment_keeps_limits_and_its_concurrency_group() {
    let cluster = &mut cluster(4);
    let limits = Limits { jobs_at_once: Some(1), ..Limits::default() };
    cluster.done(PutPolicy { policy: Arc::new(Policy { cluster: limits, ..Policy::default() }) });
    add_to_other(cluster, 1, sized(1));
    assert_eq!(schedule(cluster), [1]);
    add_to_other(cluster, 2, sized(1));

    let group = Concurrency {
        group: "ship".to_owned(),
        cancel_in_progress: false,
        queue_all: true,
        may_cancel: false.into(),
    };
    for id in [3, 4] {
        add(cluster, id, vec![NewJob { concurrency: Some(group.clone()), ..deploying("live", 1) }]);
        approve(cluster, id);
    }

    assert_eq!(schedule(cluster), NONE);
    assert!(matches!(cluster.why(job(3, 0)), Some(WaitReason::Limit { .. })));
    assert_eq!(cluster.states(4), [JobState::Held]);
    assert_eq!(end(cluster, 1), [3]);
    assert_eq!(end(cluster, 3), [4]);
    assert_eq!(end(cluster, 4), [2]);
}

#[test]
fn forecast_gives_the_next_free_slot_to_the_approved_deployment() {
    let cluster = &mut cluster(1);
    let check = |id| NewRun { path: "check.yml".to_owned(), ..run(id, vec![sized(1)]) };
    send(cluster, push(MAIN, "", "a"), check(1));
    cluster.start(job(1, 0));
    cluster.now += 60_000;
    cluster.finish(job(1, 0), Outcome::Succeeded);

    send(cluster, push(MAIN, "a", "b"), check(2));
    cluster.start(job(2, 0));
    add_to_other(cluster, 3, sized(1));
    add(cluster, 4, vec![deploying("live", 1)]);
    approve(cluster, 4);

    // Nothing is known about the deployment's time, so no later start can be foreseen.
    let starts = cluster.state.expected_starts(Timestamp(cluster.now), &UnavailableNodes::new());
    assert_eq!(Vec::from_iter(starts.into_keys()), [job(4, 0)]);
}
