//! Examples of what pools learn from their machines, and of how they stop buying ones that take no job.

use std::sync::Arc;

use cluster_state::{Unavailability, UnavailableNodes, WaitExplainer};
use domain::{NewJob, NodeId, Outcome, Requirements, Timestamp};
use planner::Scaler;
use state_machine::{
    AnnounceTraits, AttemptReport, Command, ForgetMachine, Progress, PutPool, RetireMachine,
};

use crate::pools::{fail, growth, queue};
use crate::support::workers::{announcement, job_for, job_requiring, join, name, pool, registration};
use crate::support::{Cluster, START};

const MINUTE: u64 = 60_000;

fn announce(cluster: &mut Cluster, number: u64, architecture: &str) {
    let mut own: AnnounceTraits = announcement(number, &pool("a", 1));
    Arc::make_mut(&mut own.traits).attributes.insert("arch".to_owned(), architecture.to_owned());
    cluster.done(own);
}

/// Adds a machine without devices, which offers what the pool `a` says.
fn boot(cluster: &mut Cluster, number: u64, architecture: &str) {
    cluster.add_machines("a", &[number]);
    cluster.done(join(number, number));
    cluster.register(registration(number, &pool("a", 1)));
    announce(cluster, number, architecture);
}

fn hand_back(cluster: &mut Cluster, number: u64) {
    cluster.done(RetireMachine { name: name(number), failure: None });
    cluster.done(ForgetMachine { name: name(number) });
}

fn sample(cluster: &mut Cluster, number: u64, architecture: &str) {
    boot(cluster, number, architecture);
    hand_back(cluster, number);
}

fn why(cluster: &Cluster) -> String {
    cluster.why(cluster.state.queue.first().expect("a job is queued").0.job).expect("it waits").to_string()
}

fn start_job_on(cluster: &mut Cluster, number: u64) {
    report_on(cluster, number, Progress::Started { at: Timestamp(cluster.now) });
}

fn report_on(cluster: &mut Cluster, number: u64, what: Progress) {
    let node = NodeId(number);
    let (id, job) = cluster.state.held_jobs(node).next().expect("the node has a job");
    cluster.done(Command::Report(AttemptReport {
        attempt: job.attempt_id(id),
        fence: job.fence,
        node,
        what,
    }));
}

/// Returns the failure of each machine that is retired, while the machine `n2` is unavailable like this.
fn failures(cluster: &Cluster, scaler: &mut Scaler, absence: Option<Unavailability>) -> Vec<Option<String>> {
    let absences = UnavailableNodes::from_iter(absence.map(|absence| (NodeId(2), absence)));
    let now = Timestamp(cluster.now);
    let commands = scaler.shrink(&cluster.state, &planner::demand(&cluster.state, &absences, now), now);
    let failure = |command| match command {
        Command::RetireMachine(retire) => retire.failure,
        other => panic!("{other:?}"),
    };
    commands.into_iter().map(failure).collect()
}

#[test]
fn one_machine_shows_that_the_others_would_take_no_job() {
    let mut with_gpu = pool("a", 1);
    Arc::make_mut(&mut with_gpu.properties).devices.insert("gpu".into(), ["0".into()].into());
    let requirements = Requirements { devices: [("gpu".into(), 1)].into(), ..Default::default() }.stored();
    for (job, lack) in [
        (job_requiring("a", "arch != amd64"), "`arch != amd64`"),
        (job_requiring("a", "!arch"), "`!arch`"),
        (job_requiring("a", "name == ''"), "name =="),
        (NewJob { requirements, ..job_for("a") }, "gpu"),
    ] {
        let mut cluster = Cluster::with_pools([with_gpu.clone()]);
        queue(&mut cluster, 5, &job);
        assert_eq!(growth(&cluster), "a+1");
        boot(&mut cluster, 2, "amd64");
        assert_eq!(growth(&cluster), "");
        hand_back(&mut cluster, 2);
        assert_eq!(growth(&cluster), "");
        assert!(why(&cluster).contains("last machine") && why(&cluster).contains(lack), "{}", why(&cluster));
        let refused = WaitExplainer::new(&cluster.state, Timestamp(cluster.now)).refused_jobs();
        assert_eq!(refused["a"].count, 5);

        queue(&mut cluster, 3, &job_for("a"));
        assert_eq!(growth(&cluster), "a+3", "other jobs are not held up");
    }
}

#[test]
fn pool_grows_for_what_its_machines_have_although_its_settings_do_not() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 3, &job_requiring("a", "arch == arm64"));
    assert_eq!(growth(&cluster), "");
    sample(&mut cluster, 2, "arm64");
    assert_eq!(growth(&cluster), "a+3");
}

#[test]
fn next_machine_has_another_name_than_the_last() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    sample(&mut cluster, 2, "amd64");
    queue(&mut cluster, 2, &job_requiring("a", "name == n2"));
    assert_eq!(growth(&cluster), "");
    queue(&mut cluster, 2, &job_requiring("a", "name != n2"));
    assert_eq!(growth(&cluster), "a+2");
}

#[test]
fn waiting_job_has_the_machines_checked_ever_more_rarely() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 5, &job_requiring("a", "arch != amd64"));
    sample(&mut cluster, 2, "amd64");
    for (number, minutes) in [(3, 15), (4, 30), (5, 60), (6, 120)] {
        assert_eq!(growth(cluster.at(START + minutes * MINUTE - 1)), "");
        assert_eq!(growth(cluster.at(START + minutes * MINUTE)), "a+1");
        sample(&mut cluster, number, "amd64");
    }
    sample(&mut cluster, 7, "arm64");
    assert_eq!(growth(&cluster), "a+5");
}

#[test]
fn setting_a_pool_checks_its_machines_and_other_settings_forget_them() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    sample(&mut cluster, 2, "amd64");
    queue(&mut cluster, 5, &job_requiring("a", "arch != amd64"));
    cluster.done(PutPool(pool("a", 1).into()));
    assert_eq!(growth(&cluster), "a+1");
    queue(&mut cluster, 3, &job_requiring("a", "arch == amd64"));
    assert_eq!(growth(&cluster), "a+4");
    cluster.done(PutPool(pool("a", 2).into()));
    assert_eq!(growth(&cluster), "a+1");
}

#[test]
fn odd_machine_does_not_stop_a_pool_but_three_do() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 2, &job_requiring("a", "arch != amd64"));
    sample(&mut cluster, 2, "arm64");
    sample(&mut cluster, 3, "amd64");
    sample(&mut cluster, 4, "amd64");
    assert_eq!(growth(&cluster), "a+2");
    cluster.add_machines("a", &[8, 9]);
    assert_eq!(growth(&cluster), "", "the machines that are starting may suit");
    [8, 9].into_iter().for_each(|number| hand_back(&mut cluster, number));
    sample(&mut cluster, 5, "amd64");
    assert_eq!(growth(&cluster), "");
}

#[test]
fn machine_cannot_change_what_its_pool_has_learned() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    boot(&mut cluster, 2, "amd64");
    (0..3).for_each(|_| announce(&mut cluster, 2, "arm64"));
    hand_back(&mut cluster, 2);
    queue(&mut cluster, 2, &job_requiring("a", "arch == amd64"));
    assert_eq!(growth(&cluster), "a+2");
}

#[test]
fn unfit_machine_is_no_room_and_is_replaced() {
    for absence in [Unavailability::NoOffer, Unavailability::Resting] {
        let mut cluster = Cluster::with_pools([pool("a", 1)]);
        let mut scaler = Scaler::default();
        boot(&mut cluster, 2, "amd64");
        queue(&mut cluster, 1, &job_for("a"));
        let absences = UnavailableNodes::from([(NodeId(2), Unavailability::NoOffer)]);
        assert_eq!(planner::demand(&cluster.state, &absences, Timestamp(START)).pools["a"].unmet_jobs, 1);
        // A short trouble is forgotten, and silence ends none.
        let course = [(0, Some(absence)), (9, None), (10, Some(absence)), (19, Some(Unavailability::Silent))];
        for (second, absence) in course {
            assert_eq!(failures(cluster.at(START + second * 1000), &mut scaler, absence), []);
        }
        let failed = failures(cluster.at(START + 20_000), &mut scaler, Some(absence));
        assert_eq!(failed, [Some("it joined, but cannot work".to_owned())]);
    }
}

#[test]
fn machine_that_becomes_unfit_after_work_is_replaced_without_a_pause() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    let mut scaler = Scaler::default();
    boot(&mut cluster, 2, "amd64");
    queue(&mut cluster, 1, &job_for("a"));
    cluster.place_all();
    start_job_on(&mut cluster, 2);
    let retired = [0, 10_000]
        .map(|millis| failures(cluster.at(START + millis), &mut scaler, Some(Unavailability::NoOffer)));
    assert_eq!(retired, [vec![], vec![None]]);
}

#[test]
fn fit_machine_that_is_given_no_job_fails_at_its_start_timeout() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    let mut scaler = Scaler::default();
    boot(&mut cluster, 2, "amd64");
    queue(&mut cluster, 1, &job_for("a"));
    let retired = [0, 10 * MINUTE].map(|millis| failures(cluster.at(START + millis), &mut scaler, None));
    assert_eq!(retired, [vec![], vec![Some("it took none of the waiting jobs within 10m00s".to_owned())]]);
}

#[test]
fn pause_after_paid_machines_grows_to_hours_until_one_starts_a_job() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 5, &job_for("a"));
    for round in 0..16 {
        boot(&mut cluster, 2 + round, "amd64");
        fail(&mut cluster, 2 + round);
        let end = cluster.now + (5000 << round).min(360 * MINUTE);
        assert_eq!(growth(cluster.at(end - 1)), "", "{round}");
        assert_eq!(growth(cluster.at(end + 1)), "a+1", "{round}");
    }
    boot(&mut cluster, 99, "amd64");
    cluster.place_all();
    assert_eq!(growth(&cluster), "");
    start_job_on(&mut cluster, 99);
    assert_eq!(growth(&cluster), "a+4");
}

#[test]
fn jobs_that_are_lost_before_their_start_cause_no_long_pause() {
    let mut cluster = Cluster::with_pools([pool("a", 1)]);
    queue(&mut cluster, 20, &job_for("a"));
    for number in 2..12 {
        boot(&mut cluster, number, "amd64");
        cluster.place_all();
        report_on(&mut cluster, number, Progress::finished(Outcome::Lost, "cannot fetch an action"));
        fail(&mut cluster, number);
        let end = cluster.now + 5001;
        assert_eq!(growth(cluster.at(end)), "a+1");
    }
}
