//! Runs and jobs in the words of `gh`.

use api_model::dto::{JobView, RunView};
use client::internals::gh_runs::{FIELDS, describe_run, job_number, run_of_job_number, status};

use crate::samples;

#[test]
fn job_number_leads_to_its_run_and_differs_between_repositories() {
    let run = samples::run(12, None);
    let elsewhere = RunView { number: 12, ..samples::run(13, None) };
    assert_eq!(run_of_job_number(&job_number(&run, 65_535).to_string()), Some(12));
    assert_ne!(job_number(&run, 0), job_number(&elsewhere, 0));
}

#[test]
fn run_has_every_field() {
    let described = describe_run(&samples::run(1, None), "");
    assert_eq!(Vec::from_iter(described.as_object().unwrap().keys()), FIELDS);
}

#[test]
fn open_run_takes_its_status_from_its_jobs() {
    let built = JobView { attempts: 1, ..samples::job("build", "finished") };
    let review = JobView { environment: Some("production".to_owned()), ..samples::job("deploy", "held") };
    let queued = samples::job("test", "queued");
    for (jobs, expected) in [
        (vec![queued.clone()], "queued"),
        (vec![built.clone(), queued], "in_progress"),
        (vec![built, review], "waiting"),
    ] {
        assert_eq!(status(&RunView { jobs, ..samples::run(1, None) }), expected);
    }
}
