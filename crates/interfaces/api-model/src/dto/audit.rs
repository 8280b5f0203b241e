//! Audit records as the API shows them.

use domain::{AuditRecord, LogIndex, TokenId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::stored_settings::SettingChangeView;

/// A change, sign-in or backup.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct AuditView {
    /// Number of the record. Later records have higher numbers, with gaps.
    pub id: u64,
    /// Time of the action.
    pub at: u64,
    /// A person's name, or `token:`, `node:` or `connection:` and a name. Empty for a sign-in that identified nobody.
    pub actor: String,
    /// ID of the person; null if no person acted.
    pub person: Option<String>,
    /// ID of the token that was used; null if there was none.
    pub token: Option<String>,
    /// IP address that the request came from; null if there was no request.
    pub address: Option<String>,
    /// What was done, such as `secret.put`.
    pub action: String,
    /// Name of the repository at that time; null if the action is about none.
    pub repo: Option<String>,
    /// What the action was about, as text for people.
    pub target: String,
    /// The target with names in place of ids, as far as the record has them.
    pub summary: String,
    /// The settings that the action has changed, with old and new values. Empty in records before release 0.5.
    pub changes: Vec<SettingChangeView>,
    /// Number of further changed settings, for which the record had no room.
    pub omitted_changes: u32,
    /// `ok` or `refused`.
    #[schemars(extend("enum" = ["ok", "refused"]))]
    pub result: String,
    /// Why the action was refused; null if it was not.
    pub reason: Option<String>,
}

impl AuditView {
    #[must_use]
    pub fn from_record(id: LogIndex, record: &AuditRecord, changes: Vec<SettingChangeView>) -> Self {
        Self {
            id,
            at: record.at.0,
            actor: record.actor.name.to_string(),
            person: record.actor.person.map(|id| id.to_string()),
            token: record.actor.token.map(|id| id.to_string()),
            address: record.actor.address.map(|address| address.to_string()),
            action: record.action.to_string(),
            repo: record.repo.as_ref().map(ToString::to_string),
            target: record.target.to_string(),
            summary: summarize(record),
            changes,
            omitted_changes: record.details.omitted_changes,
            result: if record.refusal.is_some() { "refused" } else { "ok" }.to_owned(),
            reason: record.refusal.as_deref().map(str::to_owned),
        }
    }
}

fn summarize(record: &AuditRecord) -> String {
    let (first, rest) = record.target.split_once(' ').unwrap_or((&record.target, ""));
    // In these actions, a name follows the id of a token or a delivery. All ids have one form.
    let has_name =
        ["token.", "run.dispatch", "run.trial"].iter().any(|start| record.action.starts_with(start));
    match &record.details.target_name {
        Some(name) => format!("{name} {rest}").trim_end().to_owned(),
        None if has_name && !rest.is_empty() && first.parse::<TokenId>().is_ok() => rest.to_owned(),
        None => record.target.to_string(),
    }
}
