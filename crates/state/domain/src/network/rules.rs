//! The rules for the connections of one attempt.

use std::fmt;
use std::sync::Arc;

use common::shell::quote_if_needed;
use serde::{Deserialize, Serialize};

use super::host_rule::HostRule;
use crate::SinceFormat;

/// How many hosts one list may have.
pub const MAX_HOST_RULES: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListMode {
    /// Connections to other hosts succeed, and the run warns of them.
    Warn,
    Block,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HostList {
    pub mode: ListMode,
    /// An empty list allows nothing.
    pub hosts: Vec<HostRule>,
}

/// Where a rule was set. Holds names as people type them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkRuleSource {
    /// Such as `team/*`.
    Prefix(String),
    Repo(String),
    Environment {
        /// A repository or a prefix.
        repo: String,
        name: String,
    },
    /// The path of the workflow's file.
    Workflow(String),
    /// The rule of this repository that keeps forks and outside events from private addresses.
    PrivateAddresses(String),
}

impl NetworkRuleSource {
    /// Says who can allow the host, and how. `host` is the text of a rule.
    #[must_use]
    pub fn remedy(&self, host: &str) -> String {
        let host = quote_if_needed(host);
        let arguments = match self {
            Self::Prefix(prefix) => format!("'{prefix}' {host}"),
            Self::Repo(repo) => format!("{repo} {host}"),
            Self::Environment { repo, name } => {
                format!("{} {host} --environment {}", quote_if_needed(repo), quote_if_needed(name))
            }
            Self::PrivateAddresses(repo) => format!("{repo} {host} --outsiders"),
            Self::Workflow(_) => return format!("whoever may push can add {host} to x-troupe.network there"),
        };
        format!("an administrator can run `troupe network allow {arguments}`")
    }
}

impl fmt::Display for NetworkRuleSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prefix(name) | Self::Repo(name) => write!(f, "the allow-list of {name}"),
            Self::Environment { repo, name } => {
                write!(f, "the allow-list of {repo} for the environment {name}")
            }
            Self::Workflow(path) => write!(f, "the allow-list in {path}"),
            Self::PrivateAddresses(_) => {
                f.write_str("the rule against private addresses for forks and outside events")
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NetworkRule {
    pub source: NetworkRuleSource,
    pub list: HostList,
}

impl NetworkRule {
    /// Returns whether the rule also allows every public address and every lookup, besides its hosts.
    #[must_use]
    pub fn allows_public(&self) -> bool {
        matches!(self.source, NetworkRuleSource::PrivateAddresses(_))
    }
}

/// A connection must pass every one of these rules, so that none can widen another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NetworkRules(pub Vec<NetworkRule>);

impl NetworkRules {
    /// Returns about how many bytes the hosts take when they are stored.
    #[must_use]
    pub fn host_bytes(&self) -> usize {
        self.0.iter().flat_map(|rule| &rule.list.hosts).map(|host| host.to_string().len() + 1).sum()
    }

    /// Converts to the form stored in a job, which is None if there are no rules.
    #[must_use]
    pub fn stored(self) -> SinceFormat<5, Option<Arc<Self>>> {
        (!self.0.is_empty()).then(|| Arc::new(self)).into()
    }

    pub fn blocking(&self) -> impl Iterator<Item = &NetworkRule> {
        self.0.iter().filter(|rule| rule.list.mode == ListMode::Block)
    }

    /// Returns whether any list blocks what it does not allow.
    #[must_use]
    pub fn blocks(&self) -> bool {
        self.blocking().next().is_some()
    }

    /// Returns a list that keeps the job off every node that cannot enforce it.
    #[must_use]
    pub fn required(&self) -> Option<&NetworkRule> {
        self.blocking().find(|rule| !rule.allows_public())
    }
}

/// Leaves out repeated rules.
impl FromIterator<NetworkRule> for NetworkRules {
    fn from_iter<I: IntoIterator<Item = NetworkRule>>(rules: I) -> Self {
        let mut all = Vec::new();
        for rule in rules {
            if !all.contains(&rule) {
                all.push(rule);
            }
        }
        Self(all)
    }
}
