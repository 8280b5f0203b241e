//! Declares the operations for notifications.

use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, text};
use crate::dto::{PutRule, PutRuleReply, RuleRemoved, RuleTestResult, RuleView};
use crate::page::Page;

const REPO: Parameter = text(
    "Select the rules that belong to this repository, which its maintainers manage. They send webhooks only to \
     public addresses. Default: the rules of the cluster.",
    crate::dto::names::REPO_NAME,
    "team/app",
);

operation! {
    /// List notification rules by name, without secrets
    ListNotificationRules: GET "/v1/notifications",
    access: Admin,
    limited_tokens: true,
    tag: "events",
    query: { repo: String = REPO },
    answer: Page<RuleView> { 200 => "All rules." },
    errors: [NotFound],
}

operation! {
    /// Add or replace a notification rule
    PutNotificationRule: PUT "/v1/notifications/{name}" { name: String },
    access: Admin,
    limited_tokens: true,
    tag: "events",
    query: { repo: String = REPO },
    body: PutRule,
    answer: PutRuleReply {
        201 => "The rule was added.",
        200 if |put| put.existed => "The rule was replaced. Its pending messages go to the new receiver.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Remove a notification rule and its pending messages
    RemoveNotificationRule: DELETE "/v1/notifications/{name}" { name: String },
    access: Admin,
    limited_tokens: true,
    tag: "events",
    query: { repo: String = REPO },
    answer: RuleRemoved { 200 => "The rule was removed." },
    errors: [NotFound],
}

operation! {
    /// Send a test message
    ///
    /// The answering node sends the message once, and waits up to 15 seconds for the receiver.
    TestNotificationRule: POST "/v1/notifications/{name}/test" { name: String },
    access: Admin,
    limited_tokens: true,
    tag: "events",
    query: { repo: String = REPO },
    answer: RuleTestResult { 200 => "The result, also if the receiver did not accept the message." },
    errors: [NotFound],
}
