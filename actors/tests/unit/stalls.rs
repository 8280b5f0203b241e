//! When a supervisor counts a child as stalled.

use std::time::Duration;

use actors::internals::{STALL_CHECKS, Sample, StallDetector, Verdict};

/// Returns the numbers of the checks, from 1, that find a stall.
fn stalls_in(detector: &mut StallDetector, checks: u32, sample: impl Fn(u32) -> Sample) -> Vec<u32> {
    (1..=checks).filter(|check| matches!(detector.check(sample(*check)), Verdict::Stalled(_))).collect()
}

#[test]
fn child_without_work_or_with_steps_never_stalls() {
    let idle = |_| Sample { steps: 0, is_busy: false };
    assert!(stalls_in(&mut StallDetector::new(None), 100, idle).is_empty());

    let working = |check| Sample { steps: u64::from(check / (STALL_CHECKS - 1)), is_busy: true };
    assert!(stalls_in(&mut StallDetector::new(Some(Duration::ZERO)), 100, working).is_empty());
}

#[test]
fn work_that_arrives_after_a_long_rest_gets_the_full_time() {
    let sample = |check| Sample { steps: 0, is_busy: check > 50 };
    assert_eq!(stalls_in(&mut StallDetector::new(None), 65, sample), [50 + STALL_CHECKS]);
}

#[test]
fn child_with_a_timer_stalls_when_it_does_not_wake() {
    let mut detector = StallDetector::new(Some(Duration::from_secs(5)));
    assert_eq!(stalls_in(&mut detector, 40, |_| Sample { steps: 0, is_busy: false }), [15, 30]);
    assert_eq!(detector.stalls(), 2);

    stalls_in(&mut detector, 20, |check| Sample { steps: check.into(), is_busy: false });
    assert_eq!(detector.stalls(), 0, "a child that works again is forgiven");
}
