//! Lays the settings that the cluster has stored over a node's file (docs/adr/0108). Does no I/O of its own.

use std::collections::BTreeMap;

use cluster_state::Retention;
use domain::settings::{ACTION_SOURCE, MIRRORS, Value, Values};
use figment::Figment;
use figment::providers::Serialized;

use super::{Config, Error, extract};

pub(crate) const MAIL_PASSWORD: &str = "mail.password";
/// These are sealed, and never shown.
pub(crate) const SECRETS: [&str; 3] = ["backup.bucket_options", MAIL_PASSWORD, "storage.bucket_options"];
/// A node needs these shared settings before it has the state, or cannot change them while it runs.
const ONLY_IN_FILES: [&str; 4] = ["image.", "leases.", "pools.", "raft."];

/// Stored values by name. A secret is the text that was typed.
pub(crate) type Overrides = BTreeMap<String, Value>;

pub(crate) fn is_only_in_files(name: &str) -> bool {
    ONLY_IN_FILES.iter().any(|section| name.starts_with(section))
}

impl Config {
    /// Returns the shared settings in the form that the cluster keeps, in which no 0 stands for a default.
    pub(crate) fn shared_values(&self) -> Values {
        let with_mirror = self.runner.registries.iter().filter(|(_, registry)| !registry.mirror.is_empty());
        let mirrors = with_mirror.map(|(host, registry)| format!("{host}={}", registry.mirror));

        let mut values = Retention::fill_in(self.shared_settings());
        values.extend([
            ACTION_SOURCE.with(self.clone().masked().actions.source),
            MIRRORS.with(mirrors.collect()),
        ]);
        values
    }

    pub(crate) fn with_overrides(&self, overrides: &Overrides) -> Result<Self, Error> {
        // Figment merges tables, and the file's credentials must not mix with the stored ones.
        let mut base = self.clone();
        if overrides.contains_key("backup.bucket_options") {
            base.backup.bucket_options.clear();
        }
        if overrides.contains_key("storage.bucket_options") {
            base.storage.bucket_options.clear();
        }

        let mut sources = Figment::from(Serialized::defaults(base));
        for (name, value) in
            overrides.iter().filter(|(name, _)| ![MAIL_PASSWORD, MIRRORS.name].contains(&name.as_str()))
        {
            sources = sources.merge(Serialized::default(name, to_toml(name, value)?));
        }

        let mut config: Self = extract(&sources)?;
        if let Some(Value::List(pairs)) = overrides.get(MIRRORS.name) {
            for pair in pairs {
                let expected = "REGISTRY=MIRROR, such as docker.io=mirror.example.com".to_owned();
                let (host, mirror) = pair.split_once('=').ok_or(Error::Invalid {
                    field: MIRRORS.name,
                    found: pair.clone(),
                    expected,
                })?;
                mirror.clone_into(&mut config.runner.registries.entry(host.to_owned()).or_default().mirror);
            }
        }
        config.check()?;
        Ok(config)
    }
}

fn to_toml(name: &str, value: &Value) -> Result<toml::Value, Error> {
    Ok(match value {
        Value::Text(text) if SECRETS.contains(&name) => {
            // The parser's message could quote a secret.
            let source = "expected TOML, such as region = \"eu-west-1\"".into();
            parse_table(text).ok_or(Error::Table { table: name.to_owned(), source })?
        }
        Value::Text(text) => text.as_str().into(),
        Value::Number(number) => i64::try_from(*number).unwrap_or(i64::MAX).into(),
        Value::Flag(flag) => (*flag).into(),
        Value::List(list) => list.clone().into(),
    })
}

/// Takes the lines of a file, or one line such as `{ a = 1, b = 2 }`.
fn parse_table(text: &str) -> Option<toml::Value> {
    if text.starts_with('{') { text.parse().ok() } else { text.parse::<toml::Table>().ok().map(Into::into) }
}

/// Reads what somebody has typed for a setting that now has the value `current`. The error says what is expected.
pub(crate) fn parse_like(current: &Value, text: &str) -> Result<Value, &'static str> {
    Ok(match current {
        Value::Number(_) => Value::Number(text.parse().map_err(|_| "expected a whole number")?),
        Value::Flag(_) => Value::Flag(text.parse().map_err(|_| "expected true or false")?),
        Value::Text(_) => Value::Text(text.to_owned()),
        Value::List(_) if text.starts_with('[') => {
            return Err("expected names with commas between them, without brackets");
        }
        Value::List(_) => Value::List(
            text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect(),
        ),
    })
}

/// The opposite of [`parse_like`].
pub(crate) fn as_typed(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::List(list) => list.join(", "),
        Value::Number(_) | Value::Flag(_) => value.to_string(),
    }
}
