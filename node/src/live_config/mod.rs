//! A node's configuration with the cluster's stored settings, and the clients that follow it (docs/adr/0108).

mod changes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actors::replica::SharedReplica;
use cluster_state::{ClusterState, Table};
use common::live::Live;
use common::tasks::{Task, TaskBoard};
use domain::settings::{CAS, StoredValue, Value, section_of};
use parking_lot::Mutex;
use replication::buckets::Bucket;
use secrets::{CLUSTER_SCOPE, Purpose, Vault};

use crate::backups::{BackupBucket, Keeper};
use crate::config::stored::{self, MAIL_PASSWORD, Overrides, SECRETS};
use crate::config::{Config, Error as ConfigError, Mail, Role};
use crate::server::Error;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A configuration, and the clients that it describes. A client that cannot be built is None, because one with other
/// settings might write to the wrong place.
pub(crate) struct Effective {
    pub(crate) config: Config,
    pub(crate) mailer: Option<notify::Mailer>,
    pub(crate) bucket: Option<Bucket>,
    pub(crate) backup_bucket: Option<BackupBucket>,
    /// Why clients are missing or stored values do not apply, by section.
    failures: Vec<(String, Error)>,
}

impl Effective {
    /// Contacts no server.
    pub(crate) fn from_file(file: &Config) -> Result<Self, Error> {
        let mut effective = Self::new(file, &Overrides::new(), &[]);
        effective.failures.pop().map_or(Ok(effective), |(_, error)| Err(error))
    }

    /// `lost` names the stored secrets that cannot be opened.
    fn new(file: &Config, overrides: &Overrides, lost: &[&'static str]) -> Self {
        let whole =
            if overrides.is_empty() { Some(file.clone()) } else { file.with_overrides(overrides).ok() };
        let is_whole = whole.is_some();
        let mut own = Self {
            config: whole.unwrap_or_else(|| file.clone()),
            mailer: None,
            bucket: None,
            backup_bucket: None,
            failures: Vec::new(),
        };
        // A stored value may not fit this node's file. That must not keep the other sections from applying.
        for section in
            BTreeSet::from_iter(overrides.keys().filter(|_| !is_whole).map(|name| section_of(name)))
        {
            let mut part = overrides.clone();
            part.retain(|name, _| section_of(name) == section);
            match own.config.with_overrides(&part) {
                Ok(config) => own.config = config,
                Err(error) => own.failures.push((section.to_owned(), error.into())),
            }
        }

        // Only peers send mail and reach buckets.
        if file.node.role == Role::Worker {
            return own;
        }
        own.failures
            .extend(lost.iter().map(|&name| (section_of(name).to_owned(), Error::StoredSecret { name })));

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
        let built = built.map_err(|error| self.failures.push((section.to_owned(), error))).ok()?;
        built.filter(|_| self.failures.iter().all(|(failed, _)| *failed != section))
    }
}

/// Lays the settings that a state has stored over a node's file. Leaves out secrets that cannot be opened.
pub(crate) fn with_stored(file: &Config, state: &ClusterState, vault: &Vault) -> Result<Config, ConfigError> {
    file.with_overrides(&open_stored(state, vault).0)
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

/// Reads the state and not the [`LiveConfig`], which builds clients while it is locked. The stored CAs add to
/// the file's, which may be those of another peer's `network.ca_file`.
fn follow_cas(file: &Config, replica: &SharedReplica) {
    let own = file.network.certificates();
    // The process may outlive the node.
    let replica = Arc::downgrade(replica);
    let stored = move || replica.upgrade()?.state().stored_setting(&CAS);
    egress::network().follow_cas(move || own.clone() + &stored().unwrap_or_default());
}

pub(crate) struct LiveConfig {
    file: Arc<Effective>,
    replica: SharedReplica,
    vault: Vault,
    tasks: TaskBoard,
    cache: Mutex<Cache>,
}

struct Cache {
    stored: Table<Arc<str>, StoredValue>,
    effective: Arc<Effective>,
    built_at: Instant,
}

impl LiveConfig {
    pub(crate) fn new(file: Effective, replica: SharedReplica, vault: Vault, tasks: TaskBoard) -> Arc<Self> {
        follow_cas(&file.config, &replica);

        let file = Arc::new(file);
        let cache =
            Cache { stored: Table::default(), effective: Arc::clone(&file), built_at: Instant::now() };
        Arc::new(Self { file, replica, vault, tasks, cache: Mutex::new(cache) })
    }

    /// Returns what holds in the state that this node has applied.
    pub(crate) fn current(&self) -> Arc<Effective> {
        let mut cache = self.cache.lock();
        let state = self.replica.state();
        let mut has_changed = false;
        state.stored_config.changes_since(&cache.stored, |_, _, _| has_changed = true);

        let is_retry_due = !cache.effective.failures.is_empty() && cache.built_at.elapsed() >= CHECK_INTERVAL;
        if has_changed || is_retry_due {
            self.rebuild(&mut cache, &state);
        }
        Arc::clone(&cache.effective)
    }

    pub(crate) fn part<T: 'static>(self: &Arc<Self>, read: fn(&Effective) -> T) -> Live<T> {
        let config = Arc::clone(self);
        Live::new(move || read(&config.current()))
    }

    /// Resolves when a part differs from that of `before`.
    pub(crate) async fn until_changed<T: PartialEq>(&self, before: &Effective, read: fn(&Config) -> T) {
        while read(&self.current().config) == read(&before.config) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn rebuild(&self, cache: &mut Cache, state: &ClusterState) {
        let (overrides, lost) = open_stored(state, &self.vault);
        let effective = Effective::new(&self.file.config, &overrides, &lost);
        self.tasks
            .record(Task::Settings, &effective.failures.first().map_or(Ok(()), |(_, error)| Err(error)));
        if effective.config != cache.effective.config {
            self.log_ignored_values(&effective.config);
        }

        cache.stored = state.stored_config.clone();
        cache.effective = Arc::new(effective);
        cache.built_at = Instant::now();
    }

    fn log_ignored_values(&self, effective: &Config) {
        let defaults = Config::default().shared_values();
        let effective = effective.shared_values();
        for (name, own) in
            self.file.config.shared_values().into_iter().filter(|(name, _)| **name != *CAS.name)
        {
            if [&defaults, &effective].iter().all(|values| values.get(&name) != Some(&own)) {
                tracing::warn!(%name, "ignoring this setting of the node's file, because the cluster has stored it");
            }
        }
    }
}
