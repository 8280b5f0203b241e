//! State shared by the init's threads: cancellation, the node's answers, ended processes and pipes. Also time
//! limits, which do not count paused time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use init_system::sys::ProcessGroup;

#[derive(Debug, Default)]
pub struct State {
    pub cancelled: bool,
    /// The last order that the node has announced.
    pub announced: u32,
    /// The processes of running orders, until the first of each is reaped.
    pub groups: BTreeMap<u32, ProcessGroup>,
    /// No process may start, because an agent has paused or killed the job.
    pub is_held: bool,
    /// Detached orders that have not ended.
    pub detached: BTreeSet<u32>,
    /// Detached orders whose process must be stopped.
    pub to_cancel: BTreeSet<u32>,
    /// The last order that the node ran itself, and its exit code.
    pub host: Option<(u32, i32)>,
    /// Orders whose process has ended.
    pub exited: BTreeSet<u32>,
    /// For each order, how many of its output pipes have reached end of file.
    pub drained: BTreeMap<u32, usize>,
}

/// A time limit that does not count paused time.
#[derive(Debug, Clone, Copy)]
pub struct Deadline {
    at: Instant,
    /// Total paused time when the limit was set.
    paused: Duration,
}

impl Deadline {
    /// Remaining time, given the total paused time.
    fn left(self, paused: Duration) -> Duration {
        (self.at + paused.saturating_sub(self.paused)).saturating_duration_since(Instant::now())
    }
}

/// The shared state, and a condition variable for its changes.
pub struct SharedState {
    state: Mutex<State>,
    wakeup: Condvar,
    paused: Box<dyn Fn() -> Duration + Send + Sync>,
}

impl SharedState {
    /// `paused` returns the total time for which the job was paused. It is asked whenever a limit is checked.
    pub fn new(paused: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { state: Mutex::default(), wakeup: Condvar::new(), paused: Box::new(paused) }
    }

    fn paused(&self) -> Duration {
        (self.paused)()
    }

    /// Returns a deadline `ms` milliseconds from now, or `None` if `ms` is 0.
    pub fn deadline_after(&self, ms: u64) -> Option<Deadline> {
        (ms > 0).then(|| Deadline { at: Instant::now() + Duration::from_millis(ms), paused: self.paused() })
    }

    /// Whether there is a limit and it has passed.
    pub fn has_passed(&self, limit: Option<Deadline>) -> bool {
        limit.is_some_and(|limit| limit.left(self.paused()).is_zero())
    }

    /// Returns the earlier of two optional deadlines.
    pub fn earlier(&self, a: Option<Deadline>, b: Option<Deadline>) -> Option<Deadline> {
        let paused = self.paused();
        a.into_iter().chain(b).min_by_key(|limit| limit.left(paused))
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a process may start.
    pub fn lock_unless_held(&self) -> MutexGuard<'_, State> {
        self.wakeup.wait_while(self.lock(), |state| state.is_held).unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and wakes all waiting threads.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.wakeup.notify_all();
    }

    /// Waits until `holds` is true, or returns false when the limit has passed.
    pub fn wait(&self, limit: Option<Deadline>, holds: impl Fn(&State) -> bool) -> bool {
        let mut state = self.lock();
        loop {
            if holds(&state) {
                return true;
            }
            state = match limit.map(|limit| limit.left(self.paused())) {
                Some(left) if left.is_zero() => return false,
                Some(left) => self.wakeup.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0,
                None => self.wakeup.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }
}
