//! Drops a shortcut that costs a job more time than it saves, and tries it again later (docs/adr/0091).

use std::collections::VecDeque;

/// So many runs in a row must be slower, because the load of a node changes.
pub const SLOW_RUNS: usize = 5;
/// After so many runs without the shortcut, it is tried again.
const DROPPED_RUNS: u32 = 20;
const MIN_LOSS_MILLIS: u64 = 1000;
/// A loss also counts only above this fraction of the time.
const MIN_LOSS_DIVISOR: u64 = 10;

/// What a shortcut did for one successful run of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    Hit,
    /// Looking and saving took this part of the time.
    Miss {
        cost_millis: u64,
    },
    Dropped,
}

/// The times of the part of a job that a shortcut can change, in milliseconds.
#[derive(Debug, Default)]
pub struct Payoff {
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
pub struct Loss {
    with_millis: u64,
    without_millis: u64,
    runs_left: u32,
}

impl Payoff {
    pub fn record(&mut self, usage: Usage, millis: u64) {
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
    pub fn loss(&self) -> Option<Loss> {
        let without_millis = self.without?;
        let with_millis = *self.with.iter().min().filter(|_| self.with.len() == SLOW_RUNS)?;
        let loss = Loss { with_millis, without_millis, runs_left: DROPPED_RUNS - self.dropped_runs };
        self.lost_millis(with_millis).map(|_| loss)
    }

    /// Returns how much slower a run with the shortcut was than the last one without it, if that is more than chance.
    pub fn lost_millis(&self, with_millis: u64) -> Option<u64> {
        let without_millis = self.without?;
        let margin = MIN_LOSS_MILLIS.max(without_millis / MIN_LOSS_DIVISOR);
        with_millis.checked_sub(without_millis).filter(|lost| *lost > margin)
    }
}
