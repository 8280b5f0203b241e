//! Writes the configuration of a new node. What an administrator has changed in the file stays.

use std::io;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use crate::cli::join::{Error, file_error, write_atomically};
use crate::config::setting;

const PACKAGED: &str = include_str!("../../../../config/package/troupe.toml");
const HEADER: &str =
    "# The configuration of this machine's node. Restart the node after a change; its jobs continue.
# Every setting and its default: troupe config reference

";

pub struct ConfigFile {
    path: PathBuf,
    text: String,
    values: Table,
    packaged: Table,
}

impl ConfigFile {
    pub fn read(path: &Path) -> Result<Self, Error> {
        let text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => PACKAGED.to_owned(),
            read => read.map_err(file_error("read", path))?,
        };
        Ok(Self {
            values: parse(&text, path)?,
            packaged: parse(PACKAGED, path)?,
            path: path.to_owned(),
            text,
        })
    }

    pub(super) fn is_changed(&self, name: &str) -> bool {
        setting(&self.values, name).is_some_and(|value| Some(value) != setting(&self.packaged, name))
    }

    pub(super) fn address(&self, name: &str) -> Option<std::net::SocketAddr> {
        setting(&self.values, name)?.as_str()?.parse().ok()
    }

    pub(super) fn host(&self, name: &str) -> Option<url::Host> {
        url::Host::parse(setting(&self.values, name)?.as_str()?.rsplit_once(':')?.0).ok()
    }

    /// Sets `section.key`, unless an administrator has.
    pub(super) fn suggest(&mut self, name: &str, value: impl Into<Value>) {
        if !self.is_changed(name) {
            self.set(name, value);
        }
    }

    /// Takes TOML whose keys have the form `section.key`.
    pub(super) fn suggest_all(&mut self, settings: &str) -> Result<(), Error> {
        parse(settings, &self.path)?.into_iter().for_each(|(name, value)| self.suggest(&name, value));
        Ok(())
    }

    pub(super) fn set(&mut self, name: &str, value: impl Into<Value>) {
        if let Some((section, key)) = name.split_once('.')
            && let Some(section) = self.values.entry(section).or_insert(Table::new().into()).as_table_mut()
        {
            section.insert(key.to_owned(), value.into());
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        name.split_once('.')
            .and_then(|(section, key)| self.values.get_mut(section)?.as_table_mut()?.remove(key));
    }

    /// Comments are lost, so an administrator's file is kept beside the new one.
    pub fn write(self) -> Result<(), Error> {
        if self.text != PACKAGED && !self.text.starts_with(HEADER) {
            write_atomically(&self.path.with_added_extension("old"), &self.text, 0o600)?;
        }
        write_atomically(&self.path, &format!("{HEADER}{}", self.values), 0o600)
    }
}

fn parse(text: &str, path: &Path) -> Result<Table, Error> {
    text.parse().map_err(io::Error::other).map_err(file_error("read", path))
}
