//! The status of a node's supervised actors by name, for readiness, metrics, and the reason why a node exits.
//!
//! Must not depend on what the actors do or when they are restarted. Supervisors report to it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use domain::Timestamp;
use metrics::{counter, gauge};
use tokio::time::Instant;

use crate::clock;
use crate::mailbox::Backlog;
use crate::metrics::{ACTOR_RESTARTS, ACTORS_DOWN};

/// A child's status. Restarts are counted within its supervisor's window.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    Running {
        restarts: usize,
        /// More than half of the allowed restarts are used. The child runs now but is unreliable.
        storm: bool,
        /// Why it ended last. Empty when it never did.
        last: String,
    },
    Restarting {
        /// Includes the restart to come.
        restarts: usize,
        last: String,
    },
    /// The child or one of its own children was restarted too often. The node exits.
    GivenUp { last: String },
}

/// A problem with a node's actors, worded for people.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    #[error(
        "{child} is down and will be restarted (restart {restarts} within {window:?}); last failure: {last}"
    )]
    Down {
        child: &'static str,
        /// Restarts within the window, including the one to come.
        restarts: usize,
        window: Duration,
        /// Why the child ended last.
        last: String,
    },
    /// A child keeps failing.
    #[error("{child} was restarted {restarts} times within {window:?}; last failure: {last}")]
    Storm {
        child: &'static str,
        restarts: usize,
        window: Duration,
        /// Why the child ended last.
        last: String,
    },
    #[error("{last}")]
    GivenUp { child: &'static str, last: String },
}

#[derive(Debug, Clone)]
pub(crate) struct Identity {
    /// Unique within a node.
    pub(crate) name: &'static str,
    /// The type of the actor. `Task` for a task owned by an actor.
    pub(crate) kind: &'static str,
    /// None if its messages are not counted.
    pub(crate) backlog: Option<Backlog>,
}

/// An actor of this node as shown to people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Actor {
    pub name: &'static str,
    /// The type of the actor.
    pub kind: &'static str,
    pub standing: Standing,
    /// When it last started or ended.
    pub since: Timestamp,
    /// Restarts since this node started.
    pub restarts: u64,
    /// Waiting messages. None if they are not counted.
    pub waiting: Option<usize>,
}

struct Record {
    identity: Identity,
    up: bool,
    given_up: bool,
    since: Timestamp,
    total: u64,
    restarts: VecDeque<Instant>,
    permitted: usize,
    window: Duration,
    last: String,
}

impl Record {
    fn new(identity: &Identity, limit: Limit) -> Self {
        Self {
            identity: identity.clone(),
            up: true,
            given_up: false,
            since: clock::now(),
            total: 0,
            restarts: VecDeque::new(),
            permitted: limit.permitted,
            window: limit.window,
            last: String::new(),
        }
    }
}

#[derive(Default)]
struct Inner {
    children: BTreeMap<&'static str, Record>,
    /// The first child that failed for good. Later ones are consequences.
    given_up: Option<Trouble>,
}

/// Where supervisors report their children's status. Clones share it. Names are unique within a node.
#[derive(Clone, Default)]
pub struct Board(Arc<Mutex<Inner>>);

impl fmt::Debug for Board {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.standings()).finish()
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) permitted: usize,
    pub(crate) window: Duration,
}

impl Board {
    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The child has started or restarted.
    pub(crate) fn up(&self, child: &Identity, limit: Limit) {
        let mut inner = self.lock();
        let record = inner.children.entry(child.name).or_insert_with(|| Record::new(child, limit));
        let again = u64::from(!record.up);
        (record.up, record.since) = (true, clock::now());
        record.total += again;
        // Record zero, too, so that monitoring sees the first restart as a change.
        counter!(ACTOR_RESTARTS, "actor" => child.name).increment(again);
        count(&inner);
    }

    /// The child ended and will be restarted. `restarts` are those within the window, including this one.
    pub(crate) fn down(&self, child: &Identity, limit: Limit, restarts: VecDeque<Instant>, last: String) {
        let mut inner = self.lock();
        let record = inner.children.entry(child.name).or_insert_with(|| Record::new(child, limit));
        (record.up, record.since, record.restarts, record.last) = (false, clock::now(), restarts, last);
        count(&inner);
    }

    /// The child ended and will not be restarted.
    pub(crate) fn given_up(&self, child: &'static str, why: String) {
        let mut inner = self.lock();
        if let Some(record) = inner.children.get_mut(child) {
            (record.up, record.given_up, record.last) = (false, true, why.clone());
        }
        inner.given_up.get_or_insert(Trouble::GivenUp { child, last: why });
        count(&inner);
    }

    /// The supervisor stopped the child, so the child is not reported as down.
    pub(crate) fn gone(&self, child: &'static str) {
        let mut inner = self.lock();
        inner.children.remove(child);
        count(&inner);
    }

    /// All children's status.
    #[must_use]
    pub fn standings(&self) -> Vec<(&'static str, Standing)> {
        let now = Instant::now();
        self.lock().children.iter().map(|(name, record)| (*name, record.standing(now))).collect()
    }

    #[must_use]
    pub fn actors(&self) -> Vec<Actor> {
        let now = Instant::now();
        let actor = |record: &Record| Actor {
            name: record.identity.name,
            kind: record.identity.kind,
            standing: record.standing(now),
            since: record.since,
            restarts: record.total,
            waiting: record.identity.backlog.as_ref().map(Backlog::count),
        };
        self.lock().children.values().map(actor).collect()
    }

    /// The most serious problem. None while all children run and none has used more than half of its allowed
    /// restarts.
    #[must_use]
    pub fn trouble(&self) -> Option<Trouble> {
        self.trouble_at(Instant::now())
    }

    fn trouble_at(&self, now: Instant) -> Option<Trouble> {
        let inner = self.lock();
        let told = |(child, record): (&&'static str, &Record)| record.trouble(child, now);
        let first = |down: bool| inner.children.iter().filter(|(_, record)| record.up != down).find_map(told);
        inner.given_up.clone().or_else(|| first(true)).or_else(|| first(false))
    }

    /// Why the first child was given up, if one was. This is why the node exits.
    #[must_use]
    pub fn last_words(&self) -> Option<String> {
        self.lock().given_up.as_ref().map(ToString::to_string)
    }
}

fn count(inner: &Inner) {
    gauge!(ACTORS_DOWN).set(inner.children.values().filter(|record| !record.up).count() as f64);
}

impl Record {
    fn recent(&self, now: Instant) -> usize {
        self.restarts.iter().filter(|at| now.duration_since(**at) <= self.window).count()
    }

    fn is_storm(&self, restarts: usize) -> bool {
        restarts > self.permitted / 2
    }

    fn standing(&self, now: Instant) -> Standing {
        let (restarts, last) = (self.recent(now), self.last.clone());
        match (self.up, self.given_up) {
            (true, _) => Standing::Running { restarts, storm: self.is_storm(restarts), last },
            (false, false) => Standing::Restarting { restarts, last },
            (false, true) => Standing::GivenUp { last },
        }
    }

    fn trouble(&self, child: &'static str, now: Instant) -> Option<Trouble> {
        let (restarts, window, last) = (self.recent(now), self.window, self.last.clone());
        match self.up {
            false => Some(Trouble::Down { child, restarts, window, last }),
            true => self.is_storm(restarts).then_some(Trouble::Storm { child, restarts, window, last }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Limit = Limit { permitted: 4, window: Duration::from_secs(60) };

    #[test]
    fn trouble_names_down_children_first_and_ends_with_the_window() {
        let (board, now) = (Board::default(), Instant::now());
        let [a, b] = ["a", "b"].map(|name| Identity { name, kind: "Task", backlog: None });
        for child in [&a, &b] {
            board.up(child, LIMIT);
        }
        let fails = |child, times| board.down(child, LIMIT, vec![now; times].into(), "words".to_owned());
        fails(&a, 2);
        board.up(&a, LIMIT);
        assert_eq!(board.trouble_at(now), None, "half of what it may");
        fails(&a, 3);
        board.up(&a, LIMIT);
        let storm = board.trouble_at(now + LIMIT.window);
        assert!(matches!(storm, Some(Trouble::Storm { child: "a", restarts: 3, .. })), "{storm:?}");
        fails(&b, 1);
        let down = board.trouble_at(now);
        assert!(matches!(down, Some(Trouble::Down { child: "b", restarts: 1, .. })), "{down:?}");
        board.up(&b, LIMIT);
        let later = now + LIMIT.window + Duration::from_millis(1);
        assert_eq!(board.trouble_at(later), None);
        board.given_up("a", "first".to_owned());
        board.given_up("b", "of it".to_owned());
        assert_eq!(board.last_words().as_deref(), Some("first"));
        assert_eq!(board.trouble_at(later).map(|trouble| trouble.to_string()).as_deref(), Some("first"));
    }
}
