//! Measures in time how far a member's log trails the leader's. A count of entries would ignore their size, and a
//! young log has so few that a member with none would seem near. Pure.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Clone, Copy)]
pub struct Progress {
    /// An index that the member does not have yet, and when the leader had committed it.
    goal: (u64, Instant),
    /// The member has all that was committed at this time.
    complete_at: Option<Instant>,
}

impl Progress {
    pub fn new(committed: u64, now: Instant) -> Self {
        Self { goal: (committed, now), complete_at: None }
    }

    /// Takes note of the member's last stored index. Returns how old the leader's log was when it ended there, at
    /// most. None until the member has all that was committed when it was first seen.
    pub fn update(&mut self, stored: u64, committed: u64, now: Instant) -> Option<Duration> {
        let (goal, set_at) = self.goal;
        if stored >= goal {
            self.complete_at = Some(if stored >= committed { now } else { set_at });
            self.goal = (committed, now);
        }

        self.complete_at.map(|at| now.duration_since(at))
    }
}
