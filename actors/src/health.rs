//! Tracks the status of a node's supervised actors. Readiness checks, metrics and the node's exit message
//! read it.
//!
//! Supervisors report each start, check, failure and stop of their children here.
//!
//! A supervisor allows each child a number of restarts within a sliding *window* of time, and *gives up* on a
//! child that needs more. A child that has used more than half of them is in a *storm*.
//!
//! The items with `#[doc(hidden)]` are meant for the supervisor alone. They are `pub` only because this
//! crate's tests, which are outside the crate, use them.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use domain::Timestamp;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::mailbox::Backlog;
use crate::metrics::{ACTOR_MAILBOX, ACTOR_PROGRESS, ACTOR_RESTARTS, ACTOR_STALLS, ACTORS_DOWN};
use crate::pulse::Verdict;

/// A node counts as dead when its root supervisor has made no check for this long.
const MAX_ROOT_SILENCE: Duration = Duration::from_secs(30);

/// The status of a supervised actor. Only restarts within the supervisor's time window are counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActorStatus {
    Running {
        /// The number of restarts within the window.
        restarts: usize,
        /// Whether more than half of the allowed restarts are used up, so that the actor is unreliable.
        storm: bool,
        /// Why the actor last ended. Empty if it never has.
        last: String,
    },
    Restarting {
        /// The number of restarts within the window, including the pending restart.
        restarts: usize,
        /// Why the actor last ended.
        last: String,
    },
    /// The child or one of its own children was restarted too often. The node exits.
    GivenUp {
        /// Why the supervisor gave up, including the last failure.
        last: String,
    },
}

/// A problem with a node's actors, with a message for operators.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ActorProblem {
    #[error(
        "{child} is down and will be restarted (restart {restarts} within {window:?}); last failure: {last}"
    )]
    Down {
        child: &'static str,
        /// Restarts within the window, including the pending restart.
        restarts: usize,
        window: Duration,
        /// Why the child last ended.
        last: String,
    },
    /// A child has had work and made no progress, a short while ago.
    #[error("{child} made no progress for {seconds} s, and is being restarted")]
    Stalled { child: &'static str, seconds: u64 },
    /// A child keeps failing.
    #[error("{child} was restarted {restarts} times within {window:?}; last failure: {last}")]
    Storm {
        child: &'static str,
        /// Restarts within the window.
        restarts: usize,
        window: Duration,
        /// Why the child last ended.
        last: String,
    },
    /// A supervisor has given up on a child. `last` says why, and includes the last failure.
    #[error("{last}")]
    GivenUp { child: &'static str, last: String },
}

/// What stays the same across the restarts of a child.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct ChildInfo {
    /// Unique within a node.
    pub name: &'static str,
    /// The type of the actor. `Task` for a task owned by an actor.
    pub kind: &'static str,
    /// The name of its supervisor. None for a child of the root.
    pub supervisor: Option<&'static str>,
    /// Counts the messages in the actor's mailbox. None if they are not counted.
    pub backlog: Option<Backlog>,
}

/// A snapshot of one of this node's actors, for display to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    pub name: &'static str,
    /// The type of the actor.
    pub kind: &'static str,
    /// The name of its supervisor. None for a child of the root.
    pub supervisor: Option<&'static str>,
    pub status: ActorStatus,
    /// When the actor was last seen to take a step. None if it never was, as for a supervisor.
    pub progress_at: Option<Timestamp>,
    /// When the actor last started or ended.
    pub since: Timestamp,
    /// All restarts since this node started. In contrast, `status` counts only those within the window.
    pub restarts: u64,
    /// Number of messages in the actor's mailbox. None if they are not counted.
    pub waiting: Option<usize>,
}

struct ChildRecord {
    info: ChildInfo,
    limit: RestartLimit,
    is_up: bool,
    is_given_up: bool,
    /// When the child last started or ended.
    since: Timestamp,
    total_restarts: u64,
    /// The times of the restarts that were within the window when the child last ended.
    restart_times: VecDeque<Instant>,
    last_failure: String,
    progress_at: Option<Timestamp>,
    /// How often the child has just stalled in a row.
    stalls: u32,
    /// How long it made no progress before the last of these.
    stall_time: Duration,
}

impl ChildRecord {
    fn new(info: &ChildInfo, limit: RestartLimit) -> Self {
        Self {
            info: info.clone(),
            limit,
            is_up: true,
            is_given_up: false,
            since: clock::now(),
            total_restarts: 0,
            restart_times: VecDeque::new(),
            last_failure: String::new(),
            progress_at: None,
            stalls: 0,
            stall_time: Duration::ZERO,
        }
    }

    fn recent_restarts(&self, now: Instant) -> usize {
        self.restart_times.iter().filter(|at| now.duration_since(**at) <= self.limit.window).count()
    }

    fn is_storm(&self, restarts: usize) -> bool {
        restarts > self.limit.max_restarts / 2
    }

    fn status(&self, now: Instant) -> ActorStatus {
        let restarts = self.recent_restarts(now);
        let last = self.last_failure.clone();

        if self.is_up {
            ActorStatus::Running { restarts, storm: self.is_storm(restarts), last }
        } else if self.is_given_up {
            ActorStatus::GivenUp { last }
        } else {
            ActorStatus::Restarting { restarts, last }
        }
    }

    fn problem(&self, now: Instant) -> Option<ActorProblem> {
        let child = self.info.name;
        let restarts = self.recent_restarts(now);
        let window = self.limit.window;
        let last = self.last_failure.clone();

        if self.stalls > 0 {
            Some(ActorProblem::Stalled { child, seconds: self.stall_time.as_secs() })
        } else if !self.is_up {
            Some(ActorProblem::Down { child, restarts, window, last })
        } else if self.is_storm(restarts) {
            Some(ActorProblem::Storm { child, restarts, window, last })
        } else {
            None
        }
    }
}

#[derive(Default)]
struct Inner {
    children: BTreeMap<&'static str, ChildRecord>,
    /// The first child that a supervisor gave up on. Later failures are only consequences of the first.
    given_up: Option<ActorProblem>,
    root_checked_at: Option<Instant>,
}

/// Collects the status of all supervised actors on a node, keyed by their unique names. Clones share the
/// data.
#[derive(Clone, Default)]
pub struct StatusBoard(Arc<Mutex<Inner>>);

impl fmt::Debug for StatusBoard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.statuses()).finish()
    }
}

/// How often a child may be restarted within a window of time.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub struct RestartLimit {
    pub max_restarts: usize,
    pub window: Duration,
}

impl StatusBoard {
    /// Records that a child has started or restarted.
    #[doc(hidden)]
    pub fn record_started(&self, child: &ChildInfo, limit: RestartLimit) {
        let mut inner = self.0.lock();
        let record = inner.children.entry(child.name).or_insert_with(|| ChildRecord::new(child, limit));
        // A new record begins as up, so the first start does not count as a restart.
        let new_restarts = if record.is_up { 0 } else { 1 };
        record.is_up = true;
        record.since = clock::now();
        record.total_restarts += new_restarts;

        // Export the counter even at zero, so that monitoring sees the first restart as a change.
        counter!(ACTOR_RESTARTS, "actor" => child.name).increment(new_restarts);
        counter!(ACTOR_STALLS, "actor" => child.name).increment(0);
        update_down_gauge(&inner);
    }

    /// Records that a child ended and will be restarted. `restart_times` holds the restarts within the
    /// window, including the pending restart.
    #[doc(hidden)]
    pub fn record_failed(
        &self,
        child: &ChildInfo,
        limit: RestartLimit,
        restart_times: VecDeque<Instant>,
        why: String,
    ) {
        let mut inner = self.0.lock();
        let record = inner.children.entry(child.name).or_insert_with(|| ChildRecord::new(child, limit));
        record.is_up = false;
        record.since = clock::now();
        record.restart_times = restart_times;
        record.last_failure = why;

        update_down_gauge(&inner);
    }

    /// Records the check of a child's progress. `stalls` is how often it has just stalled in a row.
    pub(crate) fn record_check(&self, child: &'static str, verdict: Verdict, stalls: u32) {
        let mut inner = self.0.lock();
        let Some(record) = inner.children.get_mut(child) else { return };

        record.stalls = stalls;
        match verdict {
            Verdict::Stepped => record.progress_at = Some(clock::now()),
            Verdict::Unchanged => {}
            Verdict::Stalled(time) => {
                record.stall_time = time;
                counter!(ACTOR_STALLS, "actor" => child).increment(1);
            }
        }
    }

    pub(crate) fn record_root_check(&self) {
        self.0.lock().root_checked_at = Some(Instant::now());
    }

    /// Returns false if the root supervisor has stopped checking its children. Then only a new process helps.
    #[must_use]
    pub fn is_supervised(&self) -> bool {
        self.0.lock().root_checked_at.is_none_or(|at| at.elapsed() < MAX_ROOT_SILENCE)
    }

    /// Returns a child that has stalled again after its restart.
    #[must_use]
    pub fn stalled_again(&self) -> Option<&'static str> {
        self.0.lock().children.values().find(|record| record.stalls > 1).map(|record| record.info.name)
    }

    /// Sets the gauges of mailboxes and progress. Call this before each scrape.
    pub fn record_metrics(&self) {
        for actor in self.actors() {
            let seconds = actor.progress_at.map_or(0.0, |at| at.0 as f64 / 1000.0);
            gauge!(ACTOR_PROGRESS, "actor" => actor.name).set(seconds);
            if let Some(waiting) = actor.waiting {
                gauge!(ACTOR_MAILBOX, "actor" => actor.name).set(waiting as f64);
            }
        }
    }

    /// Records that a child ended and will not be restarted.
    #[doc(hidden)]
    pub fn record_given_up(&self, child: &'static str, why: String) {
        let mut inner = self.0.lock();
        if let Some(record) = inner.children.get_mut(child) {
            record.is_up = false;
            record.is_given_up = true;
            record.last_failure = why.clone();
        }

        inner.given_up.get_or_insert(ActorProblem::GivenUp { child, last: why });
        update_down_gauge(&inner);
    }

    /// Forgets a child that its supervisor stopped on purpose, so that it is not reported as down.
    pub(crate) fn record_stopped(&self, child: &'static str) {
        let mut inner = self.0.lock();
        let stopped = inner.children.remove(child);

        gauge!(ACTOR_PROGRESS, "actor" => child).set(0.0);
        if stopped.is_some_and(|record| record.info.backlog.is_some()) {
            gauge!(ACTOR_MAILBOX, "actor" => child).set(0.0);
        }
        update_down_gauge(&inner);
    }

    /// Returns each child's name and status, sorted by name.
    #[must_use]
    pub fn statuses(&self) -> Vec<(&'static str, ActorStatus)> {
        let now = Instant::now();
        self.0.lock().children.iter().map(|(name, record)| (*name, record.status(now))).collect()
    }

    #[must_use]
    pub fn actors(&self) -> Vec<Actor> {
        let now = Instant::now();
        let actor = |record: &ChildRecord| Actor {
            name: record.info.name,
            kind: record.info.kind,
            supervisor: record.info.supervisor,
            status: record.status(now),
            progress_at: record.progress_at,
            since: record.since,
            restarts: record.total_restarts,
            waiting: record.info.backlog.as_ref().map(Backlog::count),
        };
        self.0.lock().children.values().map(actor).collect()
    }

    /// Returns the most serious problem. None if all children run, none has just stalled, and none has used more
    /// than half of its allowed restarts.
    #[must_use]
    pub fn worst_problem(&self) -> Option<ActorProblem> {
        self.problem_at(Instant::now())
    }

    /// Like `worst_problem`, with the window ending at `now`.
    #[doc(hidden)]
    pub fn problem_at(&self, now: Instant) -> Option<ActorProblem> {
        let inner = self.0.lock();
        if inner.given_up.is_some() {
            return inner.given_up.clone();
        }

        // A child that is down is worse than one that keeps failing.
        let down = inner.children.values().filter(|record| !record.is_up);
        let up = inner.children.values().filter(|record| record.is_up);
        down.chain(up).find_map(|record| record.problem(now))
    }

    /// Returns why a supervisor first gave up on a child, if one did. The node exits with this reason.
    #[must_use]
    pub fn fatal_failure(&self) -> Option<String> {
        self.0.lock().given_up.as_ref().map(ToString::to_string)
    }
}

fn update_down_gauge(inner: &Inner) {
    let down = inner.children.values().filter(|record| !record.is_up).count();
    gauge!(ACTORS_DOWN).set(down as f64);
}
