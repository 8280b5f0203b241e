//! Hidden work gives its room to any job that waits.

use domain::{Capacity, JobId, JobState, Limits, NewJob, Outcome, Policy};
use state_machine::{Displacement, MAX_HIDDEN_ATTEMPTS, NodeRegistration, PutPolicy};

use crate::snapshots::miss;
use crate::support::{Cluster, NODE, job, node_facts, run, submit};

/// Returns a cluster with the default policy, and the job that builds a snapshot on its node.
fn building(slots: u16) -> (Cluster, JobId) {
    let mut cluster = Cluster::new();
    let facts = node_facts(NODE.0);
    cluster.register(NodeRegistration { capacity: Capacity { slots, ..facts.capacity }, ..facts });

    let builder = miss(&mut cluster, 1, Outcome::Succeeded).expect("a builder");
    cluster.start(builder);
    (cluster, builder)
}

/// The job has the lowest priority, and belongs to another share than the builder.
fn add_job(cluster: &mut Cluster, id: u128) -> JobId {
    cluster.reply(submit(run(id, vec![NewJob { priority: -100, ..NewJob::named("job") }])));
    job(id, 0)
}

fn apply_plan(cluster: &mut Cluster) {
    for command in cluster.plan().commands() {
        cluster.reply(command);
    }
}

fn limit_cluster(cluster: &mut Cluster, limits: Limits) {
    cluster.done(PutPolicy { policy: Policy { cluster: limits, ..Policy::default() }.into() });
}

#[test]
fn builder_gives_way_in_every_attempt_and_gives_up_without_a_failure() {
    let (mut cluster, builder) = building(1);
    for attempt in 1..=MAX_HIDDEN_ATTEMPTS {
        let by = add_job(&mut cluster, 200 + u128::from(attempt));
        assert_eq!(cluster.plan().displacements, [Displacement { hidden: builder, by }]);
        apply_plan(&mut cluster);
        assert!(cluster.plan().is_empty());

        // A killed step may look like a failure.
        cluster.finish(builder, Outcome::Failed);
        apply_plan(&mut cluster);
        assert_eq!(cluster.states(by.run.0), [JobState::Placed]);
        cluster.finish(by, Outcome::Succeeded);
        apply_plan(&mut cluster);
    }

    assert_eq!(cluster.outcome(builder.run.0), Some(Outcome::Cancelled));
    assert!(miss(&mut cluster, 2, Outcome::Succeeded).is_some());
}

#[test]
fn builder_stays_if_the_job_fits_beside_it_or_nowhere() {
    let (mut cluster, _) = building(2);
    add_job(&mut cluster, 200);
    let elsewhere = NewJob { labels: ["absent"].into_iter().collect(), ..NewJob::named("job") };
    cluster.reply(submit(run(201, vec![elsewhere])));

    let plan = cluster.plan();
    assert_eq!((plan.placements.len(), plan.displacements.len()), (1, 0));
}

#[test]
fn builder_gives_way_at_a_limit() {
    let (mut cluster, builder) = building(9);
    limit_cluster(&mut cluster, Limits { jobs_at_once: Some(1), ..Limits::default() });

    let by = add_job(&mut cluster, 200);
    assert_eq!(cluster.plan().displacements, [Displacement { hidden: builder, by }]);
}

#[test]
fn builder_uses_up_no_start() {
    let mut cluster = Cluster::new();
    let builder = miss(&mut cluster, 1, Outcome::Succeeded).expect("a builder");
    limit_cluster(&mut cluster, Limits { starts_per_minute: Some(1), ..Limits::default() });
    cluster.start(builder);

    let waiting = add_job(&mut cluster, 200);
    assert!(cluster.try_place(waiting));
}
