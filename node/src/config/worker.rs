//! The settings that a worker takes over from its peer at each start, so that a new machine needs only a token.

use domain::{DEFAULT_POOL, FORKS_LABEL, PoolSettings};
use figment::Figment;
use figment::providers::Serialized;
use toml::Table;
use workers::protocol::Welcome;

use super::shared::UNANNOUNCED;
use super::{Config, Error, MASK, Role, Scalar, extract, setting};

/// A worker's own values would let its jobs outlive its lease, or write logs that no peer takes.
const BINDING: [&str; 4] =
    ["leases.leader_ms", "leases.node_ms", "leases.safe_job_ms", "runner.max_log_bytes"];
/// These, the section `image` and [`UNANNOUNCED`] apply unless the worker has another value than the default.
const SUGGESTED: [&str; 3] = ["caches.cache_mib", "caches.snapshot_seconds", "runner.registries"];

impl Config {
    pub(super) fn check_worker(&self) -> Result<(), Error> {
        let keys = [
            ("secrets.key_file", &self.secrets.key_file),
            ("cluster.ca_key", &self.cluster.ca_key),
            ("github_app.key_file", &self.github_app.key_file),
        ];
        match keys
            .into_iter()
            .find(|(_, path)| self.node.role == Role::Worker && !path.as_os_str().is_empty())
        {
            Some((field, path)) => Err(Error::Invalid {
                field,
                found: path.display().to_string(),
                expected: "none on a worker".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn suggested_names(&self) -> impl Iterator<Item = String> {
        SUGGESTED
            .into_iter()
            .chain(UNANNOUNCED)
            .map(str::to_owned)
            .chain(self.image.shared().into_keys().map(|name| name.to_string()))
    }

    /// Leaves out the credentials in URLs, and the logins of registries.
    pub(crate) fn settings_for_workers(&self) -> String {
        let own = Table::try_from(self.with_portable_cas().masked()).unwrap_or_default();
        let names = BINDING.into_iter().map(str::to_owned).chain(self.suggested_names());
        let chosen = names.filter_map(|name| Some((name.clone(), setting(&own, &name)?.clone())));
        let mut chosen = Table::from_iter(chosen);
        chosen.insert("runner.registries".to_owned(), self.registry_mirrors().into());
        chosen.to_string().replace(&format!("{MASK}@"), "")
    }

    pub(crate) fn with_welcome(&self, welcome: &Welcome) -> Result<Self, Error> {
        if ![DEFAULT_POOL, &welcome.pool].contains(&self.node.pool.as_str()) {
            let expected = format!("none, because this worker's token was for the pool {}", welcome.pool);
            return Err(Error::Invalid { field: "node.pool", found: self.node.pool.clone(), expected });
        }
        let given: Table = welcome
            .settings
            .parse()
            .map_err(|error| Box::new(figment::Error::from(format!("the peer's settings: {error}"))))?;
        let [own, defaults] =
            [self, &Self::default()].map(|config| Table::try_from(config).unwrap_or_default());
        let suggested = self.suggested_names().filter(|name| setting(&own, name) == setting(&defaults, name));
        let names = BINDING.into_iter().map(str::to_owned).chain(suggested);
        let values = names.filter_map(|name| Some(Serialized::default(&name, given.get(&name)?)));
        let sources = values.fold(Figment::from(Serialized::defaults(self)), Figment::merge);
        let mut config: Self = extract(&sources)?;
        config.node.pool.clone_from(&welcome.pool);
        config.node.chooses_slots = self.node.chooses_slots && welcome.offer.is_none();
        if let Some(PoolSettings { labels, capacity, properties, .. }) = &welcome.offer {
            let node = &mut config.node;
            node.taints = properties.taints.iter().cloned().collect();
            // A pool's settings describe Linux with containers. Only the node knows what its driver's machines are.
            if config.driver.is_set() {
                node.labels.extend(labels.iter().filter(|label| *label == FORKS_LABEL).map(str::to_owned));
                return Ok(config);
            }
            node.slots = capacity.slots;
            node.cpu_millis = capacity.resources.cpu_millis;
            node.memory_mib = capacity.resources.memory_mib;
            node.disk_mib = properties.disk_mib;
            node.labels = labels.iter().map(str::to_owned).collect();
            node.attributes.extend(
                properties.attributes.iter().map(|(name, value)| (name.clone(), Scalar(value.clone()))),
            );
        }
        Ok(config)
    }
}
