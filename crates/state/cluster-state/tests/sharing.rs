//! Equal parts of records are held in memory once.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    Condition, Event, EventKind, Job, JobDefinition, JobId, JobState, KeyRecord, KeyTarget, Labels,
    Resources, Retry, Run, RunId, RunKind, Timestamp, share,
};

/// A job as decoded from a snapshot, with its own copy of everything.
fn job(key: &str) -> Job {
    let kind = JobDefinition {
        key: key.into(),
        name: key.into(),
        group: None,
        form: domain::JobForm::Job,
        may_fail: false,
        concurrency: None,
        priority: 0,
        condition: Condition::Success,
        survives_cancel: false,
        retry: Retry::only_on_loss(3),
        spread: false,
        requirements: None.into(),
        image: None.into(),
        environment: None,
        labels: Labels::from_iter(["linux"]),
        resources: Resources::default(),
        needs: Arc::new([]),
        sizing: Default::default(),
        closed_pools: None.into(),
        is_of_fork: false.into(),
        needed_release: None.into(),
        network: None.into(),
        needs_network_guard: false.into(),
        effects: Default::default(),
        has_empty_environment: false.into(),
        is_hidden: false.into(),
        mapping: None.into(),
    };
    Job { state: JobState::Queued, ..Job::new(kind) }
}

fn run(number: u64, jobs: u16) -> Run {
    let event = Event { sender: "someone".to_owned(), ..Event::new(EventKind::AdHoc) };
    let kind = RunKind {
        repo: None,
        delivery: None,
        rerun_of: None,
        rerun_by: None,
        name: "a run".into(),
        title: "".into(),
        path: "".into(),
        event: Arc::new(event),
        jobs,
        declared: jobs,
        concurrency: None,
        error: None,
        has_github_id_and_paths: false.into(),
        rollback: None.into(),
    };
    Run { number, open_jobs: jobs, created_at: Timestamp(number), ..Run::new(kind) }
}

#[test]
fn equal_values_are_kept_once_and_nothing_else_changes() {
    let mut first: Arc<str> = "a job".into();
    let second: Arc<str> = "a job".into();
    let third: Arc<str> = "another".into();
    assert!(!share(&mut first, &third) && !Arc::ptr_eq(&first, &third));
    assert!(share(&mut first, &second) && Arc::ptr_eq(&first, &second));
}

#[test]
fn runs_and_jobs_share_their_kinds_or_what_is_alike_in_them() {
    let mut state = ClusterState::default();
    for number in 1..=3 {
        let id = RunId(u128::from(number));
        // The last run has a different number of jobs, so its kind differs. Its name does not.
        state.put_run(id, run(number, if number == 3 { 1 } else { 2 }));
        state.put_job(JobId { run: id, index: 0 }, job("build"));
        state.put_job(JobId { run: id, index: 1 }, job("test"));
    }
    let runs: Vec<_> = state.runs.iter().map(|(_, run)| run).collect();
    assert_eq!((runs[0], runs[2]), (&run(1, 2), &run(3, 1)));
    assert!(Arc::ptr_eq(&runs[0].kind, &runs[1].kind) && !Arc::ptr_eq(&runs[1].kind, &runs[2].kind));
    assert!(Arc::ptr_eq(&runs[1].name, &runs[2].name) && Arc::ptr_eq(&runs[1].event, &runs[2].event));
    let jobs: Vec<_> = state.jobs.iter().map(|(_, job)| job).collect();
    assert!(jobs[0].labels.is_shared_with(&jobs[1].labels));
    for (number, other) in jobs.iter().enumerate().skip(2) {
        assert!(Arc::ptr_eq(&jobs[number % 2].kind, &other.kind));
        assert_eq!(**other, job(if number % 2 == 0 { "build" } else { "test" }));
    }
}

#[test]
fn key_ages_share_the_text_of_keys() {
    let mut state = ClusterState::default();
    let key: Arc<str> = "a key".into();
    let copy: Arc<str> = "a key".into();
    let record = KeyRecord { target: KeyTarget::Run(RunId(1)), digest: [0; 32], at: Timestamp(1) };
    state.keys.insert(Arc::clone(&key), record);
    state.put_key_age((Timestamp(1), copy), ());
    let by_age: Vec<_> = state.key_ages.iter().map(|((_, key), ())| key).collect();
    assert!(by_age.len() == 1 && Arc::ptr_eq(by_age[0], &key));
}
