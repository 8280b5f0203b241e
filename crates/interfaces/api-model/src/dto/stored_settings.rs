//! All stored settings as one document, and the changes between two versions of them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The stored settings, without secrets.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SettingsExport {
    /// The tables of the settings file.
    pub settings: Map<String, Value>,
    /// Number of secrets for jobs that `settings` does not name.
    pub unnamed_secrets: u64,
    /// What else `settings` leaves out, because no cluster would take it.
    pub warnings: Vec<String>,
}

/// Settings that the cluster should have. What they leave out keeps its value.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WantedSettings {
    /// The tables of the settings file. Null unsets an optional key.
    pub settings: Map<String, Value>,
    /// The same tables with only their secret keys. Each is used if the cluster lacks that secret.
    pub secrets: Map<String, Value>,
    /// True to also use those of `secrets` that the cluster has already.
    pub replace_secrets: bool,
    /// Settings to remove, each as the parts of its key, such as `["pools", "large"]`.
    pub remove: Vec<Vec<String>>,
    /// True to remove all tables, variables and optional keys that `settings` leaves out, except secrets for jobs.
    pub prune: bool,
    /// True to allow changes that lift a protection.
    pub lift_protections: bool,
    /// True to apply the rest if a secret, a person, a provider, a mail server or a forge's repository is missing.
    pub skip_missing: bool,
    /// True to only report what would happen.
    pub dry_run: bool,
}

/// What applying settings has done, or would do.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct SettingsReport {
    /// The settings that differ afterwards.
    pub changes: Vec<SettingChangeView>,
    /// Keys of the settings that stay although the request leaves them out. `prune` removes them.
    pub unlisted: Vec<String>,
    /// A sentence for each protection that the changes lift.
    pub lifted_protections: Vec<String>,
    /// What cannot be applied yet.
    pub missing: Vec<MissingInput>,
    /// What is probably not meant.
    pub warnings: Vec<String>,
}

/// A secret, a person or a server that a setting needs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MissingInput {
    /// Dotted key, as in TOML.
    pub key: String,
    /// What is missing.
    pub reason: String,
}

/// A setting that was added, changed or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingChangeView {
    /// Its dotted key in the settings file, such as `repos."acme/web"`.
    pub key: String,
    /// What has happened to it.
    pub action: SettingAction,
    /// The values that differ.
    pub fields: Vec<FieldChange>,
    /// Names of its secrets that were set. Their values are never shown.
    pub secrets: Vec<String>,
}

/// What has happened to a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingAction {
    Added,
    Changed,
    Removed,
}

/// A value before and after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    /// Its key within the setting.
    pub name: String,
    /// The value before; null if it was not set.
    pub old: Value,
    /// The value afterwards; null if it is not set.
    pub new: Value,
}
