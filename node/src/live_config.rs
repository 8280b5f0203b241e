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
use crate::config::{Config, Mail, Storage};
use crate::server::Error;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_VALUE_BYTES: usize = 16 * 1024;

/// A configuration, and the clients that it describes. A client that cannot be built is None, because one with other
/// settings might write to the wrong place.
pub(crate) struct Effective {
    pub(crate) config: Config,
    pub(crate) mailer: Option<notify::Mailer>,
    pub(crate) bucket: Option<Bucket>,
    pub(crate) backup_bucket: Option<BackupBucket>,
    /// Why clients are missing, by section. The empty section stands for all.
    failures: Vec<(&'static str, Error)>,
}

impl Effective {
    /// Contacts no server.
    pub(crate) fn from_file(file: &Config) -> Result<Self, Error> {
        let mut effective = Self::new(file, &Overrides::new(), &[]);
        effective.failures.pop().map_or(Ok(effective), |(_, error)| Err(error))
    }

    /// `lost` names the stored secrets that cannot be opened.
    fn new(file: &Config, overrides: &Overrides, lost: &[&'static str]) -> Self {
        let mut own = Self {
            config: file.clone(),
            mailer: None,
            bucket: None,
            backup_bucket: None,
            failures: Vec::new(),
        };
        if !overrides.is_empty() {
            let Some(config) = own.keep("", file.with_overrides(overrides).map(Some).map_err(Error::from))
            else {
                return own;
            };
            own.config = config;
        }
        own.failures.extend(lost.iter().map(|&name| (section_of(name), Error::StoredSecret { name })));

        let Mail { url, user, password_file, from } = own.config.mail.clone();
        let mail = notify::MailSettings { url, user, password_file, from };
        let password = overrides.get(MAIL_PASSWORD).map(stored::as_typed);
        let mailer = (!mail.url.is_empty()).then(|| notify::Mailer::with_password(&mail, password));
        own.mailer = own.keep("mail", mailer.transpose().map_err(Error::from));

        let storage = &own.config.storage;
        let bucket =
            (!storage.bucket.is_empty()).then(|| Bucket::connect(&storage.bucket, &storage.options()));
        own.bucket = own
            .keep("storage", bucket.transpose().map_err(|error| crate::wiring::Error::Bucket(error).into()));
        own.backup_bucket = own.keep("backup", Keeper::bucket(&own.config).map_err(Error::BackupBucket));
        own
    }

    fn keep<T>(&mut self, section: &'static str, built: Result<Option<T>, Error>) -> Option<T> {
        let built = built.map_err(|error| self.failures.push((section, error))).ok()?;
        built.filter(|_| self.failures.iter().all(|(failed, _)| *failed != section))
    }
}

fn section_of(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Lays the settings that a state has stored over a node's file.
pub(crate) fn with_stored(file: &Config, state: &ClusterState, vault: &Vault) -> Effective {
    let (overrides, lost) = open_stored(state, vault);
    Effective::new(file, &overrides, &lost)
}

/// Also returns the names of the secrets that cannot be opened.
fn open_stored(state: &ClusterState, vault: &Vault) -> (Overrides, Vec<&'static str>) {
    let mut overrides = Overrides::new();
    let mut lost = Vec::new();
    for (name, stored) in state.stored_config.iter() {
        let value = match stored {
            StoredValue::Plain(value) => Ok(value.clone()),
            StoredValue::Secret(sealed) => {
                vault.open(CLUSTER_SCOPE, Purpose::Setting(name), &sealed.0).map(Value::Text)
            }
        };
        match value {
            Ok(value) => drop(overrides.insert(name.to_string(), value)),
            Err(_) => lost.extend(SECRETS.into_iter().find(|secret| *secret == &**name)),
        }
    }
    (overrides, lost)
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
}

impl LiveConfig {
    pub(crate) fn new(file: Effective, store: Store, vault: Vault, tasks: TaskBoard) -> Arc<Self> {
        let file = Arc::new(file);
        let cache = Cache { stored: Vec::new(), effective: Arc::clone(&file) };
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
            if !cache.effective.failures.is_empty() {
                self.rebuild(&mut cache, &self.store.state());
            }
        }
    }

    fn rebuild(&self, cache: &mut Cache, state: &ClusterState) {
        let effective = with_stored(&self.file.config, state, &self.vault);
        self.tasks
            .record(Task::Settings, &effective.failures.first().map_or(Ok(()), |(_, error)| Err(error)));
        if effective.config != cache.effective.config {
            self.log_ignored_values(&effective.config);
        }

        cache.stored =
            Vec::from_iter(state.stored_config.iter().map(|(name, value)| (name.clone(), value.clone())));
        cache.effective = Arc::new(effective);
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

    fn seal(&self, name: &str, text: &str) -> Result<StoredValue, Problem> {
        let sealed = self.vault.seal(CLUSTER_SCOPE, Purpose::Setting(name), text);
        Ok(StoredValue::Secret(Sealed(
            sealed.map_err(|error| Problem::invalid(name, error.to_string()))?.into(),
        )))
    }
}

impl NodeConfig for LiveConfig {
    fn list(&self) -> Vec<ConfigView> {
        let state = &self.store.state();
        let defaults = Config::default().shared_values();
        let file = &self.file.config;
        let mut values = self.current().config.shared_values();
        for (name, value) in values.iter_mut().filter(|(name, _)| {
            !state.has_one_member()
                && !api::config::is_per_node_setting(name)
                && !follows_stored_time(state, name)
        }) {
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

    fn prepare(&self, changes: &ConfigChanges) -> Result<StoreConfig, Problem> {
        let state = &self.store.state();
        let before = self.current();
        let current = before.config.shared_values();
        let (mut overrides, mut lost) = open_stored(state, &self.vault);
        for name in &changes.unset {
            if !state.stored_config.contains(&name.as_str().into()) {
                return Err(Problem::not_found("stored setting", name));
            }
            overrides.remove(name);
        }
        for (name, text) in &changes.set {
            overrides.insert(name.clone(), parse(&current, name, text)?);
        }

        // A fault in one section must not block the repair of another.
        let named = || changes.set.keys().chain(&changes.unset);
        lost.retain(|secret| named().all(|name| name != secret));
        let is_named = |section: &str| section.is_empty() || named().any(|name| section_of(name) == section);
        let after = Effective::new(&self.file.config, &overrides, &lost);
        if let Some((_, error)) = after.failures.iter().find(|(section, _)| is_named(section)) {
            return Err(Problem::invalid("settings", error.to_string()));
        }
        if is_named("mail")
            && overrides.contains_key("mail.user")
            && !after.config.mail.user.is_empty()
            && !overrides.contains_key(MAIL_PASSWORD)
        {
            return Err(Problem::invalid(
                MAIL_PASSWORD,
                "store it with mail.user, because other nodes may lack this node's file",
            ));
        }
        if !changes.bucket_is_copied {
            check_bucket(state, &before, &after)?;
        }

        let mut all = Vec::from_iter(changes.unset.iter().map(|name| (name.as_str().into(), None)));
        let values = after.config.shared_values();
        for name in changes.set.keys() {
            let stored = match values.get(name.as_str()) {
                Some(value) => StoredValue::Plain(value.clone()),
                None => self.seal(name, &stored::as_typed(&overrides[name]))?,
            };
            all.push((name.as_str().into(), Some(stored)));
        }
        Ok(StoreConfig { changes: all })
    }
}

/// The default days of logs and artifacts follow from the hours of runs.
fn follows_stored_time(state: &ClusterState, name: &str) -> bool {
    use domain::settings::{ARTIFACT_DAYS, LOG_DAYS, RETENTION_HOURS};
    [LOG_DAYS.name, ARTIFACT_DAYS.name].contains(&name) && state.stored_setting(&RETENTION_HOURS).is_some()
}

fn parse(current: &Values, name: &str, text: &str) -> Result<Value, Problem> {
    if text.len() > MAX_VALUE_BYTES {
        return Err(Problem::invalid(name, format!("expected at most {MAX_VALUE_BYTES} bytes")));
    }
    if SECRETS.contains(&name) {
        return Ok(Value::Text(common::text::trim_secret(text).to_owned()));
    }

    if name == domain::settings::ACTION_SOURCE.name && text.contains('@') {
        return Err(Problem::invalid(
            name,
            "it has a login, which workers could read; set it in each peer's file",
        ));
    }

    let why = "the cluster cannot store it; correct the name, or set it in each node's file. `troupe cluster config` lists the names";
    let known = current
        .get(name)
        .filter(|_| !stored::is_only_in_files(name))
        .ok_or_else(|| Problem::invalid(name, why))?;
    stored::parse_like(known, text.trim()).map_err(|why| Problem::invalid(name, why))
}

/// The nodes keep no copy of what they have moved to a bucket.
fn check_bucket(state: &ClusterState, before: &Effective, after: &Effective) -> Result<(), Problem> {
    let [old, new] = [before, after].map(|one| &one.config.storage);
    let server = |storage: &Storage| {
        let mut options = storage.options();
        options.retain(|option, _| option.ends_with("endpoint") || option.ends_with("account_name"));
        Vec::from_iter(options.into_values())
    };
    // Options that cannot be opened cannot be compared.
    let has_moved = old.bucket.trim_end_matches('/') != new.bucket.trim_end_matches('/')
        || before.bucket.is_some() && server(old) != server(new);

    if has_moved && state.copies.iter().any(|(_, copies)| copies.places.contains(&CopyLocation::Bucket)) {
        let why = "the bucket has the only copies of some logs or artifacts; keep its name and its endpoint, or copy its \
                   objects to the new one and add --bucket-is-copied";
        return Err(Problem::invalid(domain::settings::BUCKET.name, why));
    }
    Ok(())
}
