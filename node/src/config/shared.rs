//! Collects the settings that must be the same on all nodes. Each node announces its values to the cluster
//! (docs/adr/0030).

use domain::settings::{self, Setting, Values};

use super::Config;

/// The cluster can store these, but nodes may have different values in their files without a warning.
pub(super) const UNANNOUNCED: [&str; 8] = [
    "actions.node_musl_url",
    "actions.node_url",
    settings::ACTION_SOURCE.name,
    settings::ACTION_SOURCES.name,
    settings::CAS.name,
    "runner.default_image",
    "runner.engine_image",
    "runner.images",
];

impl Config {
    /// Returns this node's values of the cluster-wide settings. Omits credentials, and file paths, which may
    /// differ between machines.
    #[must_use]
    pub fn shared_settings(&self) -> Values {
        let Self {
            actions,
            artifacts,
            backup,
            caches,
            cluster,
            http,
            identity,
            leases,
            mail,
            pools,
            queue,
            raft,
            storage,
            ..
        } = self.clone().masked();
        let mut allowed: Vec<_> = actions.allowed.iter().map(|name| name.to_lowercase()).collect();
        allowed.sort();
        allowed.dedup();
        let adopted = [
            settings::ALLOWED_ACTIONS.with(allowed),
            settings::COMMITS_ONLY.with(actions.commits_only),
            settings::PREFER_JAVASCRIPT.with(actions.prefer_javascript),
            settings::ARTIFACT_MIB.with(artifacts.artifact_mib),
            settings::ARTIFACT_FILES.with(artifacts.files),
            settings::ARTIFACTS_REPOSITORY_MIB.with(artifacts.repository_mib),
            settings::PROVENANCE_DAYS.with(artifacts.provenance_days),
            settings::BACKUP_KEEP.with(backup.keep),
            settings::CACHES_REPOSITORY_MIB.with(caches.repository_mib),
            settings::DEAD_AFTER_MS.with(cluster.dead_after_ms),
            settings::MAX_VOTERS.with(cluster.max_voters as u64),
            settings::PUBLIC_URL.with(http.public_url.trim_end_matches('/').to_owned()),
            settings::ISSUER.with(identity.issuer.trim_end_matches('/').to_owned()),
            settings::MAX_OPEN_JOBS.with(queue.max_open_jobs.into()),
            settings::MEMORY_SECONDS.with(queue.memory_seconds),
            settings::COPY_TIMEOUT_MS.with(storage.copy_timeout_ms),
            settings::REPLICAS.with(storage.replicas.into()),
        ];
        let compared = [
            settings::BACKUP_BUCKET.with(backup.bucket.trim_end_matches('/').to_owned()),
            settings::BACKUP_INTERVAL_SECONDS.with(backup.interval_seconds),
            Setting::new("leases.leader_ms").with(leases.leader_ms),
            Setting::new("leases.node_ms").with(leases.node_ms),
            Setting::new("leases.safe_job_ms").with(leases.safe_job_ms),
            Setting::new("mail.from").with(mail.from),
            Setting::new("mail.url").with(mail.url),
            Setting::new("mail.user").with(mail.user),
            Setting::new("pools.providers").with(Vec::from_iter(pools.providers.into_keys())),
            Setting::new("raft.election_ms").with(raft.election_ms),
            Setting::new("raft.heartbeat_ms").with(raft.heartbeat_ms),
            Setting::new("raft.log_segment_mib").with(raft.log_segment_mib),
            Setting::new("raft.min_free_mib").with(raft.min_free_mib),
            Setting::new("raft.propose_timeout_ms").with(raft.propose_timeout_ms),
            settings::BUCKET.with(storage.bucket.trim_end_matches('/').to_owned()),
        ];
        adopted
            .into_iter()
            .chain(compared)
            .chain(queue.retention().to_values())
            .chain(self.image.shared())
            .collect()
    }

    /// Returns the settings that a joining machine takes over, as far as they are not the defaults. Mail and
    /// providers are left out, because they need files of this machine.
    #[doc(hidden)]
    pub fn settings_for_new_nodes(&self) -> Result<String, toml::ser::Error> {
        let own = toml::Table::try_from(self.with_portable_cas())?;
        let defaults = toml::Table::try_from(Self::default())?;
        let shared = self.shared_settings();
        let mut chosen = toml::Table::new();
        let is_portable = |name: &&str| !name.starts_with("mail.") && !name.starts_with("pools.");
        let more = UNANNOUNCED.into_iter().chain(["backup.bucket_options", "storage.bucket_options"]);
        for name in shared.keys().map(|name| &**name).filter(is_portable).chain(more) {
            if let Some(value) = setting(&own, name).filter(|value| Some(*value) != setting(&defaults, name))
            {
                chosen.insert(name.to_owned(), value.clone());
            }
        }

        let mirrors = self.registry_mirrors();
        if !mirrors.is_empty() {
            chosen.insert("runner.registries".to_owned(), mirrors.into());
        }
        toml::to_string(&chosen)
    }

    /// Copies the CAs of `network.ca_file` to `network.cas`, because another machine lacks that file.
    pub(super) fn with_portable_cas(&self) -> Self {
        let mut config = self.clone();
        config.network.cas = self.network.cas_for_others();
        config
    }

    pub(crate) fn image_settings(&self) -> runner_image::Settings {
        let route = format!("{:?} {}", Vec::from_iter(self.mirrors()), self.network.cas);
        runner_image::Settings { route, ..self.image.settings() }
    }

    /// Returns the mirror of each registry that has one.
    pub(super) fn mirrors(&self) -> impl Iterator<Item = (&String, &String)> {
        let all = self.runner.registries.iter().map(|(host, registry)| (host, &registry.mirror));
        all.filter(|(_, mirror)| !mirror.is_empty())
    }

    /// Returns `runner.registries` without the logins, whose files are on this machine.
    pub(super) fn registry_mirrors(&self) -> toml::Table {
        let entry = |mirror: &str| toml::Table::from_iter([("mirror".to_owned(), mirror.into())]);
        self.mirrors().map(|(host, mirror)| (host.clone(), entry(mirror).into())).collect()
    }
}

/// Looks up `section.key`.
pub(crate) fn setting<'a>(config: &'a toml::Table, name: &str) -> Option<&'a toml::Value> {
    let (section, key) = name.split_once('.')?;
    config.get(section)?.get(key)
}
