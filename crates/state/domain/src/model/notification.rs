//! Notification rules for failed, recovered and waiting workflows, and the notifications waiting to be sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    DeliveryId, EventKind, LogIndex, Outcome, PersonId, RefVerdict, RepoId, RepoName, RunId, Sealed,
    SinceFormat, Timestamp,
};

/// Selects the runs to notify about, and says where to send the notifications.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NotificationRule {
    /// Empty for all repositories.
    pub repos: Vec<RepoName>,
    /// Patterns with `*`, `**` and a leading `!`. Empty for all branches and tags.
    pub branches: Vec<String>,
    /// If true, runs of pull requests count, too. `branches` then applies to their target branch.
    pub pull_requests: bool,
    pub on_failure: bool,
    pub on_recovery: bool,
    pub target: NotificationTarget,
    /// If true, a job that begins to wait for its reviewers causes a message.
    pub on_approval: SinceFormat<4, bool>,
}

/// Which mail a person gets about their own runs and reviews. None stands for the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PersonalMail {
    /// The default is the address that the person's provider names.
    pub address: Option<String>,
    pub on_failure: Option<bool>,
    pub on_approval: Option<bool>,
    /// When and why sending failed, unless a later message was sent.
    pub last_error: Option<(Timestamp, Arc<str>)>,
}

/// A person's messages wait under this character and the person's id, in place of a rule's name.
const PERSON_MARK: char = '@';

pub fn person_as_rule(person: PersonId) -> Arc<str> {
    format!("{PERSON_MARK}{person}").into()
}

/// Returns whom a message is for, unless a rule has caused it.
#[must_use]
pub fn person_of_rule(rule: &str) -> Option<PersonId> {
    rule.strip_prefix(PERSON_MARK)?.parse().ok()
}

impl NotificationTarget {
    /// None for mail.
    #[must_use]
    pub fn format(&self) -> Option<WebhookFormat> {
        match self {
            Self::Webhook { format, .. } => Some(**format),
            Self::Mail { .. } => None,
        }
    }
}

/// What the receiver of a webhook expects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum WebhookFormat {
    #[default]
    Standard,
    Slack,
    Mattermost,
    Teams,
    Matrix,
}

impl WebhookFormat {
    pub const ALL: [Self; 5] = [Self::Standard, Self::Slack, Self::Mattermost, Self::Teams, Self::Matrix];
    /// The names used in the API, in the order of the variants. Clients depend on them.
    pub const NAMES: [&str; 5] = ["standard", "slack", "mattermost", "teams", "matrix"];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NotificationTarget {
    Webhook {
        /// Scheme, host and port of the URL, for display.
        server: String,
        /// Encrypted, because a chat webhook's URL acts as its password.
        url: Sealed,
        secret: Sealed,
        format: SinceFormat<3, WebhookFormat>,
    },
    Mail {
        to: Vec<String>,
    },
}

/// The names of the rules that belong to a repository begin with this character. No other rule's name does, and
/// it sorts after all of them.
const REPO_RULE_MARK: char = '~';

/// Returns the stored name of a rule that belongs to a repository.
#[must_use]
pub fn repo_rule_name(repo: RepoId, name: &str) -> Arc<str> {
    format!("{REPO_RULE_MARK}{repo}/{name}").into()
}

/// Splits a rule's stored name into the repository that it belongs to, if any, and the name that people gave it.
#[must_use]
pub fn split_rule_name(stored: &str) -> (Option<RepoId>, &str) {
    let parts = stored.strip_prefix(REPO_RULE_MARK).and_then(|rest| rest.split_once('/'));
    parts.and_then(|(repo, name)| Some((Some(repo.parse().ok()?), name))).unwrap_or((None, stored))
}

/// A rule with its delivery statistics.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleRecord {
    pub rule: NotificationRule,
    /// When the receiver last accepted a message.
    pub last_sent_at: Option<Timestamp>,
    /// The time and text of the last send error. Kept after later successes, until the rule is replaced.
    pub last_error: Option<(Timestamp, Arc<str>)>,
    /// Number of notifications that were dropped without being delivered.
    pub dropped: u64,
}

/// Identifies a pending notification. Sorts by rule, then by age.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NotificationId {
    pub rule: Arc<str>,
    /// Index of the entry that caused it.
    pub index: LogIndex,
    pub run: RunId,
    /// True for the failure of a run that has not finished. The same entry may also tell of a job that waits.
    pub is_early: SinceFormat<5, bool>,
}

/// A notification's content. Copied from the run, because retention may remove the run before the
/// notification is sent.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notification {
    /// When the run finished or began to fail, or its job began to wait.
    pub at: Timestamp,
    /// `Succeeded` means that the workflow recovered. Any other value is a failure.
    pub outcome: Outcome,
    /// True if a run for a later event had already finished.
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
    /// The first test that failed.
    pub failed_test: SinceFormat<3, Option<String>>,
    /// If there are any, the run has not finished, and `outcome` says nothing.
    pub waiting_jobs: SinceFormat<4, Vec<WaitingJob>>,
}

/// A job that waits for its reviewers.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WaitingJob {
    pub index: u16,
    pub name: String,
    pub environment: String,
}

/// The runs of one workflow on one ref. A success after a failure in the same series counts as a recovery.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunSeries {
    pub repo: RepoId,
    pub path: String,
    pub git_ref: String,
    /// The cron expression of scheduled runs, otherwise empty. Each schedule has its own series, because a
    /// nightly run often tests more than a push or an hourly run.
    pub cron: String,
    /// True for runs that have a branch's ref but do not count for it, such as those of a stranger's comment.
    pub is_outside: SinceFormat<5, bool>,
}

impl RunSeries {
    /// Returns the series without a schedule. It sorts before the others of its workflow and ref.
    #[must_use]
    pub fn new(repo: RepoId, path: &str, git_ref: &str) -> Self {
        Self {
            repo,
            path: truncate_field(path),
            git_ref: truncate_field(git_ref),
            cron: String::new(),
            is_outside: false.into(),
        }
    }
}

/// Cuts a name or title to the length that messages and series store.
#[must_use]
pub fn truncate_field(text: &str) -> String {
    text.chars().take(255).collect()
}

/// The latest run of a [`RunSeries`] that succeeded or failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LatestResult {
    pub failed: bool,
    pub delivery: Option<DeliveryId>,
    /// Index of the entry that accepted the delivery.
    pub accepted: LogIndex,
    /// The run's number. Orders the reruns of one delivery.
    pub number: u64,
    /// None if the series does not count for a branch or tag, or if a release before 0.5 has archived the run.
    pub verdict: SinceFormat<5, Option<Arc<RefVerdict>>>,
    /// For each artifact, the delivery of the newest successful run from which somebody has deleted it. The key is a
    /// hash, because the name may be the leak.
    pub deleted_artifacts: SinceFormat<5, BTreeMap<u64, DeliveryId>>,
}
