//! Tracks the status of a node's supervised actors. Readiness checks, metrics and the node's exit message
//! read it.
//!
//! Supervisors report each start, failure and stop of their children here.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use domain::Timestamp;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::mailbox::Backlog;
use crate::metrics::{ACTOR_RESTARTS, ACTORS_DOWN};

/// The status of a supervised actor. Only restarts within the supervisor's time window are counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActorStatus {
    Running {
        restarts: usize,
        /// Whether more than half of the allowed restarts are used up, so that the actor is unreliable.
        storm: bool,
        /// Why the actor last ended. Empty if it never has.
        last: String,
    },
    Restarting {
        /// Includes the pending restart.
        restarts: usize,
        last: String,
    },
    /// The child or one of its own children was restarted too often. The node exits.
    GivenUp { last: String },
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
    /// A child keeps failing.
    #[error("{child} was restarted {restarts} times within {window:?}; last failure: {last}")]
    Storm {
        child: &'static str,
        restarts: usize,
        window: Duration,
        /// Why the child last ended.
        last: String,
    },
    #[error("{last}")]
    GivenUp { child: &'static str, last: String },
}

#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct ChildInfo {
    /// Unique within a node.
    pub name: &'static str,
    /// The type of the actor. `Task` for a task owned by an actor.
    pub kind: &'static str,
    /// Counts the messages in the actor's mailbox. None if they are not counted.
    pub backlog: Option<Backlog>,
}

/// A snapshot of one of this node's actors, for display to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    pub name: &'static str,
    /// The type of the actor.
    pub kind: &'static str,
    pub status: ActorStatus,
    /// When the actor last started or ended.
    pub since: Timestamp,
    /// Restarts since this node started.
    pub restarts: u64,
    /// Number of messages in the actor's mailbox. None if they are not counted.
    pub waiting: Option<usize>,
}

struct ChildRecord {
    info: ChildInfo,
    up: bool,
    given_up: bool,
    since: Timestamp,
    total_restarts: u64,
    restarts: VecDeque<Instant>,
    max_restarts: usize,
    window: Duration,
    last_failure: String,
}

impl ChildRecord {
    fn new(info: &ChildInfo, limit: RestartLimit) -> Self {
        Self {
            info: info.clone(),
            up: true,
            given_up: false,
            since: clock::now(),
            total_restarts: 0,
            restarts: VecDeque::new(),
            max_restarts: limit.max_restarts,
            window: limit.window,
            last_failure: String::new(),
        }
    }
}

#[derive(Default)]
struct Inner {
    children: BTreeMap<&'static str, ChildRecord>,
    /// The first child that a supervisor gave up on. Later failures are only consequences of the first.
    given_up: Option<ActorProblem>,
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
        let again = u64::from(!record.up);
        (record.up, record.since) = (true, clock::now());
        record.total_restarts += again;
        // Export the counter even at zero, so that monitoring sees the first restart as a change.
        counter!(ACTOR_RESTARTS, "actor" => child.name).increment(again);
        update_down_gauge(&inner);
    }

    /// Records that a child ended and will be restarted. `restarts` holds the restart times within the
    /// window, including the pending restart.
    #[doc(hidden)]
    pub fn record_failed(
        &self,
        child: &ChildInfo,
        limit: RestartLimit,
        restarts: VecDeque<Instant>,
        last: String,
    ) {
        let mut inner = self.0.lock();
        let record = inner.children.entry(child.name).or_insert_with(|| ChildRecord::new(child, limit));
        (record.up, record.since, record.restarts, record.last_failure) =
            (false, clock::now(), restarts, last);
        update_down_gauge(&inner);
    }

    /// Records that a child ended and will not be restarted.
    #[doc(hidden)]
    pub fn record_given_up(&self, child: &'static str, why: String) {
        let mut inner = self.0.lock();
        if let Some(record) = inner.children.get_mut(child) {
            (record.up, record.given_up, record.last_failure) = (false, true, why.clone());
        }
        inner.given_up.get_or_insert(ActorProblem::GivenUp { child, last: why });
        update_down_gauge(&inner);
    }

    /// Forgets a child that its supervisor stopped on purpose, so that it is not reported as down.
    pub(crate) fn record_stopped(&self, child: &'static str) {
        let mut inner = self.0.lock();
        inner.children.remove(child);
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
            status: record.status(now),
            since: record.since,
            restarts: record.total_restarts,
            waiting: record.info.backlog.as_ref().map(Backlog::count),
        };
        self.0.lock().children.values().map(actor).collect()
    }

    /// Returns the most serious problem. None if all children run and none has used more than half of its
    /// allowed restarts.
    #[must_use]
    pub fn worst_problem(&self) -> Option<ActorProblem> {
        self.problem_at(Instant::now())
    }

    #[doc(hidden)]
    pub fn problem_at(&self, now: Instant) -> Option<ActorProblem> {
        let inner = self.0.lock();
        let problem = |(child, record): (&&'static str, &ChildRecord)| record.problem(child, now);
        let first =
            |down: bool| inner.children.iter().filter(|(_, record)| record.up != down).find_map(problem);
        inner.given_up.clone().or_else(|| first(true)).or_else(|| first(false))
    }

    /// Returns why a supervisor first gave up on a child, if one did. The node exits with this reason.
    #[must_use]
    pub fn fatal_failure(&self) -> Option<String> {
        self.0.lock().given_up.as_ref().map(ToString::to_string)
    }
}

fn update_down_gauge(inner: &Inner) {
    gauge!(ACTORS_DOWN).set(inner.children.values().filter(|record| !record.up).count() as f64);
}

impl ChildRecord {
    fn recent_restarts(&self, now: Instant) -> usize {
        self.restarts.iter().filter(|at| now.duration_since(**at) <= self.window).count()
    }

    fn is_storm(&self, restarts: usize) -> bool {
        restarts > self.max_restarts / 2
    }

    fn status(&self, now: Instant) -> ActorStatus {
        let restarts = self.recent_restarts(now);
        let last = self.last_failure.clone();
        match (self.up, self.given_up) {
            (true, _) => ActorStatus::Running { restarts, storm: self.is_storm(restarts), last },
            (false, false) => ActorStatus::Restarting { restarts, last },
            (false, true) => ActorStatus::GivenUp { last },
        }
    }

    fn problem(&self, child: &'static str, now: Instant) -> Option<ActorProblem> {
        let restarts = self.recent_restarts(now);
        let window = self.window;
        let last = self.last_failure.clone();
        match self.up {
            false => Some(ActorProblem::Down { child, restarts, window, last }),
            true => self.is_storm(restarts).then_some(ActorProblem::Storm { child, restarts, window, last }),
        }
    }
}
