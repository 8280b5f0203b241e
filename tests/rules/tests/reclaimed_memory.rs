//! A job that loses the memory that it has borrowed.

use domain::{AttemptDetails, Capacity, JobId, JobState, NewJob, Outcome, Resources, Timestamp};
use state_machine::{Apply, Effect, Entry, NodeRegistration, Progress};

use crate::support::{Cluster, NODE, job, node_facts, run};

/// Starts the first of two jobs on a node of 8,000 MiB, whose fair part is 2,000 MiB.
fn start_first(is_unsized: bool) -> (Cluster, JobId) {
    let mut cluster = Cluster::new();
    let capacity = Capacity { resources: Resources { cpu_millis: 4000, memory_mib: 8000 }, slots: 4 };
    cluster.register(NodeRegistration { capacity, ..node_facts(NODE.0) });

    let jobs = ["a", "b"].map(|key| NewJob { is_unsized: is_unsized.into(), ..NewJob::named(key) });
    cluster.push(vec![run(1, jobs.into())]);
    cluster.start(job(1, 0));
    (cluster, job(1, 0))
}

fn lost_at(used_mib: u32) -> Progress {
    let mut lost = Progress::finished(Outcome::Lost, "");
    if let Progress::Finished { details, .. } = &mut lost {
        let reported = AttemptDetails { reclaimed_memory_mib: used_mib.into(), ..AttemptDetails::default() };
        **details = Some(reported.into());
    }
    lost
}

fn reserved_mib(cluster: &Cluster) -> u32 {
    cluster.state.used(NODE).0.memory_mib
}

#[test]
fn next_attempt_reserves_the_lost_memory_and_still_fits_the_node() {
    let (mut cluster, id) = start_first(true);
    assert_eq!(reserved_mib(&cluster), 2000);

    for (used_mib, expected_mib) in [(2500, 5000), (6000, 8000)] {
        cluster.report(id, lost_at(used_mib));
        assert_eq!(cluster.states(1), [JobState::Queued, JobState::Queued]);
        assert_eq!(reserved_mib(&cluster), 0);

        cluster.start(id);
        assert_eq!(reserved_mib(&cluster), expected_mib);
        assert!(cluster.state.jobs.get(&id).unwrap().sizing.borrows_memory());
    }

    cluster.finish(id, Outcome::Succeeded);
    cluster.start(job(1, 1));
    assert_eq!(reserved_mib(&cluster), 2000, "the other job keeps its size");
}

#[test]
fn job_with_a_size_keeps_it_whatever_its_node_reports() {
    let (mut cluster, id) = start_first(false);
    let before = reserved_mib(&cluster);

    cluster.report(id, lost_at(2500));
    cluster.start(id);
    assert_eq!(reserved_mib(&cluster), before);
}

#[test]
fn lost_memory_is_not_held_against_the_node() {
    for (used_mib, is_blamed) in [(0, true), (2500, false)] {
        let (mut cluster, id) = start_first(true);
        let entry = Entry::new(Timestamp(cluster.now), cluster.report_of(id, lost_at(used_mib)));

        let (_, effects) = cluster.state.apply(cluster.index + 1, &entry);
        assert_eq!(effects.iter().any(|effect| matches!(effect, Effect::AttemptLost { .. })), is_blamed);
    }
}
