//! When a job is retried, and how long it waits.

use domain::{Outcome, Retry};

#[test]
fn a_job_waits_twice_as_long_each_time_and_never_longer_than_the_limit() {
    let retry = Retry { backoff_seconds: 30, failed: true, ..Retry::only_on_loss(3) };
    let waits: Vec<_> = (1..=9).map(|failures| retry.backoff_millis(failures) / 1000).collect();
    assert_eq!(waits, [30, 60, 120, 240, 480, 960, 1920, 3600, 3600]);
    assert_eq!(Retry::default().backoff_millis(3), 0);
}

#[test]
fn only_requested_outcomes_are_retried_up_to_the_limit() {
    let retry = Retry { timed_out: true, ..Retry::only_on_loss(2) };
    for (outcome, counted, again) in [
        (Outcome::TimedOut, 1, true),
        (Outcome::TimedOut, 2, false),
        (Outcome::Lost, 1, true),
        (Outcome::Failed, 1, false),
        (Outcome::Cancelled, 1, false),
    ] {
        assert_eq!(retry.should_retry(outcome, counted), again, "{outcome:?} after {counted}");
    }
}
