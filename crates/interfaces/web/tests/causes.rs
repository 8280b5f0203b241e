//! Grouping the failures of a run by their cause.

use web::internals::run::{Symptom, Values, group};

/// Groups one message of each job, whose matrix has one value.
fn count_causes(jobs: [(&str, &str); 2]) -> usize {
    let values = jobs.map(|(value, _)| Values::from([("key".to_owned(), value.to_owned())]));
    let symptom = |job: usize| Symptom { job, test: None, message: jobs[job].1, matrix: &values[job] };
    group(vec![symptom(0), symptom(1)]).len()
}

#[test]
fn times_and_matrix_values_make_no_new_cause() {
    for jobs in [
        [("a", "12:00:01 gave up after 3.1s"), ("b", "12:00:09 gave up after 2.95s")],
        [("3.9", "/lib/python3.9/a.py is missing"), ("3.12", "/lib/python3.12/a.py is missing")],
        [("1", "expected 1"), ("2", "expected 1")],
        [("", "no /tmp/x1/out"), ("ü", "no /tmp/y2/out")],
    ] {
        assert_eq!(count_causes(jobs), 1, "{jobs:?}");
    }
}

#[test]
fn other_numbers_and_paths_make_a_new_cause() {
    for jobs in [
        [("a", "expected 200, got 404"), ("b", "expected 200, got 500")],
        [("1", "error E1"), ("2", "error E2")],
        [("a", "src/one.c is missing"), ("b", "src/two.c is missing")],
        [("a", "localhost:5432 refused"), ("b", "localhost:6379 refused")],
    ] {
        assert_eq!(count_causes(jobs), 2, "{jobs:?}");
    }
}
