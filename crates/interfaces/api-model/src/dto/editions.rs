//! Editions, and what switching to one changes.

use cluster_state::ClusterState;
use cluster_state::options::{self, EditionChange};
use domain::{Edition, Repo};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Defaults that all editions have now. Programs may still know their names.
const RETIRED_NAMES: [&str; 7] = [
    "kept_directories",
    "longest_path_first",
    "machine_in_log",
    "mail_to_maintainers",
    "personal_mail",
    "slow_shortcuts_drop",
    "warm_containers",
];

/// The editions of the cluster and its repositories.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionsView {
    /// The edition that new repositories get, such as `0.3`.
    pub cluster: String,
    /// The newest edition that all nodes know.
    pub newest: String,
    /// The repositories that have an older edition than that, with what it would change for them.
    pub behind: Vec<EditionChangesView>,
}

/// A switch to another edition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SwitchEdition {
    /// The edition to switch to. Default: the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Names of repositories, or prefixes such as `acme/*`. Default: all repositories, and the cluster itself.
    pub repos: Vec<String>,
    /// True to change nothing, and only say what would change.
    pub dry_run: bool,
}

/// What a switch to another edition changes.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionSwitchView {
    /// The edition that is switched to.
    pub to: String,
    /// The edition that the cluster leaves; null if the cluster's edition stays.
    pub cluster_from: Option<String>,
    /// The repositories whose edition changes.
    pub repos: Vec<EditionChangesView>,
}

/// What another edition changes for one repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionChangesView {
    /// Name of the repository.
    pub repo: String,
    /// Its edition before the switch.
    pub from: String,
    /// The defaults that change. Settings that have the new value already are left out.
    pub changes: Vec<DefaultChangeView>,
}

/// A default that an edition turns on or off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefaultChangeView {
    /// Machine-readable name.
    #[schemars(extend("enum" = Vec::from_iter(options::change_names().chain(RETIRED_NAMES))))]
    pub name: String,
    /// True if it is turned on.
    pub on: bool,
    /// What holds while it is on.
    pub description: String,
}

impl EditionsView {
    #[must_use]
    pub fn from_state(state: &ClusterState) -> Self {
        let newest = Edition::newest_in(state.release);
        let repos = state.repo_names.iter().filter_map(|(_, id)| state.repos.get(id));
        let behind =
            repos.filter(|repo| repo.edition() < newest).map(|repo| EditionChangesView::new(repo, newest));
        Self { cluster: state.edition().to_string(), newest: newest.to_string(), behind: behind.collect() }
    }
}

impl EditionChangesView {
    #[must_use]
    pub fn new(repo: &Repo, to: Edition) -> Self {
        let view = |change: EditionChange| DefaultChangeView {
            name: change.name.to_owned(),
            on: change.is_on,
            description: change.description.to_owned(),
        };
        Self {
            repo: repo.name.to_string(),
            from: repo.edition().to_string(),
            changes: options::changes_in_edition(repo, to).into_iter().map(view).collect(),
        }
    }
}
