//! Secrets as the API shows them. No answer contains a secret's value.

use std::collections::BTreeMap;

use domain::{EventKind, SecretLimits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum size of a secret's value.
pub const MAX_SECRET_BYTES: usize = 48 * 1024;
pub const SECRET_NAME: &str = "^[A-Z_][A-Z0-9_]*$";

/// A secret to store.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutSecret {
    /// Value of the secret: text of 1 byte to 48 KiB. It is never shown again. May be omitted if only the limits change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", length(min = 1, max = MAX_SECRET_BYTES))]
    pub value: Option<String>,
    /// Replaces all limits of the secret. If omitted, they stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<SecretLimitsView>,
}

/// Limits which runs get a secret. A run must match every non-empty list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SecretLimitsView {
    /// Branches and full refs, with `*`, `**` and a leading `!`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refs: Vec<String>,
    /// Events, such as `push`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
    /// Paths or names of the workflow files that start the runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workflows: Vec<String>,
}

impl SecretLimitsView {
    #[must_use]
    pub fn from_limits(limits: &SecretLimits) -> Self {
        let events = limits.events.iter().map(|kind| kind.as_str().to_owned()).collect();
        Self { refs: limits.refs.clone(), events, workflows: limits.workflows.clone() }
    }

    /// # Errors
    /// Fails if an event name is unknown.
    pub fn parse(self) -> Result<SecretLimits, UnknownEvent> {
        let kind =
            |name: &String| EventKind::from_name(name).ok_or_else(|| UnknownEvent { name: name.clone() });
        let events = self.events.iter().map(kind).collect::<Result<_, _>>()?;
        let workflows = self.workflows.iter().map(|path| path.trim_start_matches("./").to_owned()).collect();
        Ok(SecretLimits { refs: self.refs, events, workflows })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected one event such as push, found {name:.80?}")]
pub struct UnknownEvent {
    pub name: String,
}

impl std::fmt::Display for SecretLimitsView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lists = [
            ("", domain::full_refs(&self.refs)),
            ("events ", self.events.join(", ")),
            ("workflows ", self.workflows.join(", ")),
        ];
        let set = lists.iter().filter(|(_, list)| !list.is_empty());
        let parts = Vec::from_iter(set.map(|(name, list)| format!("{name}{list}")));
        if parts.is_empty() { f.write_str("no limits") } else { write!(f, "only {}", parts.join("; ")) }
    }
}

/// Answer to storing a secret.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecretPut")]
pub struct PutSecretReply {
    /// Name of the secret.
    #[schemars(extend("pattern" = SECRET_NAME))]
    pub name: String,
    /// True if the secret existed before.
    pub existed: bool,
    /// What may be a mistake, such as a prefix that matches no repository.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Answer to removing a secret.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretRemoved {
    /// Name of the secret.
    #[schemars(extend("pattern" = SECRET_NAME))]
    pub removed: String,
}

/// Names of the secrets of a repository or an environment.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretNames {
    /// Names in alphabetical order; at most 100.
    #[schemars(inner(regex(pattern = SECRET_NAME)))]
    pub names: Vec<String>,
    /// Limits of the secrets that have some, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, SecretLimitsView>,
    /// The secrets that the repository gets from prefixes of its name, each with its prefix. Its own secrets of the
    /// same name override them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited: BTreeMap<String, String>,
}
