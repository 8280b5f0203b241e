//! Allow-lists of the hosts to which jobs may connect.

use std::collections::BTreeSet;

use domain::{HostRule, ListChange, ListTarget, ListedJobs, StoredList, StoredMode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// What happens to a connection that a list does not allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    /// It is refused.
    Block,
    /// It succeeds, and the run warns of it.
    Warn,
    /// The list is kept, but has no effect.
    Off,
    /// Only for forks and outside events: a shorter prefix decides, or else it is refused.
    Inherit,
}

/// An allow-list, and the jobs that it is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkListView {
    /// A repository's name, or a prefix followed by `*`.
    pub repos: String,
    /// The environment whose jobs the list is for, in lower case; null if it is not for one.
    pub environment: Option<String>,
    /// True if the list holds the private hosts that forks and outside events may reach.
    pub outsiders: bool,
    /// What happens to other connections.
    pub mode: NetworkMode,
    /// Names, wildcards, addresses and ranges, each with or without a port.
    pub hosts: Vec<String>,
}

/// The allow-lists that were asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkListsView {
    /// The lists, sorted by their repositories.
    pub lists: Vec<NetworkListView>,
    /// What happens when a fork or an outside event connects to a private address; null unless one repository was named.
    pub outsiders_mode: Option<NetworkMode>,
    /// The nodes that cannot block such connections, if no list asks for that, so that they still get such jobs.
    pub unguarded_nodes: Vec<String>,
}

/// A change of an allow-list. `remove` cannot be combined with the other fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkListChange {
    /// The hosts to add. If this is not null, a missing list is created.
    pub add: Option<Vec<String>>,
    /// The entries to take out. The list must have each of them.
    pub remove: Option<Vec<String>>,
    /// The new mode. Null keeps the mode; a new list then has `block`, or `inherit` if it is for outsiders.
    pub mode: Option<NetworkMode>,
}

/// Answer to a change of an allow-list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkListReply {
    /// The list after the change; null if it was removed.
    pub list: Option<NetworkListView>,
    /// What is probably not meant.
    pub warnings: Vec<String>,
}

impl NetworkMode {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Block => "block",
            Self::Warn => "warn",
            Self::Off => "off",
            Self::Inherit => "inherit",
        }
    }
}

impl From<NetworkMode> for StoredMode {
    fn from(mode: NetworkMode) -> Self {
        match mode {
            NetworkMode::Block => Self::Block,
            NetworkMode::Warn => Self::Warn,
            NetworkMode::Off => Self::Off,
            NetworkMode::Inherit => Self::Inherit,
        }
    }
}

impl From<StoredMode> for NetworkMode {
    fn from(mode: StoredMode) -> Self {
        match mode {
            StoredMode::Block => Self::Block,
            StoredMode::Warn => Self::Warn,
            StoredMode::Off => Self::Off,
            StoredMode::Inherit => Self::Inherit,
        }
    }
}

impl NetworkListView {
    #[must_use]
    pub fn new(target: &ListTarget, list: &StoredList) -> Self {
        Self {
            repos: target.repos.clone(),
            environment: if let ListedJobs::Environment(name) = &target.jobs {
                Some(name.clone())
            } else {
                None
            },
            outsiders: target.jobs == ListedJobs::Outsiders,
            mode: list.mode.into(),
            hosts: list.hosts.iter().map(ToString::to_string).collect(),
        }
    }
}

/// Finds the list that a request's path and query name.
pub fn list_target(
    repos: &str,
    environment: Option<&str>,
    is_for_outsiders: bool,
) -> Result<ListTarget, Problem> {
    let jobs = match (environment, is_for_outsiders) {
        (Some(_), true) => {
            return Err(Problem::invalid("outsiders", "cannot be combined with an environment"));
        }
        (Some(name), false) => ListedJobs::environment(name),
        (None, true) => ListedJobs::Outsiders,
        (None, false) => ListedJobs::All,
    };
    Ok(ListTarget::new(repos, jobs))
}

pub fn parse_hosts(field: &str, hosts: &[String]) -> Result<BTreeSet<HostRule>, Problem> {
    hosts
        .iter()
        .map(|host| host.parse::<HostRule>().map_err(|error| Problem::invalid(field, error)))
        .collect()
}

impl TryFrom<NetworkListChange> for ListChange {
    type Error = Problem;

    fn try_from(change: NetworkListChange) -> Result<Self, Problem> {
        match (change.add, change.remove, change.mode.map(StoredMode::from)) {
            (Some(hosts), None, mode) => Ok(Self::AddHosts { hosts: parse_hosts("add", &hosts)?, mode }),
            (None, Some(hosts), None) => Ok(Self::RemoveHosts(parse_hosts("remove", &hosts)?)),
            (None, None, Some(mode)) => Ok(Self::SetMode(mode)),
            (None, None, None) => Err(Problem::invalid("add", "expected one of add, remove and mode")),
            (_, Some(_), _) => Err(Problem::invalid("remove", "cannot be combined with add or mode")),
        }
    }
}
