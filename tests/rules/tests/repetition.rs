//! Which jobs go on without their node's lease, and which are never repeated unasked.

use std::time::Duration;

use domain::{
    BootId, Concurrency, JobForm, JobState, NewJob, NewRun, NodeId, Outcome, Retry, RunId, Timestamp,
};
use planner::{Heartbeat, LeaseTable, RenewError};
use state_machine::{CancelRun, LoseNode, Progress, SetDrain};

use crate::support::workers::{job_for, join, pool, worker_token};
use crate::support::{Cluster, NODE, START, job, node_facts, run};

const BOOT: BootId = BootId(1);
const WORKER: NodeId = NodeId(2);
const LOSS: LoseNode = LoseNode { node: NODE, boot: BOOT };

const fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn deployment() -> NewJob {
    NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") }
}

fn group() -> Option<Concurrency> {
    Some(Concurrency { group: "g".to_owned(), cancel_in_progress: false, queue_all: false })
}

fn with_running(mut cluster: Cluster, new: NewJob) -> Cluster {
    cluster.push(vec![run(1, vec![new])]);
    cluster.start(job(1, 0));
    cluster
}

fn table() -> LeaseTable {
    LeaseTable::new(at(30)).with_safe_job_time(at(1800))
}

fn beat(table: &mut LeaseTable, node: NodeId, seconds: u64) -> Result<Duration, RenewError> {
    table.confirm(at(seconds));
    table.renew(Heartbeat { node, boot: BOOT, received_at: at(seconds), holdings: Vec::new(), slots: 99 })
}

#[test]
fn job_is_safe_unless_it_deploys_is_in_a_concurrency_group_or_forbids_a_second_try() {
    let is_safe = |new: NewRun| {
        let last = job(1, new.jobs.len() as u16 - 1);
        let mut cluster = Cluster::new();
        cluster.push(vec![new]);
        cluster.state.is_safe_to_run_twice(last)
    };
    let plain = || NewJob::named("a");
    assert!(is_safe(run(1, vec![plain()])));
    assert!(!is_safe(run(1, vec![deployment()])));
    assert!(!is_safe(run(1, vec![NewJob { concurrency: group(), ..plain() }])));
    assert!(!is_safe(NewRun { concurrency: group(), ..run(1, vec![plain()]) }));
    assert!(!is_safe(run(1, vec![NewJob { retry: Retry { lost: false, ..Retry::default() }, ..plain() }])));
    let form = JobForm::Group { fail_fast: false, max_parallel: 0 };
    let caller = NewJob { form, concurrency: group(), ..NewJob::named("call") };
    assert!(!is_safe(run(1, vec![caller, NewJob { group: Some(0), ..plain() }])));
}

#[test]
fn started_deployment_ends_however_it_is_lost() {
    let reported = || Progress::finished(Outcome::Lost, "its container is gone");
    let losses: [&dyn Fn(&mut Cluster); 3] =
        [&|cluster| cluster.done(LOSS), &|cluster| cluster.report(job(1, 0), reported()), &|cluster| {
            cluster.done(SetDrain { node: NODE, drain: true, until: Some(Timestamp(START)), boot: None });
            cluster.report(job(1, 0), reported());
        }];
    for lose in losses {
        let mut cluster = with_running(Cluster::new(), deployment());
        lose(&mut cluster);
        assert_eq!(cluster.states(1), [JobState::Finished(Outcome::Lost)]);
        let (_, attempt) = cluster.state.attempts_of(job(1, 0)).next().unwrap();
        assert!(attempt.reason.contains("then rerun it"), "{}", attempt.reason);
    }
}

#[test]
fn deployment_is_tried_again_before_its_start_or_if_its_file_asks_for_that() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![deployment()])]);
    cluster.place(job(1, 0));
    cluster.done(LOSS);
    assert_eq!(cluster.states(1), [JobState::Queued]);

    let retry = Retry { is_explicit: true.into(), ..Retry::only_on_loss(3) };
    let mut cluster = with_running(Cluster::new(), NewJob { retry, ..deployment() });
    cluster.done(LOSS);
    assert_eq!(cluster.states(1), [JobState::Queued]);
}

#[test]
fn leader_waits_for_a_silent_node_whose_jobs_nobody_else_could_take() {
    let cluster = with_running(Cluster::new(), job_for("linux"));
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    assert_eq!(table.expire(&cluster.state, at(600)), []);
    assert!(table.candidates(&cluster.state, at(600)).is_empty());
    assert_eq!(beat(&mut table, NODE, 601), Ok(at(30)));
    assert_eq!(table.expire(&cluster.state, at(601 + 1799)), []);
    assert_eq!(table.expire(&cluster.state, at(601 + 1800)), [(NODE, BOOT)]);
}

#[test]
fn leader_waits_only_for_the_lease_of_a_node_whose_successor_cannot_register() {
    let cluster = with_running(Cluster::new(), job_for("linux"));
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    table.note_successor(NODE);
    assert_eq!(table.expire(&cluster.state, at(29)), []);

    // The first process was only frozen, so the other one was a copy.
    beat(&mut table, NODE, 29).unwrap();
    assert_eq!(table.expire(&cluster.state, at(100)), []);

    table.note_successor(NODE);
    assert_eq!(table.expire(&cluster.state, at(100)), [(NODE, BOOT)]);
}

#[test]
fn leader_that_regains_its_quorum_gives_nodes_a_whole_lease_to_report() {
    let cluster = with_running(Cluster::new(), deployment());
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    table.restart();
    assert_eq!(table.expire(&cluster.state, at(60)), []);
    assert_eq!(table.expire(&cluster.state, at(90)), [(NODE, BOOT)]);
    table.restart();
    assert_eq!(beat(&mut table, NODE, 91), Err(RenewError::Expired));
}

#[test]
fn leader_stops_waiting_once_that_would_hold_anything_up() {
    let changes: [fn(&mut Cluster, &mut LeaseTable); 3] = [
        |cluster, _| cluster.done(CancelRun { run: RunId(1), force: false }),
        |cluster, _| {
            let labels = domain::Labels::from_iter(["linux"]);
            cluster.done(state_machine::PutPool(domain::PoolSettings { labels, ..pool("burst", 1) }.into()));
        },
        |cluster, table| {
            cluster.register(node_facts(3));
            beat(table, NodeId(3), 100).unwrap();
        },
    ];
    for change in changes {
        let mut cluster = with_running(Cluster::new(), job_for("linux"));
        let mut table = table();
        beat(&mut table, NODE, 0).unwrap();
        assert_eq!(table.expire(&cluster.state, at(99)), []);
        change(&mut cluster, &mut table);
        assert_eq!(table.expire(&cluster.state, at(100)), [(NODE, BOOT)]);
        assert_eq!(beat(&mut table, NODE, 100), Err(RenewError::Expired));
    }
    let cluster = with_running(Cluster::new(), deployment());
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    assert_eq!(table.expire(&cluster.state, at(30)), [(NODE, BOOT)]);
}

#[test]
fn new_leader_gives_a_busy_worker_three_leases_to_report() {
    let mut cluster = Cluster::new();
    cluster.done(worker_token(5, "default", false));
    cluster.done(join(WORKER.0, 5));
    cluster.register(node_facts(WORKER.0));
    cluster.push(vec![run(1, vec![job_for("linux")])]);
    let id = job(1, 0);
    cluster.reply(
        state_machine::Place {
            placements: vec![state_machine::Placement { job: id, number: 1, node: WORKER }],
        }
        .into(),
    );
    let state_machine::Command::Report(report) =
        cluster.report_of(id, Progress::Started { at: Timestamp(START) })
    else {
        panic!()
    };
    cluster.done(state_machine::AttemptReport { node: WORKER, ..report });
    let mut table = table();
    for (seconds, given_up) in [(0, &[][..]), (89, &[]), (90, &[(WORKER, BOOT)])] {
        beat(&mut table, NODE, seconds).unwrap();
        assert_eq!(table.expire(&cluster.state, at(seconds)), given_up, "after {seconds} s");
    }
}
