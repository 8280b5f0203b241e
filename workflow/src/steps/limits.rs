//! Timeouts of steps, and of composite actions, whose timeout covers all their steps together.
//!
//! Must not read a clock: the caller passes the time.

use super::Course;
use super::level::Level;

impl Course {
    /// Sets the current time, in milliseconds since any fixed point. Pauses of the job do not count.
    pub fn at(&mut self, ms: u64) {
        self.now = ms;
    }

    /// A step starts. The timeouts of the actions around it start, too, if this is their first step.
    pub(super) fn begin_limits(&mut self) {
        for action in self.levels.iter_mut().filter_map(|level| level.action.as_mut()) {
            action.ends_at.get_or_insert(self.now.saturating_add(action.limit_ms));
        }
    }

    /// The timeout for a step with this own timeout (0 for none), and the level of the action if that
    /// action's timeout ends first.
    pub(super) fn limit(&self, own: u64) -> (u64, Option<usize>) {
        let left = |(at, level): (usize, &Level)| Some((level.action.as_ref()?.left(self.now)?, at));
        let of_actions = self.levels.iter().enumerate().filter_map(left).min();
        match of_actions.filter(|(left, _)| own == 0 || *left < own) {
            Some((left, at)) => (left.max(1), Some(at)),
            None => (own, None),
        }
    }

    /// The timeout of this action ended a step. Its time is over, even if the clock says a little less.
    pub(super) fn end_limit(&mut self, of: Option<usize>) {
        if let Some(action) = of.and_then(|at| self.levels.get_mut(at)?.action.as_mut()) {
            action.ends_at = Some(self.now);
        }
    }

    /// True if the timeout of a current action is over.
    pub(super) fn is_late(&self) -> bool {
        let mut actions = self.levels.iter().filter_map(|level| level.action.as_ref());
        actions.any(|action| action.left(self.now) == Some(0))
    }
}
