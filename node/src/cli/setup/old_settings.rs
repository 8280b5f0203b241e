//! Gives the first node of a restored cluster the settings that the old cluster had agreed on.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::settings::{self, Value};

use super::config_file::ConfigFile;
use crate::config::{Config, setting};

/// The bucket from which a backup was read.
pub(super) struct SourceBucket<'a> {
    pub(super) url: &'a str,
    pub(super) options: &'a BTreeMap<String, String>,
}

/// Leaves alone what an administrator has set, and what needs files or credentials that no backup holds.
pub(super) fn suggest(file: &mut ConfigFile, state: &ClusterState, source: Option<&SourceBucket<'_>>) {
    let defaults = Config::default();
    let mut announced = state.with_default_retention(defaults.shared_settings());
    // With another time for runs, the default of logs and artifacts is another too.
    let run_hours = &settings::RETENTION_HOURS.name.into();
    if let Some(own) = state.settings.get(run_hours).filter(|own| announced.get(run_hours) != Some(*own)) {
        let mut chosen = defaults.shared_settings();
        let default = announced[run_hours].clone();
        chosen.insert(run_hours.clone(), own.clone());
        announced = state.with_default_retention(chosen);
        announced.insert(run_hours.clone(), default);
    }
    let defaults = toml::Table::try_from(defaults).unwrap_or_default();
    for (name, value) in state.settings.iter().filter(|(name, value)| announced.get(*name) != Some(*value)) {
        let is_portable =
            !name.starts_with("mail.") && !name.starts_with("pools.") && !name.ends_with(".bucket");
        if is_portable && let Some(value) = setting(&defaults, name).and_then(|like| to_toml(value, like)) {
            file.suggest(name, value);
        }
    }
    let Some(SourceBucket { url, options }) = source else { return };
    let mut suggest_bucket = |section: &str, url: &str| {
        if !file.is_changed(&format!("{section}.bucket")) {
            let options = options.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
            file.set(&format!("{section}.bucket"), url);
            file.suggest(&format!("{section}.bucket_options"), toml::Table::from_iter(options));
        }
    };
    suggest_bucket("backup", url);
    // The options are known to fit only this bucket.
    if let Some(Value::Text(storage)) = state.settings.get(&settings::BUCKET.name.into())
        && storage.split('/').take(3).eq(url.split('/').take(3))
    {
        suggest_bucket("storage", storage);
    }
}

/// Converts an announced value to the type of the setting's default.
fn to_toml(value: &Value, default: &toml::Value) -> Option<toml::Value> {
    let converted = match value {
        Value::Number(number) => i64::try_from(*number).ok()?.into(),
        Value::Flag(flag) => (*flag).into(),
        Value::List(list) => list.clone().into(),
        Value::Text(text) if default.is_str() => text.as_str().into(),
        // The section `image` announces all its values as TOML text.
        Value::Text(text) => format!("value = {text}").parse::<toml::Table>().ok()?.remove("value")?,
    };
    default.same_type(&converted).then_some(converted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(old: &Config, own: &str, source: Option<&SourceBucket<'_>>) -> Config {
        let mut state = ClusterState::default();
        for (name, value) in state.with_default_retention(old.shared_settings()) {
            state.settings.insert(name, value);
        }
        state.settings.insert("of.another_release".into(), Value::Number(1));
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("troupe.toml");
        std::fs::write(&path, own).unwrap();
        let mut file = ConfigFile::read(&path).unwrap();
        suggest(&mut file, &state, source);
        file.write().unwrap();
        Config::load(Some(&path)).unwrap()
    }

    #[test]
    fn settings_of_every_type_come_back_unless_somebody_has_set_them() {
        let mut old = Config::default();
        old.queue.retention_hours = 9000;
        old.actions.commits_only = true;
        old.actions.allowed = vec!["acme/*".to_owned()];
        old.http.public_url = "https://ci.example.com".to_owned();
        old.image.packages = vec!["graphviz".to_owned()];
        old.image.bases.insert("ubuntu-22.04".to_owned(), "example.com/ubuntu:22.04".to_owned());
        old.image.refresh_days = 3;
        assert_eq!(restored(&old, "", None).shared_settings(), old.shared_settings());
        assert_eq!(restored(&old, "image.refresh_days = 5", None).image.refresh_days, 5);
    }

    #[test]
    fn bucket_comes_back_only_with_its_options() {
        let mut old = Config::default();
        old.storage.bucket = "s3://ci/output".to_owned();
        old.backup.bucket = "s3://ci/backups".to_owned();
        let options = BTreeMap::from([("region".to_owned(), "here".to_owned())]);
        let buckets = |url: Option<&str>| {
            let source = url.map(|url| SourceBucket { url, options: &options });
            let Config { storage, backup, .. } = restored(&old, "", source.as_ref());
            assert_eq!(storage.options() == options, !storage.bucket.is_empty());
            [storage.bucket, backup.bucket]
        };
        assert_eq!(buckets(None), ["", ""]);
        assert_eq!(buckets(Some("s3://other/backups")), ["", "s3://other/backups"]);
        assert_eq!(buckets(Some("s3://ci/backups")), ["s3://ci/output", "s3://ci/backups"]);
    }
}
