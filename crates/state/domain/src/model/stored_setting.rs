//! Copies of the settings that the cluster stores, which can be read without the state (docs/adr/0092).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::replay::Preset;
use crate::settings::StoredValue;
use crate::{
    CloneCredential, ConnectionSettings, Environment, Grant, ListTarget, NotificationRule,
    NotificationTarget, Policy, PoolSettings, Repo, RepoName, Role, Sealed, SecretLimits, Shadow, StoredList,
    WorkflowPolicy,
};

/// A stored record, with names in place of its ids. The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StoredSetting {
    /// Only the audit records of releases up to 0.6, and of the upgrade from them, have it.
    OldDefaults(Preset),
    Connection {
        name: Arc<str>,
        settings: Box<ConnectionSettings>,
    },
    Pool(Arc<PoolSettings>),
    QueuePolicy(Arc<Policy>),
    WorkflowPolicy {
        repos: Arc<str>,
        policy: Arc<WorkflowPolicy>,
    },
    Repo(Box<RepoSettings>),
    Environment {
        repo: RepoName,
        rules: Environment,
        reviewers: Vec<String>,
    },
    Variable {
        scope: NamedScope,
        name: Arc<str>,
        value: Arc<str>,
    },
    Secret {
        scope: NamedScope,
        name: Arc<str>,
        value: Sealed,
        limits: SecretLimits,
    },
    NotificationRule {
        repo: Option<RepoName>,
        name: Arc<str>,
        rule: NotificationRule,
    },
    Role {
        who: String,
        role: Role,
        grant: Arc<Grant>,
    },
    NetworkList {
        target: ListTarget,
        list: Arc<StoredList>,
    },
    Config {
        name: Arc<str>,
        value: StoredValue,
    },
}

/// A repository's record, and what other tables say about it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RepoSettings {
    pub repo: Repo,
    pub connection: Option<Arc<str>>,
    pub is_enabled: bool,
    pub is_public: bool,
    pub shadow: Option<Shadow>,
    pub disabled_workflows: Vec<String>,
}

/// The owner of a variable or a secret. The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NamedScope {
    /// Without its `*`.
    Prefix(Arc<str>),
    Repo(RepoName),
    Environment(RepoName, Arc<str>),
}

/// A setting before and after a change. Its sealed values are empty.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SettingChange {
    /// None if the setting was added.
    pub old: Option<StoredSetting>,
    /// None if it was removed.
    pub new: Option<StoredSetting>,
    /// The names of the sealed values that the change has set or replaced.
    pub new_secrets: Vec<String>,
}

impl SettingChange {
    /// Returns None if nothing has changed.
    #[must_use]
    pub fn between(mut old: Option<StoredSetting>, mut new: Option<StoredSetting>) -> Option<Self> {
        if old == new {
            return None;
        }
        let known = old.as_mut().map(StoredSetting::take_secrets).unwrap_or_default();
        let present = new.as_mut().map(StoredSetting::take_secrets).unwrap_or_default();
        let added = present.into_iter().filter(|secret| !known.contains(secret));
        Some(Self { old, new, new_secrets: added.map(|(name, _)| name.to_owned()).collect() })
    }
}

impl StoredSetting {
    /// Empties the sealed values, and returns them with their names. Audit records store these names.
    fn take_secrets(&mut self) -> Vec<(&'static str, Sealed)> {
        let mut all = Vec::new();
        match self {
            Self::Connection { settings, .. } => all.push(("credentials", &mut settings.secrets)),
            Self::Repo(settings) => {
                let Repo { webhook_secret, access, .. } = &mut settings.repo;
                all.push(("webhook_secret", webhook_secret));
                match &mut access.clone {
                    CloneCredential::Nobody => {}
                    CloneCredential::Token(token) => all.push(("token", token)),
                    CloneCredential::Key(key) => all.push(("ssh_key", key)),
                }
                all.extend(access.status.as_mut().map(|status| ("status_token", &mut status.token)));
            }
            Self::Secret { value, .. } => all.push(("value", value)),
            Self::Config { value: StoredValue::Secret(sealed), .. } => all.push(("secret", sealed)),
            Self::NotificationRule { rule, .. } => {
                if let NotificationTarget::Webhook { url, secret, .. } = &mut rule.target {
                    all.extend([("url", url), ("secret", secret)]);
                }
            }
            Self::OldDefaults(_)
            | Self::Pool(_)
            | Self::QueuePolicy(_)
            | Self::WorkflowPolicy { .. }
            | Self::Environment { .. }
            | Self::Variable { .. }
            | Self::Role { .. }
            | Self::Config { .. }
            | Self::NetworkList { .. } => {}
        }
        all.into_iter().map(|(name, sealed)| (name, std::mem::take(sealed))).collect()
    }
}
