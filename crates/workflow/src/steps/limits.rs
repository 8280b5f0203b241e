//! Timeouts of steps, and of composite actions, whose timeout covers all their steps together.
//!
//! The caller passes the time, so that a replay gives the same result.

use super::StepSequencer;
use super::frame::StepFrame;

impl StepSequencer {
    /// Sets the current time, in milliseconds since any fixed point. Pauses of the job do not count.
    pub fn set_time(&mut self, ms: u64) {
        self.now = ms;
    }

    /// A step starts. The timeouts of the actions around it start, too, if this is their first step.
    pub(super) fn start_timeouts(&mut self) {
        for action in self.levels.iter_mut().filter_map(|level| level.action.as_mut()) {
            action.ends_at.get_or_insert(self.now.saturating_add(action.limit_ms));
        }
    }

    /// The timeout for a step with this own timeout (0 for none), and the level of the action if that
    /// action's timeout ends first.
    pub(super) fn effective_timeout(&self, own: u64) -> (u64, Option<usize>) {
        let left =
            |(at, level): (usize, &StepFrame)| Some((level.action.as_ref()?.remaining_ms(self.now)?, at));
        let of_actions = self.levels.iter().enumerate().filter_map(left).min();
        match of_actions.filter(|(left, _)| own == 0 || *left < own) {
            Some((left, at)) => (left.max(1), Some(at)),
            None => (own, None),
        }
    }

    /// The timeout of this action ended a step. Its time is over, even if the clock says a little less.
    pub(super) fn expire_timeout(&mut self, of: Option<usize>) {
        if let Some(action) = of.and_then(|at| self.levels.get_mut(at)?.action.as_mut()) {
            action.ends_at = Some(self.now);
        }
    }

    /// True if the timeout of a current action is over.
    pub(super) fn is_action_timed_out(&self) -> bool {
        let mut actions = self.levels.iter().filter_map(|level| level.action.as_ref());
        actions.any(|action| action.remaining_ms(self.now) == Some(0))
    }
}
