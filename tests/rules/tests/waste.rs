//! Failing schedules, commits that are built twice, and the hours in which people wait.

use std::sync::Arc;

use cluster_state::{HourlyWait, TwinBuilds, WasteTally};
use domain::Outcome::{Failed, Succeeded, TimedOut};
use domain::{
    DeliveryId, Event, EventKind, NewJob, NewRun, Outcome, Schedule, Timestamp, Triggers, TrustLevel,
    VerifiedFacts,
};
use state_machine::{Command, Tick};

use crate::support::{Cluster, REPO, expanded, job, run};

const MINUTE: u64 = 60_000;
const PATH: &str = "ci.yml";
const NIGHTLY: &str = "0 2 * * *";
const HOURLY: &str = "0 * * * *";

fn tally(cluster: &Cluster) -> WasteTally {
    let mut tally = WasteTally::default();
    let runs = Vec::from_iter(cluster.state.runs.iter());
    for (id, run) in runs.into_iter().rev() {
        tally.add(&cluster.state, *id, run, Timestamp(cluster.now));
    }
    tally
}

fn work_for_a_minute(cluster: &mut Cluster, id: u128, outcome: Outcome) {
    cluster.start(job(id, 0));
    cluster.now += MINUTE;
    cluster.finish(job(id, 0), outcome);
}

fn set_schedules(cluster: &mut Cluster, crons: &[&str]) {
    let schedules = crons.iter().map(|cron| Schedule {
        path: PATH.to_owned(),
        cron: (*cron).to_owned(),
        zone: String::new(),
        last: Timestamp(0),
    });
    let triggers = Triggers {
        git_ref: "refs/heads/main".to_owned(),
        schedules: schedules.collect(),
        ..Triggers::default()
    };
    cluster.event(Event::new(EventKind::Push), Vec::new(), Some(triggers));
}

fn run_schedule(cluster: &mut Cluster, cron: &str, outcome: Outcome) {
    let id = 1000 + cluster.state.runs.len() as u128;
    cluster.now += MINUTE;
    let tick = Tick {
        id: DeliveryId(id),
        repo: REPO,
        path: PATH.to_owned(),
        cron: cron.to_owned(),
        zone: String::new(),
        due: Timestamp(cluster.now),
    };
    cluster.reply(tick.into());
    let new = NewRun { path: PATH.to_owned(), ..run(id, vec![NewJob::named("test")]) };
    cluster.expand(DeliveryId(id), vec![new], None);
    cluster.now += MINUTE;
    work_for_a_minute(cluster, id, outcome);
}

#[test]
fn schedule_is_named_from_its_third_failure_in_a_row_until_it_is_removed() {
    let mut cluster = Cluster::new();
    set_schedules(&mut cluster, &[NIGHTLY, HOURLY]);
    for outcome in [Failed, Succeeded, Failed, TimedOut, Failed] {
        assert_eq!(tally(&cluster).failing_schedules().count(), 0);
        run_schedule(&mut cluster, NIGHTLY, outcome);
        run_schedule(&mut cluster, HOURLY, Succeeded);
    }
    let found = tally(&cluster);
    let failing =
        found.failing_schedules().map(|(_, cron, streak)| (cron, streak.runs, streak.machine_millis));
    assert_eq!(Vec::from_iter(failing), [(NIGHTLY, 3, 3 * MINUTE)]);
    assert!(found.waiting_hours().is_empty(), "nobody waits for a schedule");

    set_schedules(&mut cluster, &[HOURLY]);
    assert_eq!(tally(&cluster).failing_schedules().count(), 0);
}

#[test]
fn twin_is_the_same_job_and_commit_on_an_unprotected_branch() {
    let mut cluster = Cluster::new();
    for (id, kind, git_ref, level, commit, key) in [
        (1, EventKind::PullRequest, "refs/pull/1/head", TrustLevel::Branch, "a", "test"),
        (2, EventKind::Push, "refs/heads/main", TrustLevel::ProtectedRef, "a", "test"),
        (3, EventKind::Push, "refs/tags/v1", TrustLevel::Branch, "a", "test"),
        (4, EventKind::Push, "refs/heads/other", TrustLevel::Branch, "b", "test"),
        (5, EventKind::Push, "refs/heads/preview", TrustLevel::Branch, "a", "preview"),
        (6, EventKind::Push, "refs/heads/change", TrustLevel::Branch, "a", "test"),
    ] {
        assert!(tally(&cluster).twin_builds().is_empty(), "before run {id}");
        let delivery = cluster.accept(id, Event::new(kind));
        let runs = vec![run(id, vec![NewJob::named(key)])];
        let mut command = expanded(cluster.assign(delivery), runs, None, None);
        let Command::ExpandDelivery(expansion) = &mut command else { panic!("{command:?}") };
        commit.clone_into(&mut expansion.commit);
        git_ref.clone_into(&mut expansion.git_ref);
        *expansion.verified = Some(Arc::new(VerifiedFacts { level, ..VerifiedFacts::none() }));
        cluster.done(command);
        work_for_a_minute(&mut cluster, id, Succeeded);
    }
    let twins = Vec::from_iter(tally(&cluster).twin_builds().into_values());
    assert_eq!(twins, [TwinBuilds { commits: 1, machine_millis: MINUTE }]);
}

#[test]
fn waits_are_split_at_the_hour_and_count_once_for_a_run() {
    let mut cluster = Cluster::new();
    cluster.now = 57 * MINUTE;
    cluster.push(vec![run(1, vec![NewJob::named("placed"), NewJob::named("queued")])]);
    cluster.now += 1000;
    assert!(tally(&cluster).waiting_hours().is_empty());
    cluster.now = 61 * MINUTE;
    work_for_a_minute(&mut cluster, 1, Succeeded);
    let wait = |minutes: u64| HourlyWait { runs: 1, millis: minutes * MINUTE };
    assert_eq!(Vec::from_iter(tally(&cluster).waiting_hours()), [(&0, &wait(3)), (&1, &wait(2))]);
}
