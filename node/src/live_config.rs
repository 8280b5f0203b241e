//! A peer's configuration with the cluster's stored settings, and the clients that follow it (docs/adr/0108).

use std::sync::Arc;
use std::time::Duration;

use api::Problem;
use api::dto::{ConfigChanges, ConfigSource, ConfigView};
use api::operations::config::NodeConfig;
use cluster_state::ClusterState;
use common::live::Live;
use common::tasks::{Task, TaskBoard};
use domain::settings::{StoredValue, Value, Values};
use domain::{CopyLocation, Sealed};
use parking_lot::Mutex;
use raft_store::Store;
use replication::buckets::Bucket;
use secrets::{CLUSTER_SCOPE, Purpose, Vault};
use state_machine::StoreConfig;

use crate::backups::{BackupBucket, Keeper};
use crate::config::stored::{self, MAIL_PASSWORD, Overrides, SECRETS};
use crate::config::{Config, Mail};
use crate::server::Error;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_VALUE_BYTES: usize = 16 * 1024;

/// A configuration, and the clients that it describes.
pub(crate) struct Effective {
    pub(crate) config: Config,
    pub(crate) mailer: Option<notify::Mailer>,
    pub(crate) bucket: Option<Bucket>,
    pub(crate) backup_bucket: Option<BackupBucket>,
}

impl Effective {
    /// Contacts no server.
    pub(crate) fn new(file: &Config, overrides: &Overrides) -> Result<Self, Error> {
        let config = if overrides.is_empty() { file.clone() } else { file.with_overrides(overrides)? };
        let Mail { url, user, password_file, from } = config.mail.clone();
        let mail = notify::MailSettings { url, user, password_file, from };
        let password = overrides.get(MAIL_PASSWORD).map(stored::as_typed);

        let mailer =
            (!mail.url.is_empty()).then(|| notify::Mailer::with_password(&mail, password)).transpose()?;
        let storage = &config.storage;
        let bucket =
            (!storage.bucket.is_empty()).then(|| Bucket::connect(&storage.bucket, &storage.options()));
        let bucket = bucket.transpose().map_err(crate::wiring::Error::Bucket)?;
        let backup_bucket = Keeper::bucket(&config).map_err(Error::BackupBucket)?;
        Ok(Self { config, mailer, bucket, backup_bucket })
    }
}

pub(crate) struct LiveConfig {
    file: Arc<Effective>,
    store: Store,
    vault: Vault,
    tasks: TaskBoard,
    cache: Mutex<Cache>,
}

struct Cache {
    stored: Vec<(Arc<str>, StoredValue)>,
    effective: Arc<Effective>,
    /// Set if `stored` could not be used. `effective` then has the settings from before.
    has_failed: bool,
}

impl LiveConfig {
    pub(crate) fn new(file: Effective, store: Store, vault: Vault, tasks: TaskBoard) -> Arc<Self> {
        let file = Arc::new(file);
        let cache = Cache { stored: Vec::new(), effective: Arc::clone(&file), has_failed: false };
        Arc::new(Self { file, store, vault, tasks, cache: Mutex::new(cache) })
    }

    /// Returns what holds in the state that this node has applied.
    pub(crate) fn current(&self) -> Arc<Effective> {
        let mut cache = self.cache.lock();
        let state = self.store.state();
        if !state.stored_config.iter().eq(cache.stored.iter().map(|(name, value)| (name, value))) {
            self.rebuild(&mut cache, &state);
        }
        Arc::clone(&cache.effective)
    }

    pub(crate) fn part<T: 'static>(self: &Arc<Self>, read: fn(&Effective) -> T) -> Live<T> {
        let config = Arc::clone(self);
        Live::new(move || read(&config.current()))
    }

    /// Resolves when a part differs from that of `before`. Meanwhile, tries again what has failed.
    pub(crate) async fn until_changed<T: PartialEq>(&self, before: &Effective, read: fn(&Config) -> T) {
        while read(&self.current().config) == read(&before.config) {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let mut cache = self.cache.lock();
            if cache.has_failed {
                self.rebuild(&mut cache, &self.store.state());
            }
        }
    }

    fn rebuild(&self, cache: &mut Cache, state: &ClusterState) {
        let built = self.open_all(state, &[]).and_then(|overrides| self.build(&overrides));
        self.tasks.record(Task::Settings, &built.as_ref().map_err(|problem| &problem.detail));

        cache.stored =
            Vec::from_iter(state.stored_config.iter().map(|(name, value)| (name.clone(), value.clone())));
        cache.has_failed = built.is_err();
        if let Ok(effective) = built {
            self.log_ignored_values(&effective.config);
            cache.effective = Arc::new(effective);
        }
    }

    fn log_ignored_values(&self, effective: &Config) {
        let defaults = Config::default().shared_values();
        let effective = effective.shared_values();
        for (name, own) in self.file.config.shared_values() {
            if [&defaults, &effective].iter().all(|values| values.get(&name) != Some(&own)) {
                tracing::warn!(%name, "ignoring this setting of the node's file, because the cluster has stored it");
            }
        }
    }

    fn build(&self, overrides: &Overrides) -> Result<Effective, Problem> {
        Effective::new(&self.file.config, overrides)
            .map_err(|error| Problem::invalid("settings", error.to_string()))
    }

    /// Leaves out the `replaced` settings, so that a secret that is lost can be set again.
    fn open_all(&self, state: &ClusterState, replaced: &[&String]) -> Result<Overrides, Problem> {
        let mut overrides = Overrides::new();
        for (name, stored) in state.stored_config.iter() {
            let value = match stored {
                _ if replaced.iter().any(|other| ***other == **name) => continue,
                StoredValue::Plain(value) => value.clone(),
                StoredValue::Secret(sealed) => {
                    let opened = self.vault.open(CLUSTER_SCOPE, Purpose::Setting(name), &sealed.0);
                    Value::Text(opened.map_err(|error| Problem::invalid(name, error.to_string()))?)
                }
            };
            overrides.insert(name.to_string(), value);
        }
        Ok(overrides)
    }

    fn seal(&self, name: &str, text: &str) -> Result<StoredValue, Problem> {
        let sealed = self.vault.seal(CLUSTER_SCOPE, Purpose::Setting(name), text);
        Ok(StoredValue::Secret(Sealed(
            sealed.map_err(|error| Problem::invalid(name, error.to_string()))?.into(),
        )))
    }
}

impl NodeConfig for LiveConfig {
    fn list(&self, state: &ClusterState) -> Vec<ConfigView> {
        let defaults = Config::default().shared_values();
        let file = &self.file.config;
        let mut values = self.current().config.shared_values();
        for (name, value) in values
            .iter_mut()
            .filter(|(name, _)| !state.has_one_member() && !api::config::is_per_node_setting(name))
        {
            value.clone_from(&state.settings.get(name).unwrap_or(value).clone());
        }

        let has_own = [
            !file.backup.bucket_options.is_empty(),
            !file.mail.user.is_empty(),
            !file.storage.bucket_options.is_empty(),
        ];
        for (name, has_own) in SECRETS.into_iter().zip(has_own) {
            let is_set = has_own || state.stored_config.contains(&name.into());
            values.insert(name.into(), Value::Text(if is_set { "***" } else { "" }.to_owned()));
        }

        let view = |(name, value): (&Arc<str>, &Value)| {
            let text = stored::as_typed(value);
            let source = match defaults.get(name).map_or(text.is_empty(), |default| default == value) {
                _ if state.stored_config.contains(name) => ConfigSource::Stored,
                true => ConfigSource::Default,
                false => ConfigSource::File,
            };
            let storable = !stored::is_only_in_files(name);
            ConfigView {
                name: name.to_string(),
                value: text,
                source,
                storable,
                secret: SECRETS.contains(&&**name),
            }
        };
        values.iter().map(view).collect()
    }

    fn prepare(&self, state: &ClusterState, changes: &ConfigChanges) -> Result<StoreConfig, Problem> {
        let before = self.current().config.shared_values();
        let named = Vec::from_iter(changes.set.keys().chain(&changes.unset));
        let mut overrides = self.open_all(state, &named)?;
        for (name, text) in &changes.set {
            overrides.insert(name.clone(), parse(&before, name, text)?);
        }
        if let Some(name) =
            changes.unset.iter().find(|name| !state.stored_config.contains(&name.as_str().into()))
        {
            return Err(Problem::not_found("stored setting", name));
        }

        let after = self.build(&overrides)?.config.shared_values();
        check_bucket(state, &before, &after, changes)?;

        let mut all = Vec::from_iter(changes.unset.iter().map(|name| (name.as_str().into(), None)));
        for name in SECRETS.into_iter().filter(|name| changes.set.contains_key(*name)) {
            all.push((name.into(), Some(self.seal(name, &stored::as_typed(&overrides[name]))?)));
        }
        // The defaults of some settings follow from another, such as the days of logs from the hours of runs.
        let follows = |name: &Arc<str>| {
            before.get(name) != after.get(name)
                && !changes.set.is_empty()
                && !named.iter().any(|own| ***own == **name)
        };
        let plain = after.iter().filter(|(name, _)| changes.set.contains_key(&***name) || follows(name));
        all.extend(plain.map(|(name, value)| (name.clone(), Some(StoredValue::Plain(value.clone())))));
        Ok(StoreConfig { changes: all })
    }
}

fn parse(current: &Values, name: &str, text: &str) -> Result<Value, Problem> {
    if text.len() > MAX_VALUE_BYTES {
        return Err(Problem::invalid(name, format!("expected at most {MAX_VALUE_BYTES} bytes")));
    }
    if SECRETS.contains(&name) {
        return Ok(Value::Text(common::text::trim_secret(text).to_owned()));
    }

    let why = "the cluster cannot store it; correct the name, or set it in each node's file. `troupe cluster config` lists the names";
    let known = current
        .get(name)
        .filter(|_| !stored::is_only_in_files(name))
        .ok_or_else(|| Problem::invalid(name, why))?;
    stored::parse_like(known, text.trim()).map_err(|why| Problem::invalid(name, why))
}

/// The nodes keep no copy of what they have moved to a bucket.
fn check_bucket(
    state: &ClusterState,
    before: &Values,
    after: &Values,
    changes: &ConfigChanges,
) -> Result<(), Problem> {
    let name = domain::settings::BUCKET.name;
    let is_used = || state.copies.iter().any(|(_, copies)| copies.places.contains(&CopyLocation::Bucket));
    if before.get(name) == after.get(name) || changes.bucket_is_copied || !is_used() {
        return Ok(());
    }
    Err(Problem::invalid(
        name,
        "the bucket has the only copies of some logs or artifacts; copy its objects to the new one, then add --bucket-is-copied",
    ))
}
