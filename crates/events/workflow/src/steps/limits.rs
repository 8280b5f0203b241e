//! Timeouts of steps, and of composite actions, whose timeout covers all their steps together.
//!
//! The caller passes the time, so that a replay gives the same result.

use super::StepSequencer;
use super::frame::StepFrame;

impl StepSequencer {
    /// Sets the current time, in milliseconds since any fixed point. The time must not advance while the job
    /// is paused.
    pub fn set_time(&mut self, ms: u64) {
        self.now = ms;
    }

    /// Starts the timeouts of all enclosing composite actions, unless they are already running.
    pub(super) fn start_timeouts(&mut self) {
        for action in self.levels.iter_mut().filter_map(|level| level.action.as_mut()) {
            action.ends_at.get_or_insert(self.now.saturating_add(action.limit_ms));
        }
    }

    /// Returns the shorter of a step's `own` timeout (0 for none) and the time left for its enclosing
    /// actions. If an action's timeout is shorter, also returns that action's nesting level.
    pub(super) fn effective_timeout(&self, own: u64) -> (u64, Option<usize>) {
        let left =
            |(at, level): (usize, &StepFrame)| Some((level.action.as_ref()?.remaining_ms(self.now)?, at));
        let of_actions = self.levels.iter().enumerate().filter_map(left).min();
        match of_actions.filter(|(left, _)| own == 0 || *left < own) {
            Some((left, at)) => (left.max(1), Some(at)),
            None => (own, None),
        }
    }

    /// Marks the action at nesting level `of` as timed out after its timeout has ended a step. The clock may
    /// still be slightly short of the deadline.
    pub(super) fn expire_timeout(&mut self, of: Option<usize>) {
        if let Some(action) = of.and_then(|at| self.levels.get_mut(at)?.action.as_mut()) {
            action.ends_at = Some(self.now);
        }
    }

    /// Returns true if any enclosing composite action has run out of time.
    pub(super) fn is_action_timed_out(&self) -> bool {
        let mut actions = self.levels.iter().filter_map(|level| level.action.as_ref());
        actions.any(|action| action.remaining_ms(self.now) == Some(0))
    }
}
