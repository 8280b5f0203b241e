//! Which reports are accepted (row 46 of docs/internals/bad-input.md), and clocks that are wrong (row 48).

use std::collections::BTreeSet;

use domain::{
    AttemptId, BootId, Fence, JobId, JobState, NewJob, NodeId, Outcome, Refusal, Reply, Retry, RunId,
    Timestamp,
};
use state_machine::{AttemptReport, Command, Placement, Progress};

use crate::support::{Cluster, node_facts, run, submit};

const HOUR: u64 = 3_600_000;
const JOB: JobId = JobId { run: RunId(7), index: 0 };
const ATTEMPT: AttemptId = AttemptId { job: JOB, number: 1 };

/// Two nodes, and a job that is placed on the first one. Also returns the fence of that placement.
fn with_a_placed_job() -> (Cluster, Fence) {
    let mut cluster = Cluster::default();
    for node in 1..=2 {
        cluster.at(HOUR).register(node_facts(node));
    }
    let job = NewJob { retry: Retry::only_on_loss(3), ..NewJob::named("job") };
    cluster.reply(submit(run(JOB.run.0, vec![job])));
    cluster.place(JOB);
    let fence = Fence(cluster.index);
    (cluster, fence)
}

fn started(attempt: AttemptId, fence: Fence, node: u64) -> Command {
    let what = Progress::Started { at: Timestamp(HOUR) };
    Command::Report(AttemptReport { attempt, fence, node: NodeId(node), what })
}

#[test]
fn reports_with_a_wrong_fence_node_or_attempt_change_nothing() {
    let (mut cluster, fence) = with_a_placed_job();
    let before = cluster.states(7);
    let unknown = AttemptId { job: JobId { run: RunId(8), index: 0 }, number: 1 };
    for (what, report) in [
        ("an earlier fence", started(ATTEMPT, Fence(fence.0 - 1), 1)),
        ("a later fence", started(ATTEMPT, Fence(fence.0 + 1), 1)),
        ("another node", started(ATTEMPT, fence, 2)),
        ("a node that is not known", started(ATTEMPT, fence, 9)),
        ("another attempt", started(AttemptId { number: 2, ..ATTEMPT }, fence, 1)),
        ("a job that is not known", started(unknown, fence, 1)),
    ] {
        let reply = cluster.at(HOUR).apply(report);
        assert!(
            matches!(reply, Reply::Refused(Refusal::StaleFence { .. } | Refusal::NotFound { .. })),
            "{what}: {reply:?}"
        );
        assert_eq!(cluster.states(7), before, "{what}");
    }
    assert_eq!(cluster.at(HOUR).apply(started(ATTEMPT, fence, 1)), Reply::Done);
    assert_ne!(cluster.states(7), before);
}

/// One leader has a clock that is an hour ahead. The next leader's clock is right.
#[test]
fn time_never_goes_back_and_a_wrong_clock_places_no_job_twice() {
    let (mut cluster, fence) = with_a_placed_job();
    cluster.at(2 * HOUR).register(node_facts(2));
    assert_eq!(cluster.state.now, Timestamp(2 * HOUR));
    for at in [HOUR, 0, 2 * HOUR - 1] {
        cluster.at(at).register(node_facts(2));
        assert_eq!(cluster.state.now, Timestamp(2 * HOUR), "a clock that says {at}");
    }
    // The job stays placed under its fence, whatever the time, and cannot be placed again.
    let again = Placement { job: JOB, number: 2, node: NodeId(2) };
    let reply = cluster.at(0).apply(state_machine::Place { placements: vec![again] });
    assert!(matches!(reply, Reply::Placed { placed: 0, .. }), "{reply:?}");
    assert_eq!(cluster.at(0).apply(started(ATTEMPT, fence, 1)), Reply::Done);
    cluster.at(3 * HOUR).register(node_facts(1));
    assert_eq!(cluster.state.now, Timestamp(3 * HOUR));
}

#[test]
fn a_node_that_may_run_something_is_removed_only_once_it_is_lost() {
    let (mut cluster, _) = with_a_placed_job();
    let remove = || {
        Command::from(state_machine::RemoveMember {
            node: NodeId(1),
            name: "n1".parse().expect("a good name"),
        })
    };
    let refusal = cluster.refused(remove());
    assert!(refusal.contains("n1 is not lost and has 1 of the cluster's jobs"), "{refusal}");
    assert_eq!(cluster.states(7), [JobState::Placed]);
    cluster.done(state_machine::LoseNode { node: NodeId(1), boot: BootId(1) });
    assert_eq!(cluster.states(7), [JobState::Queued]);
    cluster.done(remove());
}

#[test]
fn lost_job_returns_to_its_node_only_if_there_is_no_other() {
    let (mut cluster, fence) = with_a_placed_job();
    let what = Progress::finished(Outcome::Lost, "its disk is full");
    let report = AttemptReport { attempt: ATTEMPT, fence, node: NodeId(1), what };
    cluster.done(Command::Report(report));
    // Node 1 would normally be chosen, because both nodes are equal and ties are broken by id.
    for (live, wanted) in [(BTreeSet::from([NodeId(1), NodeId(2)]), 2), (BTreeSet::from([NodeId(1)]), 1)] {
        let made = planner::Planner::default().plan(&cluster.state, &live, cluster.state.now);
        let placement = Placement { job: JOB, number: 2, node: NodeId(wanted) };
        assert_eq!(made.placements, [placement]);
    }
}
