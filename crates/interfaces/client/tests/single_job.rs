//! Reducing a workflow file to one job and the jobs that it needs.

use client::internals::single_job::{ReduceError, reduce};

const FILE: &str = "on: push\njobs:\n  a:\n    runs-on: x\n    steps: [{run: echo a}]\n\n  # of b\n  b:\n    needs: a\n    \
                    runs-on: x\n    steps:\n      - run: |\n          echo b\n  c:\n    runs-on: x\n    steps: [{run: echo c}]\n\
                    env:\n  X: y\n";

fn cut(text: &str, job: &str) -> Result<String, ReduceError> {
    let (model, wrong) = workflow::read(text.as_bytes());
    assert_eq!(wrong, []);
    reduce(text, &model.unwrap(), job)
}

#[test]
fn what_a_job_needs_stays_and_every_line_keeps_its_number() {
    for (job, kept) in [("a", vec!["a"]), ("b", vec!["a", "b"]), ("c", vec!["c"])] {
        let found = cut(FILE, job).unwrap();
        let (model, wrong) = workflow::read(found.as_bytes());
        assert_eq!(wrong, [], "{found}");
        let model = model.unwrap();
        let ids: Vec<_> = model.jobs.iter().map(|job| job.id.value.as_str()).collect();
        assert_eq!(ids, kept);
        assert!(found.ends_with("env:\n  X: y\n"), "{found}");
        let same = |(old, new): (&str, &str)| new.is_empty() || old == new;
        assert!(FILE.lines().zip(found.lines()).all(same), "{found}");
        assert_eq!(FILE.lines().count(), found.lines().count());
    }
}

#[test]
fn a_job_that_is_not_there_and_jobs_on_one_line_are_said() {
    assert_eq!(cut(FILE, "d"), Err(ReduceError::NoSuchJob(["a", "b", "c"].map(str::to_owned).into())));
    let flow = "on: push\njobs: {a: {runs-on: x, steps: [{run: a}]}, b: {runs-on: x, steps: [{run: b}]}}\n";
    assert_eq!(cut(flow, "a"), Err(ReduceError::FlowStyle));
}
