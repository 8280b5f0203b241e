//! What waits for a person after a restore, what a drill refuses, and how many run numbers are skipped.

use cluster_state::invariants::check_state;
use cluster_state::{ClusterState, RefMove};
use domain::limits::DAY_MILLIS;
use domain::{ClusterId, Concurrency, JobState, NewJob, NewRun, Outcome, RunId, Timestamp, Triggers};
use state_machine::{ApproveRun, ContinueRunNumbers, MoveRefs, RestoreOptions, ReviewJob, RunNumberGaps};

use crate::support::{Cluster, NODE, REPO, accept, job, push_to_main, put_environment, run, submit};

pub fn restore(cluster: &mut Cluster, is_drill: bool) {
    cluster.now += 3_600_000;
    let at = Timestamp(cluster.now);
    state_machine::prepare_restore(
        &mut cluster.state,
        cluster.index,
        NODE,
        &RestoreOptions { at, is_drill, ..Default::default() },
    );
    cluster.index += 1;
    state_machine::recover(&mut cluster.state, cluster.index, at, ClusterId(2), NODE, &[]);
    assert_eq!(check_state(&cluster.state), Ok(()));
}

fn group() -> Concurrency {
    Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: false,
        queue_all: false,
        may_cancel: false.into(),
    }
}

fn deployment(id: u128) -> Vec<NewRun> {
    vec![run(id, vec![NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") }])]
}

#[test]
fn unsafe_jobs_wait_without_blocking_newer_ones_until_their_run_is_approved() {
    let mut cluster = Cluster::new();
    let grouped = || NewJob { concurrency: Some(group()), ..NewJob::named("publish") };
    cluster.push(vec![run(1, vec![NewJob::named("test"), grouped()])]);
    restore(&mut cluster, false);
    assert_eq!(cluster.states(1), [JobState::Queued, JobState::Held]);
    cluster.push(vec![run(2, vec![grouped()])]);
    cluster.finish(job(2, 0), Outcome::Succeeded);
    assert_eq!(cluster.states(1), [JobState::Queued, JobState::Held]);
    cluster.done(ApproveRun { run: RunId(1), sender: "ada".to_owned() });
    assert_eq!(cluster.states(1), [JobState::Queued; 2]);
}

#[test]
fn approval_from_before_the_backup_is_asked_for_again() {
    let mut cluster = Cluster::new();
    cluster.done(put_environment("live", true, None));
    cluster.push(deployment(1));
    let approve = || ReviewJob::new(job(1, 0), true, "ada".to_owned());
    cluster.done(approve());
    restore(&mut cluster, false);
    cluster.done(ApproveRun { run: RunId(1), sender: "bob".to_owned() });
    assert_eq!(cluster.states(1), [JobState::Held]);
    cluster.done(approve());
    assert_eq!(cluster.states(1), [JobState::Queued]);
}

#[test]
fn pending_pushes_and_those_of_the_first_comparison_wait() {
    let mut cluster = Cluster::new();
    cluster.state.repos.update(&REPO, |repo| *repo.poll_seconds = 60);
    let pending = cluster.accept(101, push_to_main());
    restore(&mut cluster, false);
    cluster.expand(pending, deployment(1), None);
    let find = |cluster: &mut Cluster, id: u128| {
        let event = domain::Event { commit: id.to_string(), ..push_to_main() };
        cluster.reply(accept(id, &format!("git:feed-{id}"), id as u8, event));
        cluster.expand(domain::DeliveryId(id), deployment(id), None);
    };
    find(&mut cluster, 2);
    cluster.done(MoveRefs { repo: REPO, moves: vec![RefMove::end_of_catching_up()], deliveries: Vec::new() });
    find(&mut cluster, 3);
    assert_eq!(
        [1, 2, 3].map(|run| cluster.states(run)[0]),
        [JobState::Held, JobState::Held, JobState::Queued]
    );
}

#[test]
fn missed_schedule_and_follower_of_an_open_run_wait() {
    let mut cluster = Cluster::new();
    let schedule =
        domain::Schedule { path: "s".into(), cron: "c".into(), zone: "".into(), last: Timestamp(0) };
    let follow = domain::WorkflowRunTrigger {
        path: "f".into(),
        workflows: vec!["ci".into()],
        requested: false,
        completed: true,
    };
    let triggers = Triggers { schedules: [schedule].into(), follows: [follow].into(), ..Triggers::default() };
    cluster.event(push_to_main(), vec![run(1000, vec![NewJob::named("build")])], Some(triggers));
    restore(&mut cluster, false);
    let expand = |cluster: &mut Cluster, id| {
        cluster.expand(*cluster.state.pending_deliveries.first().unwrap().0, deployment(id), None);
        cluster.states(id)[0]
    };
    cluster.done(ApproveRun { run: RunId(1000), sender: "ada".to_owned() });
    cluster.finish(job(1000, 0), Outcome::Succeeded);
    assert_eq!(expand(&mut cluster, 2000), JobState::Held);
    for (id, due, expected) in
        [(3000, cluster.now - 1, JobState::Held), (4000, cluster.now + 1, JobState::Queued)]
    {
        let tick = state_machine::Tick {
            id: domain::DeliveryId(id),
            repo: REPO,
            path: "s".into(),
            cron: "c".into(),
            zone: "".into(),
            due: Timestamp(due),
        };
        cluster.reply(tick.into());
        assert_eq!(expand(&mut cluster, id), expected);
    }
}

#[test]
fn drill_takes_and_places_no_work_until_it_is_restored_in_earnest() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("test")])]);
    restore(&mut cluster, true);
    assert!(!cluster.try_place(job(1, 0)));
    assert!(cluster.refused(submit(run(2, vec![NewJob::named("a")]))).contains("a drill"));
    restore(&mut cluster, false);
    cluster.place(job(1, 0));
}

#[test]
fn rollback_after_a_rejected_deployment_waits_too() {
    let mut cluster = Cluster::new();
    let mut runs = deployment(1);
    runs[0].jobs.push(NewJob {
        needs: vec![0],
        condition: domain::Condition::Failure,
        ..NewJob::named("rollback")
    });
    restore(&mut cluster, false);
    let state_machine::Command::AcceptDelivery(fetched) = accept(1, "github:1", 1, push_to_main()) else {
        panic!()
    };
    cluster.reply(state_machine::AcceptPossibleRepeat(fetched.into()).into());
    cluster.expand(domain::DeliveryId(1), runs, None);
    cluster.done(ReviewJob::new(job(1, 0), false, "ada".to_owned()));
    assert_eq!(cluster.states(1), [JobState::Finished(Outcome::Failed), JobState::Held]);
}

const BUSY_RUNS_PER_DAY: u64 = 100;

/// Has two days of runs of `busy.yml`, and one run of `quiet.yml`, which has brought a high number from another CI.
fn backup() -> ClusterState {
    let mut cluster = Cluster::new();
    cluster.done(ContinueRunNumbers { repo: REPO, path: "quiet.yml".to_owned(), last: 30_000 });
    for number in 0..=2 * BUSY_RUNS_PER_DAY {
        let path = if number == 0 { "quiet.yml" } else { "busy.yml" }.to_owned();
        cluster.now += DAY_MILLIS / BUSY_RUNS_PER_DAY;
        cluster.push(vec![NewRun { path, ..run(u128::from(number) + 1, vec![NewJob::named("test")]) }]);
    }
    cluster.state
}

fn restored(backup: &ClusterState, age_millis: u64) -> ClusterState {
    let run_number_gaps = RunNumberGaps::estimate(backup, age_millis);
    let options =
        RestoreOptions { at: backup.now.plus_millis(age_millis), run_number_gaps, ..Default::default() };
    let mut state = backup.clone();
    state_machine::prepare_restore(&mut state, 1, NODE, &options);
    state
}

fn skipped(backup: &ClusterState, age_millis: u64, path: &str) -> u64 {
    restored(backup, age_millis).next_workflow_run_number(REPO, path)
        - backup.next_workflow_run_number(REPO, path)
}

#[test]
fn gap_of_a_workflow_covers_its_own_runs_and_stays_small() {
    let backup = backup();
    let next_of_repo = |state: &ClusterState| state.repos.get(&REPO).unwrap().next_number;
    for days in [0, 1, 4, 14] {
        let age = days * DAY_MILLIS;
        let [quiet, busy, new] = ["quiet.yml", "busy.yml", "new.yml"].map(|path| skipped(&backup, age, path));
        assert!((1000..6000).contains(&quiet), "{days} days: {quiet}");
        assert!((quiet + days * BUSY_RUNS_PER_DAY..9000).contains(&busy), "{days} days: {busy}");
        assert_eq!([new, RunNumberGaps::estimate(&backup, age).largest_of_workflows()], [busy; 2]);

        let state = restored(&backup, age);
        assert!(next_of_repo(&state) >= next_of_repo(&backup) + busy);
        assert!((1000..=quiet).contains(&state.ad_hoc_number));
    }
}

#[test]
fn later_restore_of_one_backup_passes_the_numbers_of_the_first() {
    let backup = backup();
    for days in [0, 1, 14] {
        let first = days * DAY_MILLIS;
        let second = first + DAY_MILLIS / 24;
        let room = |path| skipped(&backup, second, path) - skipped(&backup, first, path);
        assert!(room("quiet.yml") >= 5, "{days} days");
        assert!(room("busy.yml") >= 5 + BUSY_RUNS_PER_DAY / 24, "{days} days");
    }
}

#[test]
fn gap_of_one_restore_does_not_widen_that_of_the_next() {
    let backup = backup();
    let next_backup = restored(&backup, 14 * DAY_MILLIS);
    assert_eq!(skipped(&next_backup, DAY_MILLIS, "busy.yml"), skipped(&backup, DAY_MILLIS, "busy.yml"));
}

#[test]
fn given_gap_holds_for_every_workflow() {
    let mut state = backup();
    let options = RestoreOptions { run_number_gaps: RunNumberGaps::fixed(7), ..Default::default() };
    state_machine::prepare_restore(&mut state, 1, NODE, &options);
    let next = ["quiet.yml", "busy.yml", "new.yml"].map(|path| state.next_workflow_run_number(REPO, path));
    assert_eq!(next, [30_009, 208, 8]);
}

#[test]
fn gap_covers_the_working_days_whose_runs_have_left_the_state() {
    let mut cluster = Cluster::new();
    let jobs = ["lint", "test"].map(NewJob::named).into();
    cluster.push(vec![NewRun { path: "busy.yml".to_owned(), ..run(1, jobs) }]);
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.finish(job(1, 1), Outcome::Succeeded);
    let key = cluster.state.usage.iter().map(|(key, _)| key.clone()).next().expect("the run has used a node");

    // These are 5,000 runs of two jobs on each of twenty days.
    cluster.state.usage.update(&key, |usage| usage.attempts = 200_000);

    let gap = skipped(&cluster.state, DAY_MILLIS, "busy.yml");
    assert!((10_000..20_000).contains(&gap), "{gap}");
}
