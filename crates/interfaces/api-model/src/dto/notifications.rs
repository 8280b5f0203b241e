//! Notification rules as the API shows them. No answer contains the URL of a webhook or a stored secret.

use cluster_state::ClusterState;
use domain::limits::MAX_RULE_ITEMS;
use domain::{NotificationTarget, RuleRecord, WebhookFormat};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{REPO_NAME, RULE_NAME};

/// When a rule sends a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NotifyOn {
    /// A run failed, timed out or was lost.
    Failure,
    /// A run succeeded after the one before it had failed.
    Recovery,
    /// A job has begun to wait for its reviewers.
    Approval,
}

/// A notification rule to add or to replace. It has either `url` or `mail`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PutRule {
    /// Names of registered repositories; empty for all.
    #[schemars(length(max = MAX_RULE_ITEMS), inner(regex(pattern = REPO_NAME)))]
    pub repos: Vec<String>,
    /// Branches, or patterns with `*`, `**` and a leading `!`; empty for all branches and tags.
    #[schemars(length(max = MAX_RULE_ITEMS))]
    pub branches: Vec<String>,
    /// True if the rule also covers runs of pull requests. `branches` then applies to their target branch.
    pub pull_requests: bool,
    /// When to send a message. Default: on failure and on recovery.
    #[schemars(length(min = 1))]
    pub on: Option<Vec<NotifyOn>>,
    /// URL to send webhooks to. Later answers show only its scheme, host and port.
    pub url: Option<String>,
    /// What the receiver at `url` expects. Default: `standard`, Troupe's own JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = WebhookFormat::NAMES))]
    pub format: Option<String>,
    /// Secret that signs the webhooks: `whsec_` and base64. If omitted, a rule that already sends to the same
    /// server keeps its secret, and any other rule gets a generated secret.
    pub secret: Option<String>,
    /// Addresses to send mail to.
    #[schemars(length(max = MAX_RULE_ITEMS))]
    pub mail: Vec<String>,
}

/// A notification rule with its delivery statistics.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RuleView {
    /// Name of the rule.
    #[schemars(extend("pattern" = RULE_NAME))]
    pub name: String,
    /// Names of repositories; empty for all.
    pub repos: Vec<String>,
    /// Patterns of branches; empty for all branches and tags.
    pub branches: Vec<String>,
    /// True if the rule also covers runs of pull requests.
    pub pull_requests: bool,
    /// Whether the rule sends a message on failure and on recovery.
    pub on: Vec<NotifyOn>,
    /// True if it also does for `approval`, which `on` leaves out because older clients cannot read it.
    pub on_approval: bool,
    /// Scheme, host and port that webhooks go to; null for mail.
    pub server: Option<String>,
    /// Format of the webhooks; missing for mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = WebhookFormat::NAMES))]
    pub format: Option<String>,
    /// Addresses that mail goes to; empty for webhooks.
    pub mail: Vec<String>,
    /// Number of messages that wait to be sent.
    pub pending: u64,
    /// Number of messages that were dropped without being delivered.
    pub dropped: u64,
    /// Time when the receiver last accepted a message.
    pub last_sent_at: Option<u64>,
    /// Why sending last failed. Later successes do not clear this field; replacing the rule does.
    pub last_error: Option<String>,
    /// Time of `last_error`.
    pub last_error_at: Option<u64>,
}

impl RuleView {
    #[must_use]
    pub fn occasions(&self) -> Vec<NotifyOn> {
        self.on.iter().copied().chain(self.on_approval.then_some(NotifyOn::Approval)).collect()
    }

    #[must_use]
    pub fn from_state(state: &ClusterState, name: &str, record: &RuleRecord) -> Self {
        let rule = &record.rule;
        let (server, mail) = match &rule.target {
            NotificationTarget::Webhook { server, .. } => (Some(server.clone()), Vec::new()),
            NotificationTarget::Mail { to } => (None, to.clone()),
        };
        let on =
            [rule.on_failure.then_some(NotifyOn::Failure), rule.on_recovery.then_some(NotifyOn::Recovery)];
        let (last_error_at, last_error) =
            record.last_error.as_ref().map(|(at, why)| (at.0, why.to_string())).unzip();
        Self {
            name: domain::split_rule_name(name).1.to_owned(),
            repos: rule.repos.iter().map(ToString::to_string).collect(),
            branches: rule.branches.clone(),
            pull_requests: rule.pull_requests,
            on: on.into_iter().flatten().collect(),
            on_approval: *rule.on_approval,
            server,
            format: rule.target.format().map(|format| format.as_str().to_owned()),
            mail,
            pending: state.notifications_of(name).count() as u64,
            dropped: record.dropped,
            last_sent_at: record.last_sent_at.map(|at| at.0),
            last_error,
            last_error_at,
        }
    }
}

/// Answer to adding or replacing a notification rule.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RulePut")]
pub struct PutRuleReply {
    /// Name of the rule.
    pub name: String,
    /// True if the rule existed before.
    pub existed: bool,
    /// The secret that signs the webhooks, if this request created it. It is never shown again.
    pub secret: Option<String>,
}

/// Answer to removing a notification rule.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RuleRemoved {
    /// Name of the rule.
    pub removed: String,
}

/// Answer to testing a notification rule.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RuleTested")]
pub struct RuleTestResult {
    /// True if the receiver accepted the message.
    pub sent: bool,
    /// Why the message was not accepted; null if it was.
    pub error: Option<String>,
}
