//! Graphs of jobs, cancellation, lost nodes, and refusals that name the invalid field.

use cluster_state::WaitReason;
use domain::{
    BootId, Condition, JobId, JobState, Labels, NewJob, NodeId, Outcome, Refusal, Reply, Resources, Retry,
    RunId, Timestamp,
};
use state_machine::{Command, NodeRegistration, Progress};

use crate::support::{Cluster, NODE, node_facts, run};

const RUN: RunId = RunId(9);

/// A cluster with a run of these jobs.
fn cluster_with(jobs: Vec<NewJob>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(RUN.0, jobs)]);
    cluster
}

fn id(index: u16) -> JobId {
    JobId { run: RUN, index }
}

/// The node in its second life.
fn second_life() -> NodeRegistration {
    NodeRegistration { boot: BootId(2), ..node_facts(NODE.0) }
}

fn job(key: &str, needs: &[u16], condition: Condition) -> NewJob {
    NewJob {
        key: key.to_owned(),
        needs: needs.to_vec(),
        condition,
        labels: Labels::from_iter(["linux"]),
        resources: Resources { cpu_millis: 1000, memory_mib: 512 },
        priority: 0,
        retry: Retry::only_on_loss(2),
        ..NewJob::named(key)
    }
}

#[test]
fn a_failure_skips_what_needs_it_and_starts_what_waits_for_it() {
    use JobState::{Finished, Queued, Waiting};
    let mut cluster = cluster_with(vec![
        job("build", &[], Condition::Success),
        job("test", &[0], Condition::Success),
        job("report", &[1], Condition::Failure),
        job("clean", &[1], Condition::Always),
    ]);
    assert_eq!(cluster.states(9), [Queued, Waiting(1), Waiting(1), Waiting(1)]);
    cluster.place(id(0));
    cluster.finish(id(0), Outcome::Failed);
    let skipped = Finished(Outcome::Skipped);
    assert_eq!(cluster.states(9), [Finished(Outcome::Failed), skipped, Queued, Queued]);
    for index in [2, 3] {
        cluster.place(id(index));
        cluster.finish(id(index), Outcome::Succeeded);
    }
    assert_eq!(cluster.outcome(9), Some(Outcome::Failed));
}

#[test]
fn a_lost_node_queues_its_job_again_in_front_until_it_was_lost_too_often() {
    let mut cluster =
        cluster_with(vec![job("first", &[], Condition::Success), job("second", &[], Condition::Success)]);
    cluster.place(id(1));
    cluster.now += 10;
    cluster.done(state_machine::LoseNode { node: NODE, boot: BootId(1) });
    let front = cluster.state.queue.iter().next().map(|(key, ())| key.job.index);
    assert_eq!(front, Some(1), "the job of the lost node goes first");
    let late = cluster.apply(cluster.report_of(id(1), Progress::finished(Outcome::Succeeded, "")));
    assert!(matches!(late, Reply::Refused(_)), "{late:?}");
    cluster.register(second_life());
    cluster.place(id(1));
    cluster.done(state_machine::LoseNode { node: NODE, boot: BootId(2) });
    assert_eq!(cluster.states(9)[1], JobState::Finished(Outcome::Lost));
    let reasons: Vec<_> =
        cluster.state.attempts.iter().map(|(_, attempt)| attempt.reason.to_string()).collect();
    assert_eq!(reasons[0], "node n1 was lost");
    assert!(reasons[1].starts_with("lost 2 times") && reasons[1].ends_with(&reasons[0]), "{reasons:?}");
}

#[test]
fn losing_an_earlier_life_of_a_node_is_refused() {
    let mut cluster = Cluster::new();
    cluster.register(second_life());
    let reply = cluster.apply(state_machine::LoseNode { node: NODE, boot: BootId(1) });
    assert!(matches!(reply, Reply::Refused(Refusal::WrongState { .. })), "{reply:?}");
}

#[test]
fn a_cancelled_run_ends_when_its_running_job_says_so() {
    let mut cluster =
        cluster_with(vec![job("build", &[], Condition::Success), job("clean", &[0], Condition::Always)]);
    cluster.place(id(0));
    cluster.done(state_machine::CancelRun { run: RUN, force: false });
    assert_eq!(cluster.states(9), [JobState::Placed, JobState::Finished(Outcome::Cancelled)]);
    assert_eq!(cluster.state.expected_attempts(NODE).map(|(_, cancel)| cancel).collect::<Vec<_>>(), [true]);
    assert_eq!(cluster.outcome(9), None);
    cluster.finish(id(0), Outcome::Cancelled);
    assert_eq!(cluster.outcome(9), Some(Outcome::Cancelled));
    let again = cluster.apply(state_machine::CancelRun { run: RUN, force: false });
    assert!(matches!(again, Reply::Refused(Refusal::WrongState { .. })), "{again:?}");
}

#[test]
fn a_node_under_a_known_name_with_another_id_is_refused() {
    let mut cluster = Cluster::new();
    let facts = NodeRegistration { node: NodeId(2), ..node_facts(NODE.0) };
    let reply = cluster.apply(Command::RegisterNode(facts));
    assert!(matches!(reply, Reply::Refused(Refusal::NameTaken { .. })), "{reply:?}");
}

#[test]
fn a_bad_graph_becomes_a_failed_run_that_names_the_field() {
    for (jobs, field) in [
        (vec![job("a", &[1], Condition::Success), job("b", &[0], Condition::Success)], "jobs.a.needs"),
        (vec![job("a", &[7], Condition::Success)], "jobs.a.needs"),
        (vec![job("a", &[], Condition::Success), job("a", &[], Condition::Success)], "jobs.a.key"),
        (vec![NewJob { priority: 101, ..job("a", &[], Condition::Success) }], "jobs.a.priority"),
        (
            vec![NewJob { retry: Retry::only_on_loss(0), ..job("a", &[], Condition::Success) }],
            "jobs.a.retry.attempts",
        ),
    ] {
        let cluster = cluster_with(jobs);
        let run = cluster.state.runs.get(&RUN).expect("the run is there");
        assert_eq!((run.outcome, run.jobs), (Some(Outcome::Failed), 0));
        assert!(
            run.error.as_deref().is_some_and(|error| error.contains(field)),
            "{:?} without {field}",
            run.error
        );
    }
}

#[test]
fn plan_gives_a_reason_for_each_unplaced_job() {
    let large = Resources { cpu_millis: 99_000, memory_mib: 1 };
    let mut cluster = cluster_with(vec![
        NewJob { labels: Labels::from_iter(["gpu"]), ..job("gpu", &[], Condition::Success) },
        NewJob { resources: large, ..job("large", &[], Condition::Success) },
        NewJob { priority: 5, ..job("usual", &[], Condition::Success) },
    ]);
    assert_eq!(cluster.plan().placements.iter().map(|p| p.job.index).collect::<Vec<_>>(), [2]);
    let ids: Vec<_> = cluster.state.jobs_of(RUN).map(|(id, _)| id).collect();
    let advice = cluster_state::LabelAdvice::AddNode { label: "gpu".into() };
    assert_eq!(
        cluster.why(ids[0]),
        Some(WaitReason::MissingLabels { wanted: Labels::from_iter(["gpu"]), advice })
    );
    assert_eq!(cluster.why(ids[1]), Some(WaitReason::TooLarge { wanted: large }));
    cluster.done(state_machine::SetDrain { node: NODE, drain: true, until: None, boot: None });
    assert!(cluster.plan().is_empty());
    assert_eq!(cluster.why(ids[2]), Some(WaitReason::Draining));
    cluster.done(state_machine::LoseNode { node: NODE, boot: domain::BootId(1) });
    assert_eq!(cluster.why(ids[2]), Some(WaitReason::NoNode));
}

#[test]
fn a_paused_run_is_not_placed_and_goes_on_where_it_was() {
    use JobState::{Finished, Held, Placed, Queued, Waiting};
    let always = |key, needs| job(key, needs, Condition::Always);
    let mut cluster = cluster_with(vec![always("a", &[]), always("b", &[]), always("c", &[0])]);
    cluster.place(id(0));
    let pause = Command::from(state_machine::PauseRun { run: RUN, sender: "ada".to_owned() });
    cluster.done(pause.clone());
    cluster.done(pause.clone());
    assert_eq!(cluster.states(9), [Placed, Held, Waiting(1)]);
    for at in [5, 9] {
        cluster.report(id(0), Progress::Paused { at: Timestamp(at) });
    }
    let since: Vec<_> = cluster.state.paused_attempts.iter().map(|(_, at)| *at).collect();
    assert_eq!(since, [Timestamp(5)]);
    // A job can finish while its run is paused. The jobs that need it are then held, and so are lost jobs.
    cluster.finish(id(0), Outcome::Succeeded);
    assert!(cluster.state.paused_attempts.is_empty());
    assert_eq!(cluster.states(9), [Finished(Outcome::Succeeded), Held, Held]);
    for _ in 0..2 {
        cluster.done(state_machine::ResumeRun { run: RUN });
    }
    assert_eq!(cluster.states(9), [Finished(Outcome::Succeeded), Queued, Queued]);
    cluster.place(id(1));
    cluster.done(pause.clone());
    cluster.report(id(1), Progress::Paused { at: Timestamp(9) });
    cluster.done(state_machine::LoseNode { node: NODE, boot: BootId(1) });
    assert!(cluster.state.paused_attempts.is_empty());
    assert_eq!(cluster.states(9), [Finished(Outcome::Succeeded), Held, Held]);
    // Cancelling also ends a paused run. A finished run can neither be paused nor resumed.
    cluster.done(state_machine::CancelRun { run: RUN, force: false });
    assert!(cluster.state.paused_runs.is_empty());
    assert_eq!(cluster.outcome(9), Some(Outcome::Cancelled));
    for command in [pause, Command::from(state_machine::ResumeRun { run: RUN })] {
        assert!(matches!(cluster.apply(command), Reply::Refused(Refusal::WrongState { .. })));
    }
    let unknown = Command::from(state_machine::PauseRun { run: RunId(77), sender: String::new() });
    assert!(matches!(cluster.apply(unknown), Reply::Refused(Refusal::NotFound { .. })));
}
