//! When a shortcut is dropped because it is slow.

use shortcuts::payoff::{Payoff, SLOW_RUNS, Usage};

/// Plays a miss and then 50 runs, whose times depend on their numbers. Returns those without the shortcut.
fn dropped(without: fn(u32) -> u64, with: fn(u32) -> u64) -> Vec<u32> {
    let mut payoff = Payoff::default();
    payoff.record(Usage::Miss { cost_millis: 0 }, without(0));
    let mut dropped = Vec::new();
    for run in 1..=50 {
        if payoff.loss().is_some() {
            payoff.record(Usage::Dropped, without(run));
            dropped.push(run);
        } else {
            payoff.record(Usage::Hit, with(run));
        }
    }
    dropped
}

#[test]
fn slower_shortcut_is_dropped_and_tried_again() {
    assert_eq!(dropped(|_| 8000, |_| 10_000), Vec::from_iter((6..=25).chain(31..=50)));
    assert_eq!(dropped(|_| 8000, |run| if run < 10 { 10_000 } else { 3000 }), Vec::from_iter(6..=25));
}

#[test]
fn shortcut_that_never_hits_is_dropped_if_it_costs_time() {
    for (cost_millis, is_dropped) in [(3000, true), (500, false)] {
        let mut payoff = Payoff::default();
        for _ in 0..SLOW_RUNS {
            assert_eq!(payoff.loss(), None);
            payoff.record(Usage::Miss { cost_millis }, 8000 + cost_millis);
        }
        assert_eq!(payoff.loss().is_some(), is_dropped);
    }
}

#[test]
fn small_losses_and_busy_moments_drop_nothing() {
    assert!(dropped(|_| 100, |_| 1100).is_empty());
    assert!(dropped(|_| 100_000, |_| 110_000).is_empty());
    assert!(dropped(|_| 8000, |run| if run.is_multiple_of(5) { 4000 } else { 60_000 }).is_empty());
}

#[test]
fn job_that_has_grown_loses_its_shortcut_for_one_run() {
    assert_eq!(dropped(|run| if run == 0 { 8000 } else { 60_000 }, |_| 30_000), [6]);
}
