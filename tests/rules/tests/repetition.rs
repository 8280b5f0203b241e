//! What an attempt's mark means for retries and leases, and how long the leader waits for a silent node.

use std::time::Duration;

use cluster_state::Deadline;
use domain::{
    BootId, Concurrency, JobForm, JobId, JobState, Mark, MarkCause, NewJob, NewRun, NodeId, Outcome, Retry,
    RunId, Timestamp,
};
use planner::{Heartbeat, LeaseTable, RenewError};
use state_machine::{AbandonAttempts, CancelRun, LoseNode, NodeRegistration, Progress, SetDrain};

use crate::support::workers::{job_for, join, pool, worker_token};
use crate::support::{Cluster, NODE, START, job, node_facts, run};

const BOOT: BootId = BootId(1);
const WORKER: NodeId = NodeId(2);
const OTHER: NodeId = NodeId(3);
const LOSS: LoseNode = LoseNode { node: NODE, boot: BOOT };
const JOB: JobId = JobId { run: RunId(1), index: 0 };

const fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn plain() -> NewJob {
    job_for("linux")
}

fn deployment() -> NewJob {
    NewJob { environment: Some("live".to_owned()), ..plain() }
}

fn group(cancel_in_progress: bool) -> Option<Concurrency> {
    Some(Concurrency {
        group: "g".to_owned(),
        cancel_in_progress,
        queue_all: false,
        may_cancel: false.into(),
    })
}

fn asking_for_retry(new: NewJob) -> NewJob {
    NewJob { retry: Retry { is_explicit: true.into(), ..Retry::only_on_loss(3) }, ..new }
}

fn mark() -> Mark {
    Mark { step: 2, step_name: "Migrate".to_owned(), cause: MarkCause::Secret, at: Timestamp(START) }
}

fn two_peers() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.register(node_facts(OTHER.0));
    cluster
}

fn with_running(mut cluster: Cluster, new: NewJob) -> Cluster {
    cluster.push(vec![run(1, vec![new])]);
    cluster.start(JOB);
    cluster
}

fn with_marked(cluster: Cluster, new: NewJob) -> Cluster {
    let mut cluster = with_running(cluster, new);
    cluster.report(JOB, Progress::Marked(mark()));
    cluster
}

/// Starts a job on a worker with this version.
fn with_worker(version: &str, new: NewJob) -> Cluster {
    let mut cluster = two_peers();
    cluster.done(worker_token(5, "default", false));
    cluster.done(join(WORKER.0, 5));
    cluster.register(NodeRegistration { version: version.to_owned(), ..node_facts(WORKER.0) });
    cluster.push(vec![run(1, vec![new])]);
    let placements = vec![state_machine::Placement { job: JOB, number: 1, node: WORKER }];
    cluster.reply(state_machine::Place { placements }.into());
    let state_machine::Command::Report(report) =
        cluster.report_of(JOB, Progress::Started { at: Timestamp(START) })
    else {
        panic!()
    };
    cluster.done(state_machine::AttemptReport { node: WORKER, ..report });
    cluster
}

fn table() -> LeaseTable {
    LeaseTable::new(at(30)).with_safe_job_time(at(1800))
}

fn beat(table: &mut LeaseTable, node: NodeId, seconds: u64) -> Result<Duration, RenewError> {
    table.confirm(at(seconds));
    table.renew(Heartbeat { node, boot: BOOT, received_at: at(seconds), holdings: Vec::new(), slots: 99 })
}

/// Lets the job's node fall silent after the job has run for `worked` seconds. Returns the silence that ends its attempt.
fn patience(mut cluster: Cluster, mut table: LeaseTable, worked: u64) -> u64 {
    let (silent, placed_at) =
        cluster.state.jobs.get(&JOB).map(|job| (job.node, job.placed_at)).expect("it is there");
    beat(&mut table, silent, 0).expect("it has a lease");
    for second in 0..4000 {
        table.set_wall_time(placed_at.plus_millis((worked + second) * 1000));
        for node in [NODE, OTHER].into_iter().filter(|node| *node != silent) {
            beat(&mut table, node, second).expect("it has a lease");
        }
        for (node, boot) in table.expire(&cluster.state, at(second)) {
            cluster.done(LoseNode { node, boot });
        }
        for command in table.abandon(&cluster.state, at(second)) {
            cluster.done(command);
        }
        if cluster.states(1)[0] != JobState::Running {
            return second;
        }
    }
    u64::MAX
}

#[test]
fn environment_and_group_that_queues_mark_the_first_step() {
    let cause = |new: NewRun| {
        let last = job(1, new.jobs.len() as u16 - 1);
        let mut cluster = Cluster::new();
        cluster.push(vec![new]);
        cluster.start(last);
        cluster.state.mark_of(last).map(|mark| mark.cause)
    };
    let of_run = |concurrency| NewRun { concurrency, ..run(1, vec![plain()]) };
    let form = JobForm::Group { fail_fast: false, max_parallel: 0 };
    let caller = NewJob { form, concurrency: group(false), ..NewJob::named("call") };

    assert_eq!(cause(of_run(None)), None);
    assert_eq!(cause(of_run(group(true))), None);
    assert_eq!(cause(of_run(group(false).map(|one| Concurrency { may_cancel: true.into(), ..one }))), None);
    assert_eq!(cause(of_run(group(false))), Some(MarkCause::Group));
    assert_eq!(cause(run(1, vec![caller, NewJob { group: Some(0), ..plain() }])), Some(MarkCause::Group));
    assert_eq!(cause(run(1, vec![deployment()])), Some(MarkCause::Environment));
}

#[test]
fn marked_job_ends_however_it_is_lost_and_names_its_step() {
    let reported = || Progress::finished(Outcome::Lost, "its container is gone");
    let losses: [&dyn Fn(&mut Cluster); 3] =
        [&|cluster| cluster.done(LOSS), &|cluster| cluster.report(JOB, reported()), &|cluster| {
            cluster.done(SetDrain { node: NODE, drain: true, until: Some(Timestamp(START)), boot: None });
            cluster.report(JOB, reported());
        }];
    for lose in losses {
        let mut cluster = with_marked(Cluster::new(), plain());
        lose(&mut cluster);
        assert_eq!(cluster.states(1), [JobState::Finished(Outcome::Lost)]);
        let (_, attempt) = cluster.state.attempts_of(JOB).next().unwrap();
        assert!(attempt.reason.contains("step 3 (Migrate) had begun, with a secret"), "{}", attempt.reason);
    }
}

#[test]
fn job_is_tried_again_before_its_mark_or_if_its_file_asks_for_that() {
    let mut placed = Cluster::new();
    placed.push(vec![run(1, vec![deployment()])]);
    placed.place(JOB);

    for mut cluster in [
        placed,
        with_running(Cluster::new(), NewJob { concurrency: group(true), ..plain() }),
        with_running(Cluster::new(), asking_for_retry(deployment())),
        with_marked(Cluster::new(), asking_for_retry(plain())),
    ] {
        cluster.done(LOSS);
        assert_eq!(cluster.states(1), [JobState::Queued]);
    }
}

#[test]
fn attempt_is_either_abandoned_or_marked() {
    let abandon = |cluster: &Cluster| {
        let job = cluster.state.jobs.get(&JOB).unwrap();
        AbandonAttempts { node: NODE, attempts: vec![(job.attempt_id(JOB), job.fence)], expired: None }
    };

    let mut cluster = with_running(two_peers(), plain());
    let late_mark = cluster.report_of(JOB, Progress::Marked(mark()));
    cluster.done(abandon(&cluster));
    assert_eq!(cluster.states(1), [JobState::Queued]);
    cluster.refused(late_mark);

    let mut cluster = with_marked(two_peers(), plain());
    cluster.done(abandon(&cluster));
    assert_eq!(cluster.states(1), [JobState::Running]);
}

#[test]
fn machine_that_was_set_back_cannot_begin_the_marked_step_again() {
    let mut cluster = with_marked(Cluster::new(), plain());
    cluster.report(JOB, Progress::Marked(mark()));
    let later = Mark { at: Timestamp(START + 1), ..mark() };
    assert!(cluster.refused(cluster.report_of(JOB, Progress::Marked(later))).contains("past that step"));
}

#[test]
fn worker_without_marks_gets_one_from_the_forecast() {
    let with_secrets = || NewJob { effects: domain::Effects::Possible.into(), ..plain() };
    assert!(with_worker("0.6.0", with_secrets()).state.is_marked(JOB));
    assert!(!with_worker("0.6.0", plain()).state.is_marked(JOB));
    assert!(!with_worker("0.7.0", with_secrets()).state.is_marked(JOB));
}

#[test]
fn job_ends_with_the_lease_only_if_another_could_get_its_lock() {
    let in_group = || NewJob { concurrency: group(true), ..plain() };
    for (new, is_marked, deadline) in [
        (in_group(), false, Deadline::SafeJobTime),
        (in_group(), true, Deadline::Lease),
        (deployment(), true, Deadline::Lease),
        (asking_for_retry(deployment()), true, Deadline::Lease),
        (plain(), true, Deadline::Never),
        (asking_for_retry(plain()), true, Deadline::SafeJobTime),
    ] {
        assert_eq!(
            with_running(two_peers(), new.clone()).state.deadline_of(JOB, is_marked),
            deadline,
            "{new:?}"
        );
        assert_eq!(with_running(Cluster::new(), new).state.deadline_of(JOB, is_marked), Deadline::Never);
    }
}

#[test]
fn leader_waits_in_proportion_to_the_work() {
    for (worked, waited) in [(3, 5), (100, 10), (600, 60), (7200, 120)] {
        assert_eq!(patience(with_running(two_peers(), plain()), table(), worked), waited, "after {worked} s");
    }
    assert_eq!(patience(with_worker("0.7.0", plain()), table(), 3), 5);
}

#[test]
fn leader_waits_longer_for_an_announced_restart_and_a_last_attempt() {
    let mut restarting = with_running(two_peers(), plain());
    restarting.done(SetDrain { node: NODE, drain: true, until: None, boot: Some(BOOT) });
    assert_eq!(patience(restarting, table(), 3), 60);

    let last_attempt = NewJob { retry: Retry::only_on_loss(1), ..plain() };
    assert_eq!(patience(with_running(two_peers(), last_attempt), table(), 3), 90);
    assert_eq!(patience(with_marked(two_peers(), plain()), table(), 3), 90);
}

#[test]
fn lock_is_kept_for_one_lease() {
    for new in [deployment(), asking_for_retry(deployment())] {
        for worked in [3, 7200] {
            assert_eq!(patience(with_running(two_peers(), new.clone()), table(), worked), 30);
        }
    }
}

#[test]
fn lock_is_freed_without_ending_the_other_jobs_of_its_node() {
    let mut cluster = with_marked(two_peers(), plain());
    cluster.push(vec![run(2, vec![deployment()])]);
    cluster.start(job(2, 0));
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    assert_eq!(table.abandon(&cluster.state, at(29)), []);

    assert_eq!(table.expire(&cluster.state, at(30)), []);
    let [command] = <[_; 1]>::try_from(table.abandon(&cluster.state, at(30))).unwrap();
    assert_eq!(beat(&mut table, NODE, 31), Err(RenewError::Expired));

    cluster.done(AbandonAttempts { expired: Some(BootId(7)), ..command.clone() });
    assert_eq!(cluster.states(2), [JobState::Running]);

    cluster.done(command);
    assert_eq!(
        [cluster.states(1), cluster.states(2)],
        [[JobState::Running], [JobState::Finished(Outcome::Lost)]]
    );
    assert_eq!(table.abandon(&cluster.state, at(32)), []);
    assert_eq!(beat(&mut table, NODE, 32), Ok(at(30)));
}

#[test]
fn without_time_for_safe_jobs_no_attempt_ends_before_or_after_the_lease() {
    for worked in [3, 7200] {
        assert_eq!(patience(with_running(two_peers(), plain()), LeaseTable::new(at(30)), worked), 30);
    }
}

#[test]
fn only_peer_keeps_its_deployment() {
    let cluster = with_running(Cluster::new(), deployment());
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    assert_eq!(table.expire(&cluster.state, at(100_000)), []);
    assert_eq!(table.abandon(&cluster.state, at(100_000)), []);
}

#[test]
fn leader_waits_for_a_silent_node_whose_jobs_nobody_else_could_take() {
    let cluster = with_running(Cluster::new(), plain());
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    assert_eq!(table.expire(&cluster.state, at(600)), []);
    assert_eq!(table.abandon(&cluster.state, at(600)), []);
    assert!(table.candidates(&cluster.state, at(600)).is_empty());
    assert_eq!(beat(&mut table, NODE, 601), Ok(at(30)));
    assert_eq!(table.expire(&cluster.state, at(601 + 1799)), []);
    assert_eq!(table.expire(&cluster.state, at(601 + 1800)), [(NODE, BOOT)]);
}

#[test]
fn leader_waits_only_for_the_lease_of_a_node_whose_successor_cannot_register() {
    let cluster = with_running(Cluster::new(), plain());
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
    let cluster = with_running(two_peers(), deployment());
    let mut table = table();
    beat(&mut table, NODE, 0).unwrap();
    table.restart();
    assert_eq!(table.expire(&cluster.state, at(60)), []);
    beat(&mut table, OTHER, 90).unwrap();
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
        let mut cluster = with_running(Cluster::new(), plain());
        let mut table = table();
        beat(&mut table, NODE, 0).unwrap();
        assert_eq!(table.expire(&cluster.state, at(99)), []);
        change(&mut cluster, &mut table);
        assert_eq!(table.expire(&cluster.state, at(100)), [(NODE, BOOT)]);
        assert_eq!(beat(&mut table, NODE, 100), Err(RenewError::Expired));
    }
}

#[test]
fn worker_gets_time_to_find_a_new_leader_or_another_peer() {
    let cluster = with_worker("0.7.0", plain());
    let mut of_new_leader = table();
    for (seconds, given_up) in [(0, &[][..]), (89, &[]), (90, &[(WORKER, BOOT)])] {
        beat(&mut of_new_leader, NODE, seconds).unwrap();
        beat(&mut of_new_leader, OTHER, seconds).unwrap();
        assert_eq!(of_new_leader.expire(&cluster.state, at(seconds)), given_up, "after {seconds} s");
        assert_eq!(of_new_leader.abandon(&cluster.state, at(seconds)), []);
    }

    let mut table = table();
    for (node, seconds) in [(WORKER, 0), (OTHER, 0), (NODE, 20)] {
        beat(&mut table, node, seconds).unwrap();
    }
    assert_eq!(table.abandon(&cluster.state, at(20)), []);
}
