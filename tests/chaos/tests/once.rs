//! Effects happen once and tests survive, whatever befalls their node. `fixtures::effects` has the invariants.
//!
//! `TROUPE_SEED` chooses the random history, and `TROUPE_ROUNDS` its length.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use chaos::once::jobs::{
    CANCELLING_TEST, DEPLOYMENT, Job, LATE_SECRET, MIGRATION, OTHER_DEPLOYMENT, QUEUEING, RETRIED,
    SERVICE_READY, SLOW_START, TERRAFORM, TEST,
};
use chaos::once::{Entry, Fault, Pace, Stage, plan};
use chaos::{released, until};
use fixtures::effects::{self, Step};
use rand::prelude::*;

const SHORT_LEASES: &str = "leases = { leader_ms = 5000, node_ms = 3000 }\n";
const BEYOND_THE_LEASE: Duration = Duration::from_millis(5500);

const ALL_JOBS: [Job; 8] =
    [TEST, CANCELLING_TEST, LATE_SECRET, MIGRATION, TERRAFORM, RETRIED, DEPLOYMENT, OTHER_DEPLOYMENT];
const ALL_FAULTS: [Fault; 9] = [
    Fault::Crash,
    Fault::Kill,
    Fault::Pause,
    Fault::Partition,
    Fault::Restart,
    Fault::PeersAway,
    Fault::Restore { keeps_lock_file: true, keeps_jobs: false },
    Fault::Restore { keeps_lock_file: true, keeps_jobs: true },
    Fault::Restore { keeps_lock_file: false, keeps_jobs: false },
];

/// `binary` is None for this build.
async fn start(peers: usize, binary: Option<PathBuf>, jobs: &[Job]) -> Stage {
    let mut plan = plan(peers, binary);
    plan.more += SHORT_LEASES;
    Stage::start(&plan, jobs).await
}

fn assert_invariants(jobs: &[effects::Job]) {
    assert_eq!(effects::check(jobs), [], "{jobs:#?}");
}

/// Returns the number of a job's attempts, and whether it has succeeded.
fn result(jobs: &[effects::Job], wanted: Job) -> (usize, bool) {
    let job = jobs.iter().find(|job| job.name.split(' ').next() == Some(wanted.key)).unwrap();
    (job.attempts, !job.has_failed_by_fault)
}

async fn restart_the_only_machine(binary: Option<PathBuf>) -> Vec<effects::Job> {
    let mut stage = start(1, binary, &[LATE_SECRET, MIGRATION, TERRAFORM, RETRIED]).await;
    stage.push_to(0, 4).await;

    stage.suffer(Fault::Crash, 0, Duration::ZERO).await;
    stage.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_migration_and_terraform_do_not_run_again() {
    let jobs = restart_the_only_machine(None).await;

    assert_invariants(&jobs);
    assert_eq!([MIGRATION, TERRAFORM].map(|job| result(&jobs, job)), [(1, false); 2], "{jobs:#?}");
    assert_eq!([LATE_SECRET, RETRIED].map(|job| result(&jobs, job)), [(2, true); 2], "{jobs:#?}");
}

/// Takes the only node away for longer than its lease, while each job is in its first step.
async fn outlast_the_lease(binary: Option<PathBuf>, fault: Fault, jobs: &[Job]) -> Vec<effects::Job> {
    let mut stage = start(1, binary, jobs).await;
    stage.push_to(0, jobs.len()).await;

    stage.suffer(fault, 0, BEYOND_THE_LEASE).await;
    stage.until_recovered(0).await;
    stage.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_node_keeps_its_deployment_after_a_pause() {
    let jobs = outlast_the_lease(None, Fault::PauseMachine, &[DEPLOYMENT, QUEUEING]).await;

    assert_invariants(&jobs);
    assert_eq!([DEPLOYMENT, QUEUEING].map(|job| result(&jobs, job)), [(1, true); 2], "{jobs:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn test_with_cancel_in_progress_survives_a_slow_restart() {
    let jobs = outlast_the_lease(None, Fault::Restart, &[TEST, CANCELLING_TEST]).await;

    assert_invariants(&jobs);
    assert_eq!([TEST, CANCELLING_TEST].map(|job| result(&jobs, job)), [(1, true); 2], "{jobs:#?}");
}

async fn stop_a_deployment_before_its_first_step(binary: Option<PathBuf>) -> Vec<effects::Job> {
    let mut stage = start(1, binary, &[SLOW_START]).await;
    stage.push().await;

    let cluster = &stage.cluster;
    let node = &cluster.nodes[0];
    let containers = || cluster.docker().running(&cluster.ids());
    until("the service runs", async || containers().pop()).await;
    stage.command(&["drain", &node.name, "--now", "--wait"]).await;
    stage.command(&["drain", "--off", &node.name]).await;

    stage.ledger.set_pace(Pace::FINISH);
    until("the run has ended", async || {
        for container in containers() {
            cluster.docker().lines(&["exec", &container, "touch", SERVICE_READY]);
        }
        node.try_get("/v1/runs?outcome=open").await?["items"].as_array()?.is_empty().then_some(())
    })
    .await;
    stage.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_that_is_stopped_before_its_first_step_is_tried_again() {
    let jobs = stop_a_deployment_before_its_first_step(None).await;

    assert_invariants(&jobs);
    assert_eq!(result(&jobs, SLOW_START), (2, true), "{jobs:#?}");
}

async fn cut_a_follower_off(binary: Option<PathBuf>) -> Vec<effects::Job> {
    let mut stage = start(3, binary, &[LATE_SECRET, DEPLOYMENT, OTHER_DEPLOYMENT]).await;
    let (node, _) = stage.cluster.others(stage.cluster.leader().await);
    stage.push_to(node, 2).await;

    // Both attempts of the test now come to the step with the secret.
    stage.begin(Fault::Partition, node).await;
    stage.ledger.until_running_again(LATE_SECRET, Step::Check).await;
    stage.ledger.set_pace(Pace::HOLD_EFFECTS);
    stage.ledger.until_running_again(LATE_SECRET, Step::Effect).await;

    let has_begun = |entries: &[Entry], job: Job| entries.iter().any(|entry| entry.job == job.key);
    let have_begun =
        |entries: &[Entry]| has_begun(entries, DEPLOYMENT) && has_begun(entries, OTHER_DEPLOYMENT);
    stage.ledger.until("the next deployment has begun", have_begun).await;

    stage.end(Fault::Partition, node);
    stage.until_recovered(node).await;
    stage.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_cut_off_gets_no_mark_and_leaves_its_lock_in_time() {
    let jobs = cut_a_follower_off(None).await;

    assert_invariants(&jobs);
    assert!(result(&jobs, LATE_SECRET).1, "{jobs:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_the_faults_of_release_0_6() {
    let binary = || Some(released::binary(released::SIXTH).unwrap());
    let assert_broken = |number: &str, jobs: Vec<effects::Job>| {
        let broken = BTreeSet::from_iter(effects::check(&jobs).iter().map(|violation| violation.number));
        assert!(broken.contains(number), "{number} is not among {broken:?}: {jobs:#?}");
    };

    assert_broken("E-1", restart_the_only_machine(binary()).await);
    assert_broken("E-1", cut_a_follower_off(binary()).await);
    assert_broken("E-3", stop_a_deployment_before_its_first_step(binary()).await);
    assert_broken("E-5", outlast_the_lease(binary(), Fault::PauseMachine, &[DEPLOYMENT]).await);
    assert_broken("E-6", outlast_the_lease(binary(), Fault::Restart, &[CANCELLING_TEST]).await);
}

/// Each round has all kinds of jobs, and one fault. The default length has each fault once.
#[tokio::test(flavor = "multi_thread")]
async fn random_faults_repeat_no_effect_and_fail_no_test() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seed = number("TROUPE_SEED").unwrap_or(1);
    let rounds = number("TROUPE_ROUNDS").map_or(ALL_FAULTS.len(), |rounds| rounds as usize);
    let mut random = StdRng::seed_from_u64(seed);
    let mut faults = ALL_FAULTS;
    faults.shuffle(&mut random);

    let mut stage = start(3, None, &ALL_JOBS).await;
    for fault in faults.into_iter().cycle().take(rounds) {
        let node = random.random_range(0..3);
        let mut draw_time = |most_millis| Duration::from_millis(random.random_range(0..most_millis));
        let pace = Pace { checks: Some(draw_time(8000)), effects: Some(draw_time(12_000)) };
        let delay = draw_time(3000);
        let length = draw_time(12_000);
        println!("seed {seed}: {fault:?} of node {node} after {delay:?} for {length:?}, with {pace:?}");

        // The fault may hit the other jobs while they start.
        stage.ledger.set_pace(Pace::HOLD);
        stage.push_to(node, ALL_JOBS.len() / 2).await;
        stage.ledger.set_pace(pace);
        tokio::time::sleep(delay).await;

        stage.suffer(fault, node, length).await;
        stage.until_recovered(node).await;
        assert_invariants(&stage.finish().await);
    }
}
