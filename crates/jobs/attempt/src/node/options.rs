//! How a node is configured to run attempts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::Retention;
use common::live::Live;
use containers::eviction::Budget;
use domain::{Labels, NodeId, NodeName, Policy, RepoName};
use expansion::isolation::Isolation;
use expansion::published::ActionRules;
use storage::artifacts::Limits;
use storage::caches;

use super::devices::DeviceKind;
use crate::nodejs::{self, Runtimes};

/// The default of `runner.default_image`. `troupe init` of release 0.3 wrote it into every configuration, so it
/// does not count as an administrator's choice.
pub const BARE_IMAGE: &str = "debian:bookworm";

#[derive(Debug, Clone)]
pub struct Options {
    pub node: NodeId,
    pub name: NodeName,
    /// Has one subdirectory per attempt. Must be the directory of the log store.
    pub attempts: PathBuf,
    /// Decides when free space on the disk holding `attempts` counts as low.
    pub budget: Budget,
    /// Mirrors keep the commits of runs this long.
    pub retention: Retention,
    pub images: Live<ConfiguredImages>,
    /// What the firewall opens to jobs.
    pub reachable: Vec<containers::Reachable>,
    /// The mirrors that the configuration names. Jobs of forks may reach them at private addresses.
    pub mirror_urls: Live<Vec<String>>,
    /// The devices that this node offers, by kind.
    pub devices: BTreeMap<Arc<str>, DeviceKind>,
    /// Time between TERM and KILL.
    pub grace: Duration,
    /// Maximum number of processes and threads of one attempt.
    pub pids: u32,
    /// Timeout for one git command.
    pub git_timeout: Duration,
    /// Limits for the artifacts of one attempt.
    pub artifacts: Limits,
    /// Limit for the stored bytes of all artifacts of a repository.
    pub artifacts_quota: Option<u64>,
    /// Limits for one cache.
    pub cache: caches::Limits,
    /// Maximum total size of a repository's caches, in bytes.
    pub caches_bytes: u64,
    /// The API's public URL without a trailing slash. Empty if not configured.
    pub public_url: String,
    pub preparation: Preparation,
    /// How long a snapshot of a set-up is used.
    pub snapshot_lifetime: Duration,
    /// If true, a job runs with a warning where its allow-lists cannot be enforced.
    pub is_for_local_run: bool,
}

/// How much a node prepares for the jobs that it expects. The default is nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Preparation {
    /// The disk budget for spares.
    pub spares_bytes: u64,
    /// For each of the `slots`.
    pub warm_containers: usize,
    pub slots: usize,
}

#[derive(Debug, Clone, Default)]
pub struct ConfiguredImages {
    /// For jobs that name no image.
    pub default: String,
    /// For such jobs too, and before `default`.
    pub by_label: BTreeMap<String, String>,
    /// Runs a job's own Docker engine.
    pub engine: String,
}

impl ConfiguredImages {
    /// Returns the image that an administrator has chosen for a job that names none. The order is: the queue policy's image for the repository
    /// or labels, this node's image for a label, the policy's default, this node's default. Ad hoc jobs
    /// ignore the policy.
    pub(crate) fn choose(&self, policy: &Policy, repo: Option<&RepoName>, labels: &Labels) -> Option<String> {
        let from_policy = repo.and_then(|repo| policy.machine(Some(repo), labels).image);
        let from_node = || labels.iter().find_map(|label| self.by_label.get(label)).map(String::as_str);
        let default = policy.machines.defaults.image.as_deref().filter(|_| repo.is_some());
        let own_default = Some(self.default.as_str()).filter(|image| *image != BARE_IMAGE);
        from_policy.as_deref().or_else(from_node).or(default).or(own_default).map(str::to_owned)
    }
}

/// What attempts need for actions of other repositories.
#[derive(Debug, Clone)]
pub struct PublishedActions {
    pub rules: Arc<ActionRules>,
    pub runtimes: Arc<Runtimes>,
    /// Controls the isolated parsing of actions that are resolved while a job runs.
    pub isolation: Isolation,
}

impl PublishedActions {
    /// Returns settings that provide neither published actions nor Node.js.
    pub(crate) fn disabled() -> Self {
        let runtimes = Arc::new(Runtimes::new(nodejs::Options::default()));
        Self { rules: Arc::default(), runtimes, isolation: Isolation::default() }
    }
}
