//! Lists the settings with their sources, and checks the changes that people ask for.

use std::sync::Arc;

use api::Problem;
use api::config::{is_only_in_files, is_per_node_setting};
use api::dto::{ConfigChanges, ConfigSource, ConfigView};
use api::operations::config::NodeConfig;
use cluster_state::ClusterState;
use domain::settings::{StoredValue, Value, Values, section_of};
use domain::{CopyLocation, Sealed};
use secrets::{CLUSTER_SCOPE, Purpose};
use state_machine::StoreConfig;

use super::{Effective, LiveConfig, open_stored};
use crate::config::stored::{self, MAIL_PASSWORD, SECRETS};
use crate::config::{Config, Storage};

/// Leaves room for some dozens of CAs.
const MAX_VALUE_BYTES: usize = 64 * 1024;

impl LiveConfig {
    fn seal(&self, name: &str, text: &str) -> Result<StoredValue, Problem> {
        let sealed = self.vault.seal(CLUSTER_SCOPE, Purpose::Setting(name), text);
        Ok(StoredValue::Secret(Sealed(
            sealed.map_err(|error| Problem::invalid(name, error.to_string()))?.into(),
        )))
    }
}

impl NodeConfig for LiveConfig {
    fn list(&self) -> Vec<ConfigView> {
        let state = &self.replica.state();
        let defaults = Config::default().shared_values();
        let file = &self.file.config;
        let mut values = self.current().config.shared_values();
        // After a stored value is removed, the leader takes a moment to adopt that of the files.
        let upcoming = state.settings_to_adopt(&Vec::from_iter(state.peers().map(|(id, _)| *id)));
        for (name, value) in &mut values {
            let follows_cluster =
                !state.has_one_member() && !is_per_node_setting(name) && !follows_stored_time(state, name);
            if follows_cluster || state.stored_config.contains(name) {
                *value = upcoming.get(name).or(state.settings.get(name)).unwrap_or(value).clone();
            }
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
            let storable = !is_only_in_files(name);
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
        let state = &self.replica.state();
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
        let is_named = |section: &str| named().any(|name| section_of(name) == section);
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

    if section_of(name) == "actions" && name != domain::settings::ALLOWED_ACTIONS.name && text.contains('@') {
        return Err(Problem::invalid(
            name,
            "it has a login, which workers could read; set it in each peer's file",
        ));
    }

    let text = text.trim();
    check_value(name, text).map_err(|why| Problem::invalid(name, why))?;

    let unknown = "the cluster stores no such setting; `troupe cluster config` lists the names";
    let known = current.get(name).ok_or_else(|| Problem::invalid(name, unknown))?;
    stored::parse_like(known, text).map_err(|why| Problem::invalid(name, why))
}

/// Refuses what a file may have, but what would be a mistake for the whole cluster.
fn check_value(name: &str, text: &str) -> Result<(), &'static str> {
    let is_image =
        |image: &str| !image.is_empty() && !image.contains("://") && !image.contains(char::is_whitespace);
    let lacks_image = match name {
        "runner.default_image" | "runner.engine_image" => !is_image(text),
        "image.base" | "image.fallback_base" => !text.is_empty() && !is_image(text),
        "runner.images" => {
            text.split(',').any(|entry| entry.trim_end().ends_with('=') || entry.contains("://"))
        }
        _ => false,
    };

    match name {
        _ if is_only_in_files(name) => Err("the cluster cannot store it; set it in each node's file"),
        _ if lacks_image => Err("expected the name of an image, such as ubuntu:24.04"),
        "network.cas" if text.is_empty() => Err("it is empty; to remove the CAs, use `troupe cluster unset`"),
        // The stored number would not follow a later change of the others.
        "queue.artifact_days" | "queue.log_days" | "queue.retention_hours" if text == "0" => {
            Err("0 stands for the default; to get that, use `troupe cluster unset`")
        }
        _ => Ok(()),
    }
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
                   objects to the new one and use `troupe cluster set --bucket-is-copied`";
        return Err(Problem::invalid(domain::settings::BUCKET.name, why));
    }
    Ok(())
}
