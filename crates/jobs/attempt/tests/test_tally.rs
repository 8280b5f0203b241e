//! Counting a job's tests.

use attempt::internals::test_tally::Tally;
use diagnosis::{TestCase, TestStatus};
use domain::{Outcome, StepResult, TestFailure, Timestamp};

fn case(name: &str, status: TestStatus, millis: u32) -> TestCase {
    let message = format!("{name} is wrong");
    let details = "at a.js:1".to_owned();
    TestCase { name: name.to_owned(), status, millis, message, location: None, details }
}

#[test]
fn tests_are_the_only_cause_if_the_one_failed_step_has_reported_them_all() {
    let step = |start: u64, outcome| StepResult {
        exit_code: Some(1),
        signal: None,
        name: String::new(),
        outcome: Some(outcome),
        started_at: Timestamp(start),
        finished_at: Timestamp(start + 1000),
    };
    let are_only_cause = |failures: usize, steps: &[StepResult]| {
        let mut tally = Tally::default();
        (0..failures).for_each(|_| tally.add(case("a", TestStatus::Failed, 0), Timestamp(1500)));
        tally.fingerprints(steps, false).is_some_and(|tests| tests.are_only_cause)
    };
    let counts = [0, 1, 20, 21].map(|failures| are_only_cause(failures, &[step(1000, Outcome::Failed)]));
    assert_eq!(counts, [false, true, true, false]);
    assert!(!are_only_cause(1, &[step(1000, Outcome::Failed), step(2000, Outcome::Failed)]));
    assert!(!are_only_cause(1, &[step(1000, Outcome::Succeeded), step(2000, Outcome::Failed)]));
    assert!(!are_only_cause(1, &[step(0, Outcome::Failed), step(1000, Outcome::Succeeded)]));
    assert!(!are_only_cause(1, &[step(1000, Outcome::TimedOut)]));
}

#[test]
fn all_tests_are_counted_and_few_are_kept() {
    let mut tally = Tally::default();
    for number in 0..4000 {
        let status = [TestStatus::Failed, TestStatus::Passed][number as usize % 2];
        tally.add(case(&format!("t{number}"), status, number), Timestamp(1));
    }
    tally.add(case("retried", TestStatus::Flaky, 0), Timestamp(1));
    let (summary, results) = tally.finish().unwrap();
    assert_eq!(
        (summary.passed, summary.failed, summary.flaky, &*summary.first_failed),
        (2000, 2000, 1, "t0")
    );
    assert_eq!(
        (results.failed.len(), results.slowest.len(), &results.flaky[..]),
        (1000, 20, &["retried".to_owned()][..])
    );
    assert_eq!(results.slowest[..2], [("t3999".to_owned(), 3999), ("t3998".to_owned(), 3998)]);
    assert_eq!((&*results.failed[0].message, &*results.failed[0].details), ("t0 is wrong", "at a.js:1"));
    assert_eq!(results.failed[100], TestFailure { name: "t200".to_owned(), ..TestFailure::default() });
    assert_eq!(Tally::default().finish(), None);
}
