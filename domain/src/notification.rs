//! Rules that tell people of failed and recovered workflows, and the messages that wait to be sent.
//!
//! Must not depend on how a message looks, or how it is sent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    ClusterState, DeliveryId, EventKind, LogIndex, Outcome, RepoId, RepoName, RunId, Sealed, Timestamp,
};

/// Who is told about which runs.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rule {
    /// Empty for all repositories.
    pub repos: Vec<RepoName>,
    /// Patterns with `*`, `**` and a leading `!`. Empty for all branches and tags.
    pub branches: Vec<String>,
    /// If true, runs of pull requests count, too. `branches` then applies to their target branch.
    pub pull_requests: bool,
    pub on_failure: bool,
    pub on_recovery: bool,
    pub target: Target,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Target {
    Webhook {
        /// Scheme, host and port of the URL, for display.
        server: String,
        /// Sealed, because the URL of a chat's webhook is its password.
        url: Sealed,
        secret: Sealed,
    },
    Mail {
        to: Vec<String>,
    },
}

/// A rule, and how its messages fared.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleRecord {
    pub rule: Rule,
    /// When the receiver last accepted a message.
    pub last_sent_at: Option<Timestamp>,
    /// Stays after later successes, until the rule is replaced.
    pub last_error: Option<(Timestamp, Arc<str>)>,
    /// Number of messages that were given up.
    pub dropped: u64,
}

/// Orders the messages of each rule by age.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NotificationId {
    pub rule: Arc<str>,
    /// Index of the entry that finished the run.
    pub index: LogIndex,
    pub run: RunId,
}

/// All that a message says. It does not refer to the run's record, which retention may remove first.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notification {
    /// When the run finished.
    pub at: Timestamp,
    /// `Succeeded` for a recovery. All others are failures.
    pub outcome: Outcome,
    /// A run of a later event had already finished.
    pub outdated: bool,
    pub repo: RepoName,
    pub number: u64,
    pub workflow: String,
    pub path: String,
    pub title: String,
    pub event: EventKind,
    pub git_ref: String,
    pub commit: String,
    pub sender: String,
    /// Why the workflow could not run.
    pub error: Option<String>,
    /// Index and name of the first jobs that failed.
    pub failed_jobs: Vec<(u16, String)>,
}

/// Runs that can recover from each other's failures.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Series {
    pub repo: RepoId,
    pub path: String,
    pub git_ref: String,
    /// Empty unless the runs are scheduled. A nightly run often does more than a push or an hourly run, so
    /// their success says nothing about it.
    pub cron: String,
}

/// The latest run of a [`Series`] that succeeded or failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LatestResult {
    pub failed: bool,
    pub delivery: Option<DeliveryId>,
    /// Index of the entry that accepted the delivery.
    pub accepted: LogIndex,
    /// The run's number. Orders the reruns of one delivery.
    pub number: u64,
}

impl ClusterState {
    /// The messages of a rule that wait to be sent, oldest first.
    pub fn notifications_of(&self, rule: &str) -> impl Iterator<Item = (&NotificationId, &Notification)> {
        let first = NotificationId { rule: rule.into(), index: 0, run: RunId(0) };
        let own = self.notifications.range(first..).take_while(move |(id, _)| &*id.rule == rule);
        own.map(|(id, message)| (id, &**message))
    }
}
