//! A node's configuration: one TOML file, overridden by `TROUPE_SECTION__KEY` environment variables, and
//! validated before the node starts.

mod backup;
mod driver;
pub(crate) mod extract;
mod image;
mod mail;
mod migration;
mod network;
mod pools;
mod properties;
mod reference;
mod registry;
mod sections;
mod shared;
mod storage;
pub(crate) mod stored;
mod traces;
mod worker;

use std::path::{Path, PathBuf};

pub(crate) use client::labels;
use common::error::Cause;
use containers::Reachable;
use figment::Figment;
use figment::providers::{Env, Format, Serialized};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use api::config::{Http, Queue};
pub use backup::Backup;
pub use driver::Driver;
use extract::extract;
pub use image::Image;
pub use mail::Mail;
pub use network::Network;
pub use pools::{Pools, Provider};
pub use properties::{Devices, Scalar};
pub use reference::reference;
pub use sections::{
    Actions, Caches, Cluster, Executor, GithubApp, Identity, Leases, Log, LogFormat, Metrics, Node, OnStop,
    Raft, Role, Runner, Secrets,
};
pub(crate) use shared::setting;
pub use storage::{Artifacts, Storage};
pub use traces::Traces;

const MASK: &str = "***";

/// The configuration of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// This node: its name, its directory and what it offers to jobs.
    pub node: Node,
    /// The HTTP API for people and forges, and its limits.
    pub http: Http,
    /// The port for other nodes, and how a cluster is formed.
    pub cluster: Cluster,
    /// The proxy and the private CAs of this node's network, for the node and its jobs.
    pub network: Network,
    /// Keys that encrypt stored secrets.
    pub secrets: Secrets,
    /// Raft's timing and log. Use the same on all nodes.
    pub raft: Raft,
    /// How long an unreachable node keeps its jobs. Use the same on all nodes.
    pub leases: Leases,
    /// How jobs are run.
    pub runner: Runner,
    /// Runs jobs on Windows, macOS, FreeBSD or virtual machines in place of containers.
    pub driver: Driver,
    /// The runner images, which the cluster builds for jobs that name no image.
    pub image: Image,
    /// Actions from other repositories, and the Node.js runtime for them.
    pub actions: Actions,
    /// A GitHub App, which issues a separate token (`github.token`) for each job.
    pub github_app: GithubApp,
    /// The identity tokens of jobs (`id-token: write`).
    pub identity: Identity,
    /// The mail server for notifications.
    pub mail: Mail,
    /// Where logs, artifacts and caches are kept.
    pub storage: Storage,
    /// Scheduled backups of the cluster's state.
    pub backup: Backup,
    /// Limits of artifacts.
    pub artifacts: Artifacts,
    /// Caches, which jobs keep for later jobs.
    pub caches: Caches,
    /// Limits of the queue.
    pub queue: Queue,
    /// How elastic pools get their machines.
    pub pools: Pools,
    /// Metrics for Prometheus.
    pub metrics: Metrics,
    /// The export of finished runs as OpenTelemetry traces. Set it on every peer, because the leader exports.
    pub traces: Traces,
    /// The node's own log, on stderr.
    pub log: Log,
}

/// An error in loading or validating the configuration.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Network(#[from] egress::NetworkError),
    /// The file cannot be read. Checked explicitly, because figment would silently fall back to the defaults.
    #[error("cannot read the configuration {}: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    /// Invalid TOML, an unknown key, or a wrong type. The message names the key and where it was set.
    #[error("configuration: {0}")]
    Parse(#[from] Box<figment::Error>),
    /// A value outside its limits.
    #[error("configuration: {field} is {found}, expected {expected}")]
    Invalid {
        /// The setting's name, as `section.key`.
        field: &'static str,
        found: String,
        expected: String,
    },
    /// The node's attributes, taints or devices are invalid. `table` is the TOML table that has the mistake.
    #[error("configuration: [{table}]: {source}")]
    Table { table: String, source: Cause },
}

/// A TOML provider for figment. Its built-in provider would pull in a second version of the `toml` crate.
struct Toml;

impl Format for Toml {
    type Error = toml::de::Error;
    const NAME: &str = "TOML";

    fn from_str<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Self::Error> {
        toml::from_str(text)
    }
}

fn environment() -> Env {
    // Variables without `__` (TROUPE_ADDR, TROUPE_TOKEN) configure the client, not the node.
    Env::prefixed("TROUPE_").filter(|key| key.as_str().contains("__")).split("__")
}

/// Returns the text that an environment variable gives to the setting `section.key`.
pub(crate) fn setting_from_environment(name: &str) -> Option<String> {
    environment().iter().find(|(key, _)| key.as_str().eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

impl Config {
    /// Lists the servers from which the configuration takes packages, tools, actions and images.
    pub(crate) fn mirror_urls(&self) -> Vec<String> {
        let actions = &self.actions;
        let of_actions = [&actions.source, &actions.node_url, &actions.node_musl_url]
            .into_iter()
            .chain(actions.sources.values());
        let of_images = self.image.urls().into_iter().map(|(_, url)| url.to_owned());
        let of_registries = self.runner.registries.values().map(|one| format!("https://{}", one.mirror));
        of_actions.cloned().chain(of_images).chain(of_registries).collect()
    }

    /// Loads the defaults, overrides them with the file (if any) and then the environment variables, and
    /// validates the result.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed, or a value is invalid. The [`Error`] names the setting.
    pub fn load(path: Option<&Path>) -> Result<Self, Error> {
        let mut figment = Figment::from(Serialized::defaults(Self::default()));
        if let Some(path) = path {
            std::fs::metadata(path).map_err(|source| Error::File { path: path.to_owned(), source })?;
            figment = figment.merge(Toml::file_exact(path));
        }
        let config: Self = extract(&figment.merge(environment()))?;
        config.check()?;
        Ok(config)
    }

    /// Like [`Config::load`], but lets the node choose its slots if neither the file nor a variable sets them.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Config::load`].
    pub fn load_for_node(path: Option<&Path>) -> Result<Self, Error> {
        let mut config = Self::load(path)?;
        let file = path.map(|path| Figment::from(Toml::file_exact(path))).unwrap_or_default();
        config.node.chooses_slots = file.merge(environment()).find_value("node.slots").is_err();
        Ok(config)
    }

    /// Returns the configuration with bucket options and URL credentials replaced by `***`, for display.
    #[must_use]
    pub fn masked(mut self) -> Self {
        self.storage.bucket_options.values_mut().for_each(|value| *value = MASK.into());
        self.backup.bucket_options.values_mut().for_each(|value| *value = MASK.into());
        let Actions { source, sources, node_url, node_musl_url, .. } = &mut self.actions;
        let urls = [
            &mut self.mail.url,
            &mut self.traces.endpoint,
            &mut self.network.proxy,
            source,
            node_url,
            node_musl_url,
        ];
        for url in urls.into_iter().chain(sources.values_mut()) {
            // Search the text instead of parsing the URL: passwords often contain characters that break
            // parsing.
            if let Some(at) = url.rfind('@') {
                url.replace_range(url[..at].find("://").map_or(0, |scheme| scheme + 3)..at, MASK);
            }
        }
        if let Some(query) = self.traces.endpoint.find('?') {
            self.traces.endpoint.replace_range(query + 1.., MASK);
        }
        self
    }

    fn check(&self) -> Result<(), Error> {
        let invalid = |field, found: &dyn std::fmt::Display, expected: &str| {
            Err(Error::Invalid { field, found: found.to_string(), expected: expected.to_owned() })
        };
        if self.node.name.parse::<domain::NodeName>().is_err() {
            return invalid("node.name", &self.node.name, "1 to 63 characters of a-z, 0-9 and -");
        }
        if self.node.data_dir.as_os_str().is_empty() {
            return invalid("node.data_dir", &"empty", "a directory");
        }
        for (field, addr) in [
            ("http.listen", &self.http.listen),
            ("cluster.listen", &self.cluster.listen),
            ("metrics.listen", &self.metrics.listen),
        ] {
            if addr.parse::<std::net::SocketAddr>().is_err() {
                return invalid(field, addr, "IP:PORT, such as 127.0.0.1:7070");
            }
        }
        let others = [
            ("http.public_url", &self.http.public_url),
            ("identity.issuer", &self.identity.issuer),
            ("github_app.api_url", &self.github_app.api_url),
        ];
        for (field, url) in self.actions.urls().chain(others) {
            if !(url.is_empty() || url.starts_with("http://") || url.starts_with("https://")) {
                return invalid(field, url, "an http or https URL, such as https://ci.example.com");
            }
        }
        let user = &self.runner.user;
        let numbers = user.split_once(':').is_some_and(|(uid, gid)| {
            let number = |text: &str| text.bytes().all(|b| b.is_ascii_digit()) && text.parse::<u32>().is_ok();
            number(uid) && number(gid)
        });
        if !(user.is_empty() || numbers) {
            return invalid("runner.user", user, "UID:GID, such as 1000:1000");
        }
        if let Some(bad) = self.runner.reachable.iter().find(|text| text.parse::<Reachable>().is_err()) {
            return invalid("runner.reachable", bad, ":PORT, ADDRESS, ADDRESS:PORT or *");
        }
        if let Some((bad, expected)) = registry::find_invalid(&self.runner.registries) {
            return invalid("runner.registries", &bad, expected);
        }
        for (field, number, from, to) in self.ranges() {
            if !(from..=to).contains(&number) {
                return invalid(field, &number, &format!("{from} to {to}"));
            }
        }
        if ![1, 3, 5, 7].contains(&self.cluster.max_voters) {
            return invalid("cluster.max_voters", &self.cluster.max_voters, "1, 3, 5 or 7");
        }
        let run_days = self.queue.retention().with_defaults().run_hours.div_ceil(24);
        for (field, days) in
            [("queue.log_days", self.queue.log_days), ("queue.artifact_days", self.queue.artifact_days)]
        {
            if days > run_days && days != cluster_state::Retention::WITH_RUN {
                return invalid(
                    field,
                    &days,
                    &format!(
                        "at most {run_days}, because nothing outlives its run; raise queue.retention_hours"
                    ),
                );
            }
        }
        if self.raft.election_ms < 3 * self.raft.heartbeat_ms {
            return invalid("raft.election_ms", &self.raft.election_ms, "at least 3 times raft.heartbeat_ms");
        }
        // Keep a margin of one fifth of the lease for clock drift and for the time needed to kill containers.
        if self.leases.node_ms.saturating_mul(5) > self.leases.leader_ms.saturating_mul(4) {
            return invalid(
                "leases.node_ms",
                &self.leases.node_ms,
                "at most four fifths of leases.leader_ms, so that the node gives up first",
            );
        }
        self.image.check()?;
        self.network.check()?;
        self.pools.check()?;
        self.check_worker()?;
        self.node.check_traits()
    }

    fn ranges(&self) -> [(&'static str, u64, u64, u64); 42] {
        [
            ("node.slots", u64::from(self.node.slots), 0, domain::Capacity::MAX_SLOTS.into()),
            ("cluster.bootstrap_expect", self.cluster.bootstrap_expect as u64, 1, 7),
            ("cluster.dead_after_ms", self.cluster.dead_after_ms, 1000, 604_800_000),
            ("http.max_body_bytes", self.http.max_body_bytes, 1024, 64 << 20),
            ("http.max_hook_bytes", self.http.max_hook_bytes, 1024, 64 << 20),
            ("http.header_timeout_ms", self.http.header_timeout_ms, 10, 60_000),
            ("http.body_timeout_ms", self.http.body_timeout_ms, 10, 600_000),
            ("http.role_renewal_seconds", self.http.role_renewal_seconds, 1, 3600),
            ("http.leaderless_reads_seconds", self.http.leaderless_reads_seconds, 1, 604_800),
            ("http.max_connections", self.http.max_connections as u64, 1, 1_000_000),
            ("http.max_connections_per_address", self.http.max_connections_per_address as u64, 1, 1_000_000),
            ("raft.heartbeat_ms", self.raft.heartbeat_ms, 10, 60_000),
            ("raft.propose_timeout_ms", self.raft.propose_timeout_ms, 100, 600_000),
            ("raft.min_free_mib", self.raft.min_free_mib, 1, 1 << 20),
            ("raft.log_segment_mib", self.raft.log_segment_mib, 1, 1024),
            ("queue.max_open_jobs", u64::from(self.queue.max_open_jobs), 1, 10_000_000),
            ("leases.node_ms", self.leases.node_ms, 100, 600_000),
            ("leases.safe_job_ms", self.leases.safe_job_ms, 0, 86_400_000),
            ("runner.pull_after_seconds", self.runner.pull_after_seconds, 0, 365 * 86_400),
            ("runner.pids", u64::from(self.runner.pids), 16, 1_000_000),
            ("runner.grace_ms", self.runner.grace_ms, 100, 600_000),
            ("runner.max_log_bytes", self.runner.max_log_bytes, 1024, 1 << 40),
            ("runner.disk_budget_mib", self.runner.disk_budget_mib, 0, 1 << 24),
            ("runner.disk_low_mib", self.runner.disk_low_mib, 0, 1 << 24),
            ("runner.spares_mib", self.runner.spares_mib, 0, 1 << 24),
            ("runner.warm_containers", self.runner.warm_containers.into(), 0, 256),
            ("image.refresh_days", self.image.refresh_days, 1, 3650),
            ("storage.replicas", u64::from(self.storage.replicas), 1, 7),
            ("storage.copy_timeout_ms", self.storage.copy_timeout_ms, 100, 1_800_000),
            ("backup.interval_seconds", self.backup.interval_seconds, 0, 3 * 86_400),
            ("backup.keep", self.backup.keep, 1, 1000),
            ("artifacts.files", self.artifacts.files, 1, 1_000_000),
            ("artifacts.artifact_mib", self.artifacts.artifact_mib, 1, 1 << 24),
            ("artifacts.repository_mib", self.artifacts.repository_mib, 0, 1 << 24),
            ("artifacts.provenance_days", self.artifacts.provenance_days, 1, 36_500),
            ("caches.repository_mib", self.caches.repository_mib, 1, 1 << 24),
            ("caches.cache_mib", self.caches.cache_mib, 1, 1 << 24),
            (
                "caches.snapshot_seconds",
                self.caches.snapshot_seconds,
                1,
                domain::limits::SNAPSHOT_MILLIS / 1000,
            ),
            ("queue.retention_hours", self.queue.retention_hours, 0, 876_000),
            ("queue.log_days", self.queue.log_days, 0, cluster_state::Retention::WITH_RUN),
            ("queue.artifact_days", self.queue.artifact_days, 0, cluster_state::Retention::WITH_RUN),
            ("queue.memory_seconds", self.queue.memory_seconds, 1, 365 * 86_400),
        ]
    }
}
