//! Drops a shortcut that costs a job more time than it saves, and tries it again later (docs/adr/0091).

use std::collections::VecDeque;

/// So many runs in a row must be slower, because the load of a node changes.
const SLOW_RUNS: usize = 5;
/// After so many runs without the shortcut, it is tried again.
const DROPPED_RUNS: u32 = 20;
const MIN_LOSS_MILLIS: u64 = 1000;
/// A loss also counts only above this fraction of the time.
const MIN_LOSS_DIVISOR: u64 = 10;

/// What a shortcut did for one successful run of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Hit,
    /// Looking and saving took this part of the time.
    Miss {
        cost_millis: u64,
    },
    Dropped,
}

/// The times of the part of a job that a shortcut can change, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Payoff {
    /// The latest run that did the work itself.
    without: Option<u64>,
    /// The latest runs with the shortcut, whether they hit or not.
    with: VecDeque<u64>,
    dropped_runs: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "reuse cost more than it saved on this node (at least {with_millis} ms with it, {without_millis} ms without); \
     runs until the next try: {runs_left}"
)]
pub(crate) struct Loss {
    with_millis: u64,
    without_millis: u64,
    runs_left: u32,
}

impl Payoff {
    pub(crate) fn record(&mut self, usage: Usage, millis: u64) {
        match usage {
            Usage::Hit => {}
            Usage::Miss { cost_millis } => self.without = Some(millis.saturating_sub(cost_millis)),
            // If the job itself has become slower, the first run without the shortcut brings it back.
            Usage::Dropped => self.without = Some(millis),
        }
        if usage != Usage::Dropped {
            self.with.push_front(millis);
            self.with.truncate(SLOW_RUNS);
        }
        self.dropped_runs += u32::from(usage == Usage::Dropped);
        if self.dropped_runs >= DROPPED_RUNS {
            self.with.clear();
            self.dropped_runs = 0;
        }
    }

    /// Returns why the next run does without the shortcut.
    pub(crate) fn loss(&self) -> Option<Loss> {
        let without_millis = self.without?;
        let with_millis = *self.with.iter().min().filter(|_| self.with.len() == SLOW_RUNS)?;
        let margin = MIN_LOSS_MILLIS.max(without_millis / MIN_LOSS_DIVISOR);
        let loss = Loss { with_millis, without_millis, runs_left: DROPPED_RUNS - self.dropped_runs };
        (with_millis.saturating_sub(without_millis) > margin).then_some(loss)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
