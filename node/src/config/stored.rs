//! Lays the settings that the cluster has stored over a node's file (docs/adr/0108). Does no I/O of its own.

use std::collections::BTreeMap;
use std::fmt::Display;

use cluster_state::Retention;
use domain::settings::{CAS, Value, Values};
use figment::Figment;
use figment::providers::Serialized;

use super::shared::UNANNOUNCED;
use super::{Config, Error, extract, setting};

pub(crate) const MAIL_PASSWORD: &str = "mail.password";
/// The mirrors of `runner.registries`, without its logins. Each is `REGISTRY=MIRROR`.
const MIRRORS: &str = "runner.mirrors";
/// These are sealed, and never shown.
pub(crate) const SECRETS: [&str; 3] = ["backup.bucket_options", MAIL_PASSWORD, "storage.bucket_options"];

/// Stored values by name. A secret is the text that was typed.
pub(crate) type Overrides = BTreeMap<String, Value>;

impl Config {
    /// Returns the shared settings in the form that the cluster keeps, in which no 0 stands for a default.
    pub(crate) fn shared_values(&self) -> Values {
        let own = toml::Table::try_from(self.clone().masked()).unwrap_or_default();
        let unannounced = |name: &str| Some((name.into(), from_toml(setting(&own, name)?)));

        let mut values = Retention::fill_in(self.shared_settings());
        values.extend(UNANNOUNCED.into_iter().filter_map(unannounced));
        values.extend([CAS.with(self.network.certificates()), (MIRRORS.into(), pairs(self.mirrors()))]);
        values
    }

    pub(crate) fn with_overrides(&self, overrides: &Overrides) -> Result<Self, Error> {
        let mut all = toml::Table::try_from(self).map_err(|error| invalid_table("the node's file", error))?;
        for (name, value) in overrides {
            // A name that the file lacks is applied elsewhere, or is of a later release.
            let own = name.split_once('.').and_then(|(section, key)| all.get_mut(section)?.get_mut(key));
            if let Some(own) = own {
                *own = to_toml(name, value, own)?;
            }
        }

        let mut config: Self = extract(&Figment::from(Serialized::defaults(all)))?;
        if let Some(Value::List(mirrors)) = overrides.get(MIRRORS) {
            config.replace_mirrors(mirrors)?;
        }
        config.check()?;
        Ok(config)
    }

    fn replace_mirrors(&mut self, mirrors: &[String]) -> Result<(), Error> {
        let registries = &mut self.runner.registries;
        registries.values_mut().for_each(|registry| registry.mirror.clear());

        for pair in mirrors {
            let (host, mirror) = split_pair(MIRRORS, pair)?;
            mirror.clone_into(&mut registries.entry(host.to_owned()).or_default().mirror);
        }
        registries.retain(|_, registry| !registry.mirror.is_empty() || !registry.user.is_empty());
        Ok(())
    }
}

fn pairs<'a>(all: impl Iterator<Item = (&'a String, impl Display)>) -> Value {
    Value::List(all.map(|(key, value)| format!("{key}={value}")).collect())
}

fn split_pair<'a>(name: &str, pair: &'a str) -> Result<(&'a str, &'a str), Error> {
    let form = match name {
        MIRRORS => "REGISTRY=MIRROR, such as docker.io=mirror.example.com",
        "actions.sources" => "OWNER=URL",
        _ => "LABEL=IMAGE",
    };
    let (key, value) = pair.split_once('=').ok_or_else(|| invalid_table(name, format!("expected {form}")))?;
    Ok((key.trim(), value.trim()))
}

fn invalid_table(name: &str, why: impl Display) -> Error {
    Error::Table { table: name.to_owned(), source: why.to_string().into() }
}

/// Converts a text, or a table of texts.
fn from_toml(value: &toml::Value) -> Value {
    let text = |value: &toml::Value| value.as_str().unwrap_or_default().to_owned();
    match value {
        toml::Value::Table(table) => pairs(table.iter().map(|(key, value)| (key, text(value)))),
        other => Value::Text(text(other)),
    }
}

/// Converts a stored or typed value to the type of the file's value `own`.
fn to_toml(name: &str, value: &Value, own: &toml::Value) -> Result<toml::Value, Error> {
    Ok(match value {
        // The parser's message could quote a secret.
        Value::Text(text) if SECRETS.contains(&name) => parse_table(text)
            .ok_or_else(|| invalid_table(name, "expected TOML, such as region = \"eu-west-1\""))?,
        Value::Text(text) if own.is_str() => text.as_str().into(),
        // The section `image` announces all its values as TOML text.
        Value::Text(text) if own.is_integer() => {
            text.parse::<i64>().map_err(|_| invalid_table(name, "expected a whole number"))?.into()
        }
        Value::Text(text) if text.starts_with(['[', '{']) => {
            text.parse().map_err(|_| invalid_table(name, "expected entries with commas between them"))?
        }
        Value::Text(text) => to_toml(name, &split_list(text), own)?,
        Value::List(list) if own.is_table() => {
            let entries = list.iter().map(|pair| split_pair(name, pair));
            entries.collect::<Result<BTreeMap<_, _>, _>>()?.into()
        }
        Value::List(list) => list.clone().into(),
        Value::Number(number) => i64::try_from(*number).unwrap_or(i64::MAX).into(),
        Value::Flag(flag) => (*flag).into(),
    })
}

/// Takes the lines of a file, or one line such as `{ a = 1, b = 2 }`.
fn parse_table(text: &str) -> Option<toml::Value> {
    if text.starts_with('{') { text.parse().ok() } else { text.parse::<toml::Table>().ok().map(Into::into) }
}

fn split_list(text: &str) -> Value {
    Value::List(text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect())
}

/// Reads what somebody has typed for a setting that now has the value `current`. The error says what is expected.
pub(crate) fn parse_like(current: &Value, text: &str) -> Result<Value, &'static str> {
    Ok(match current {
        Value::Number(_) => Value::Number(text.parse().map_err(|_| "expected a whole number")?),
        Value::Flag(_) => Value::Flag(text.parse().map_err(|_| "expected true or false")?),
        Value::Text(_) => Value::Text(text.to_owned()),
        Value::List(_) if text.starts_with(['[', '{']) => match text.parse() {
            Ok(toml::Value::Array(items)) if items.iter().all(toml::Value::is_str) => {
                Value::List(items.iter().filter_map(toml::Value::as_str).map(str::to_owned).collect())
            }
            Ok(table @ toml::Value::Table(_)) => from_toml(&table),
            _ => return Err("expected entries with commas between them, without brackets"),
        },
        Value::List(_) => split_list(text),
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
