//! The allow-lists that administrators store, and how they change.
//!
//! They name repositories as workflow policies do, but are records of their own. Released clients replace and remove whole
//! policies, and maintainers may remove environments. Neither may take a list along.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{HostList, HostRule, ListMode, MAX_HOST_RULES, NetworkRuleSource};
use crate::{Refusal, invalid, not_found};

/// How many lists a cluster may have.
pub const MAX_NETWORK_LISTS: usize = 10_000;

/// The jobs that a stored list is for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ListTarget {
    /// A repository's name, or a prefix followed by `*`.
    pub repos: String,
    pub jobs: ListedJobs,
}

/// The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ListedJobs {
    All,
    /// The name is in lower case. The environment need not be registered.
    Environment(String),
    /// The jobs of forks and outside events. Their list holds the exceptions to the rule against private addresses.
    Outsiders,
}

/// Ordered from the most lenient to the strictest. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StoredMode {
    /// Only for [`ListedJobs::Outsiders`]: a shorter prefix decides, or else the rule blocks.
    Inherit,
    Off,
    Warn,
    Block,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredList {
    pub mode: StoredMode,
    pub hosts: BTreeSet<HostRule>,
}

/// Names only what changes, so that two people who edit one list lose nothing. The variant order is part of the stored
/// format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListChange {
    /// Creates the list if there is none. Without a mode, an existing list keeps its own.
    AddHosts {
        hosts: BTreeSet<HostRule>,
        mode: Option<StoredMode>,
    },
    RemoveHosts(BTreeSet<HostRule>),
    SetMode(StoredMode),
    Replace(StoredList),
    Remove,
}

impl ListedJobs {
    #[must_use]
    pub fn environment(name: &str) -> Self {
        Self::Environment(name.to_lowercase())
    }

    /// An exception must not switch its rule on, so the list for outsiders begins without a mode of its own.
    #[must_use]
    pub fn first_mode(&self) -> StoredMode {
        if *self == Self::Outsiders { StoredMode::Inherit } else { StoredMode::Block }
    }
}

impl ListTarget {
    #[must_use]
    pub fn new(repos: &str, jobs: ListedJobs) -> Self {
        Self { repos: repos.to_owned(), jobs }
    }

    #[must_use]
    pub fn source(&self) -> NetworkRuleSource {
        let repo = self.repos.clone();
        match &self.jobs {
            ListedJobs::All if repo.ends_with('*') => NetworkRuleSource::Prefix(repo),
            ListedJobs::All => NetworkRuleSource::Repo(repo),
            ListedJobs::Environment(name) => NetworkRuleSource::Environment { repo, name: name.clone() },
            ListedJobs::Outsiders => NetworkRuleSource::PrivateAddresses(repo),
        }
    }
}

/// Completes "the allow-list of ...".
impl fmt::Display for ListTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.repos)?;
        match &self.jobs {
            ListedJobs::All => Ok(()),
            ListedJobs::Environment(name) => write!(f, " for the environment {name}"),
            ListedJobs::Outsiders => f.write_str(" for forks and outside events"),
        }
    }
}

impl StoredList {
    /// Returns None if the list does not apply.
    #[must_use]
    pub fn in_force(&self) -> Option<HostList> {
        let mode = match self.mode {
            StoredMode::Inherit | StoredMode::Off => return None,
            StoredMode::Warn => ListMode::Warn,
            StoredMode::Block => ListMode::Block,
        };
        Some(HostList { mode, hosts: self.hosts.iter().cloned().collect() })
    }

    #[must_use]
    pub fn covers(&self, host: &HostRule) -> bool {
        self.hosts.contains(host) || self.hosts.iter().any(|own| own.covers(host))
    }

    /// Returns one list that blocks all that either of the two blocks.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Self {
        if self.mode != other.mode {
            return std::cmp::max_by_key(self, other, |list| list.mode).clone();
        }
        let hosts =
            self.hosts.iter().flat_map(|own| other.hosts.iter().filter_map(|host| own.intersect(host)));
        Self { mode: self.mode, hosts: hosts.collect() }
    }
}

impl ListChange {
    /// A mode alone makes no allow-list, because that one would refuse every host.
    #[must_use]
    pub fn may_create(&self, target: &ListTarget) -> bool {
        match self {
            Self::AddHosts { .. } | Self::Replace(_) => true,
            Self::SetMode(_) => target.jobs == ListedJobs::Outsiders,
            Self::RemoveHosts(_) | Self::Remove => false,
        }
    }

    /// Returns the list after the change, or None if it is removed.
    pub fn apply_to(
        &self,
        target: &ListTarget,
        old: Option<&StoredList>,
    ) -> Result<Option<StoredList>, Refusal> {
        let mut list = match old {
            Some(old) => old.clone(),
            None if self.may_create(target) => {
                StoredList { mode: target.jobs.first_mode(), hosts: BTreeSet::new() }
            }
            None => return Err(not_found("allow-list", target)),
        };
        // A rename can leave a list above the limit, and it must stay possible to shorten that one.
        let limit = MAX_HOST_RULES.max(list.hosts.len());
        match self {
            Self::AddHosts { hosts, mode } => {
                list.hosts.extend(hosts.iter().cloned());
                list.mode = mode.unwrap_or(list.mode);
            }
            Self::RemoveHosts(hosts) => {
                if let Some(missing) = hosts.difference(&list.hosts).next() {
                    let near = list.hosts.iter().find(|own| own.intersect(missing).is_some());
                    let near = near.map(|near| format!(", but it has {near}")).unwrap_or_default();
                    return Err(invalid(
                        "hosts",
                        format!("the allow-list of {target} has no entry {missing}{near}"),
                    ));
                }
                list.hosts.retain(|host| !hosts.contains(host));
            }
            Self::SetMode(mode) => list.mode = *mode,
            Self::Replace(new) => list.clone_from(new),
            Self::Remove => return Ok(None),
        }
        let count = list.hosts.len();
        if count > limit {
            let why = format!(
                "the list would have {count}, the limit is {MAX_HOST_RULES}; use wildcards or ranges"
            );
            return Err(invalid("hosts", why));
        }
        if list.mode == StoredMode::Inherit && target.jobs != ListedJobs::Outsiders {
            return Err(invalid("mode", "only the list for forks and outside events can inherit its mode"));
        }
        Ok(Some(list))
    }
}
