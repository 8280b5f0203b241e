//! Reads and writes the options in a repository's record.
//!
//! An option is an entry of `Repo::options`, and has none while it has its default. So a new row changes no
//! stored data. Only the options of releases up to 0.5 have fields, into which their defaults are written.

use domain::{Capability, Release, Repo, RepoName, Sealed};
use serde_json::Value;

use super::{NewSource, Row, all, find, released_fields};
use crate::{ClusterState, replay};

impl ClusterState {
    /// Creates the record of a new repository, in which every option has its default.
    #[must_use]
    pub fn new_repo(&self, name: RepoName, clone_url: String, webhook_secret: Sealed) -> Repo {
        // `PutRepo` keeps the preset of a repository of that name, and its options are stored relative to it.
        let preset = self.find_repo(&name).map_or(self.preset(), |(_, known)| known.preset());
        let mut repo = Repo::new(name, clone_url, webhook_secret);
        *repo.recorded_defaults = Some(preset);
        replay::write_defaults(&mut repo, self.preset());
        repo
    }
}

impl Row {
    /// Returns the value that applies to the repository.
    #[must_use]
    pub fn value(&self, repo: &Repo) -> Value {
        match self.choice(repo) {
            Value::Null if self.field.is_optional => self.default_for(repo),
            value => value,
        }
    }

    /// Like [`Self::value`], but null if the option is optional and nobody has chosen a value.
    #[must_use]
    pub fn choice(&self, repo: &Repo) -> Value {
        let entry = || serde_json::from_str(repo.options.get(self.key())?).ok();
        released_fields::read(repo, self.key()).or_else(entry).unwrap_or_else(|| self.default_for(repo))
    }

    /// Returns false if the record says nothing of the option.
    #[must_use]
    pub fn is_stored(&self, repo: &Repo) -> bool {
        repo.options.contains_key(self.key()) || released_fields::read(repo, self.key()).is_some()
    }

    /// Stores a value that has the row's shape.
    pub fn set(&self, repo: &mut Repo, value: &Value) {
        let entry = encode(self, repo, value);
        store(repo, self.key(), entry.as_deref());
    }

    fn default_for(&self, repo: &Repo) -> Value {
        replay::default_in(self, repo.preset()).value(repo)
    }

    /// Returns whether the option's default is written into the record, instead of being looked up.
    pub(crate) fn stores_its_default(&self, repo: &Repo) -> bool {
        !self.field.is_optional && released_fields::read(repo, self.key()).is_some()
    }
}

/// Returns what [`store`] takes. None stands for the default.
#[must_use]
pub fn encode(row: &Row, repo: &Repo, value: &Value) -> Option<String> {
    let has_field = released_fields::read(repo, row.key()).is_some();
    (has_field || *value != row.default_for(repo)).then(|| value.to_string())
}

/// Stores an encoded value. It asks no row, so nodes whose tables differ still apply a command alike.
pub fn store(repo: &mut Repo, key: &str, entry: Option<&str>) {
    let Some(entry) = entry else {
        repo.options.remove(key);
        return;
    };

    let value = serde_json::from_str(entry).unwrap_or_default();
    if !released_fields::write(repo, key, &value) {
        repo.options.insert(key.to_owned(), entry.to_owned());
    }
}

/// Returns the release that every node needs before a command may name these entries of `Repo::options`.
pub fn release_of_keys<'a>(keys: impl Iterator<Item = &'a String>) -> Release {
    let first = Capability::OptionTable.release();
    keys.map(|key| find(key).map_or(first, |row| row.since.max(first))).max().unwrap_or_default()
}

/// Gives a new record the options of the record that it replaces, as far as they pass on.
pub fn inherit(repo: &mut Repo, before: &Repo, has_same_source: bool) {
    for row in all() {
        let value = row.choice(before);
        let passes_on = match row.new_source {
            NewSource::Keeps => true,
            NewSource::KeepsIfOff => has_same_source || value == false || value == "off",
            NewSource::Resets => has_same_source,
        };
        if passes_on {
            row.set(repo, &value);
        }
    }
}
