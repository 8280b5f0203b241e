//! Gives the first node of a restored cluster the settings that the old cluster had agreed on.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, Retention};
use domain::settings::{self, Value};

use super::config_file::ConfigFile;
use crate::config::{Config, setting};

/// The bucket from which a backup was read.
pub struct SourceBucket<'a> {
    pub url: &'a str,
    pub options: &'a BTreeMap<String, String>,
}

/// Leaves alone what an administrator has set, and what needs files or credentials that no backup holds.
pub fn suggest(file: &mut ConfigFile, state: &ClusterState, source: Option<&SourceBucket<'_>>) {
    let defaults = Config::default();
    let mut announced = Retention::fill_in(defaults.shared_settings());
    // With another time for runs, the default of logs and artifacts is another too.
    let run_hours = &settings::RETENTION_HOURS.name.into();
    if let Some(own) = state.settings.get(run_hours).filter(|own| announced.get(run_hours) != Some(*own)) {
        let mut chosen = defaults.shared_settings();
        let default = announced[run_hours].clone();
        chosen.insert(run_hours.clone(), own.clone());
        announced = Retention::fill_in(chosen);
        announced.insert(run_hours.clone(), default);
    }
    let defaults = toml::Table::try_from(defaults).unwrap_or_default();
    for (name, value) in state.settings.iter().filter(|(name, value)| announced.get(*name) != Some(*value)) {
        let is_portable =
            !name.starts_with("mail.") && !name.starts_with("pools.") && !name.ends_with(".bucket");
        let is_stored = state.stored_config.contains(name);
        if is_portable
            && !is_stored
            && let Some(value) = setting(&defaults, name).and_then(|like| to_toml(value, like))
        {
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
