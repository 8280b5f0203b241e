//! The health check of accepted work that nothing moves on.

use std::sync::Arc;

use api::internals::health::Facts;
use cluster_state::ClusterState;
use domain::{JobId, JobState, NewJob, NewRun, NodeId, Resources, RunId, SpecBytes};
use state_machine::{PauseRun, Place, Placement, SubmitRun};

use crate::health::{apply, checkup, failing_task, found, well};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const NODE: NodeId = NodeId(1);
const JOB: JobId = JobId { run: RunId(1), index: 0 };

fn submit(facts: &mut Facts, run: RunId) {
    let job = NewJob { resources: Resources { cpu_millis: 1, memory_mib: 1 }, ..NewJob::named("job") };
    let run = NewRun::new(run, "x", vec![job], vec![SpecBytes(Arc::from([1_u8]))]);
    let sender = "ada".to_owned();
    apply(facts, SubmitRun { key: String::new(), digest: [0; 32], sender, run, max_open_jobs: u32::MAX });
}

fn with_queued_job() -> Facts {
    let mut facts = well(1);
    submit(&mut facts, JOB.run);
    facts
}

fn with_placed_job() -> Facts {
    let mut facts = with_queued_job();
    apply(&mut facts, Place { placements: vec![Placement { job: JOB, number: 1, node: NODE }] });
    facts
}

fn state(facts: &mut Facts) -> &mut ClusterState {
    Arc::make_mut(&mut facts.state)
}

/// Returns the problems that the check finds so much later.
fn stuck_after(facts: &Facts, millis: u64) -> Vec<String> {
    let later = Facts { now: facts.now.plus_millis(millis), ..facts.clone() };
    found(&later).iter().filter_map(|line| Some(line.strip_prefix("warning stuck: ")?.to_owned())).collect()
}

#[test]
fn work_that_waits_for_a_reason_is_not_stuck() {
    let mut paused = with_placed_job();
    apply(&mut paused, PauseRun { run: JOB.run, sender: "ada".to_owned() });
    let mut running = with_placed_job();
    state(&mut running).jobs.update(&JOB, |job| job.state = JobState::Running);
    let mut with_timer = with_queued_job();
    let until = with_timer.now.plus_millis(20 * HOUR);
    state(&mut with_timer).backoffs.insert(JOB, until);

    for facts in [with_queued_job(), paused, running, with_timer] {
        assert_eq!(stuck_after(&facts, 20 * HOUR), [""; 0]);
    }
}

#[test]
fn placed_job_is_stuck_once_no_image_could_take_so_long() {
    let mut facts = with_placed_job();
    assert_eq!(stuck_after(&facts, 3 * HOUR), [""; 0]);
    let problem = format!("1 job is placed for more than 4 hours without a start: {JOB}");
    assert_eq!(stuck_after(&facts, 5 * HOUR), [problem]);

    assert_eq!(stuck_after(&facts, 1000 * HOUR), [""; 0], "the clock has jumped");
    facts.has_leader = false;
    assert_eq!(stuck_after(&facts, 5 * HOUR), [""; 0]);
}

#[test]
fn job_of_a_lost_or_unknown_node_is_stuck() {
    let problem = [format!("1 job is on a node that is lost or no member: {JOB}")];
    let mut facts = with_placed_job();
    state(&mut facts).nodes.update(&NODE, |node| node.lost = true);
    assert_eq!(stuck_after(&facts, 0), problem);

    state(&mut facts).nodes.remove(&NODE);
    assert_eq!(stuck_after(&facts, 0), problem);
}

#[test]
fn job_of_a_node_that_cannot_register_is_stuck() {
    let mut idle = with_queued_job();
    checkup(&mut idle, 0).tasks.push(failing_task("registration", true));
    assert_eq!(stuck_after(&idle, 0), [""; 0]);

    let mut busy = with_placed_job();
    let mut task = failing_task("registration", false);
    task.failing_since = Some(busy.now);
    checkup(&mut busy, 0).tasks.push(task);
    assert_eq!(stuck_after(&busy, MINUTE), [""; 0]);
    assert_eq!(stuck_after(&busy, 3 * MINUTE), [format!("1 job is on a node that cannot register: {JOB}")]);
}

#[test]
fn job_that_the_leader_does_not_decide_or_release_is_stuck() {
    let mut facts = with_queued_job();
    let now = facts.now;
    state(&mut facts).undecided.insert(JOB, ());
    state(&mut facts).backoffs.insert(JOB, now);

    assert_eq!(stuck_after(&facts, 4 * MINUTE), [""; 0]);
    let problems = [
        format!("1 job is ready for more than 5 minutes, but not decided: {JOB}"),
        format!("1 job is held by a wait that ended more than 5 minutes ago: {JOB}"),
    ];
    assert_eq!(stuck_after(&facts, 6 * MINUTE), problems);
}

#[test]
fn open_runs_without_open_jobs_are_counted_and_the_first_are_named() {
    let mut facts = well(1);
    let ids = [1, 2, 3, 4].map(RunId);
    for id in ids {
        submit(&mut facts, id);
        state(&mut facts).runs.update(&id, |run| run.open_jobs = 0);
    }

    let [first, second, third, _] = ids;
    let problem = format!("4 runs are open without an open job: {first}, {second}, {third}, and others");
    assert_eq!(stuck_after(&facts, 0), [problem]);
}
