//! The scopes of secrets and variables, and their keys in the tables.

use std::hash::Hash;
use std::sync::Arc;

use domain::{RepoId, shared_str};
use serde::{Deserialize, Serialize};

use crate::{JobView, Table, environment_key};

/// Decides which jobs get a secret or a variable. A narrower scope overrides a wider one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueScope {
    /// All repositories whose names begin with this text, which has no `*`.
    Prefix(String),
    Repo(RepoId),
    /// A registered environment. The case of its name does not matter.
    Environment(RepoId, String),
}

pub type PrefixKey = (Arc<str>, Arc<str>);

pub type EnvironmentKey = (RepoId, Arc<str>, Arc<str>);

impl ValueScope {
    /// Returns the scope of the environment if one is named, and otherwise that of the repository.
    #[must_use]
    pub fn in_repo(repo: RepoId, environment: Option<String>) -> Self {
        environment.map_or(Self::Repo(repo), |name| Self::Environment(repo, name))
    }

    #[must_use]
    pub fn repo(&self) -> Option<RepoId> {
        match self {
            Self::Prefix(_) => None,
            Self::Repo(repo) | Self::Environment(repo, _) => Some(*repo),
        }
    }

    #[must_use]
    pub fn prefix(&self) -> Option<&str> {
        if let Self::Prefix(prefix) = self { Some(prefix) } else { None }
    }

    /// Names a secret or variable of this scope in the audit log, which has the repository in another field.
    #[must_use]
    pub fn qualify(&self, name: &str) -> String {
        match self {
            Self::Prefix(prefix) => format!("{name} of {prefix}*"),
            Self::Repo(_) => name.to_owned(),
            Self::Environment(_, environment) => format!("{environment}/{name}"),
        }
    }
}

pub fn prefix_key(prefix: &str, name: &str) -> PrefixKey {
    (shared_str(prefix), shared_str(name))
}

pub fn key_in_environment(repo: RepoId, environment: &str, name: &str) -> EnvironmentKey {
    (repo, environment_key(repo, environment).1, shared_str(name))
}

pub(crate) fn of_prefix<'a, V: Clone + Hash>(
    table: &'a Table<PrefixKey, V>,
    prefix: &str,
) -> Vec<(&'a str, &'a V)> {
    let own = table.range(prefix_key(prefix, "")..).take_while(|((of, _), _)| **of == *prefix);
    own.map(|((_, name), value)| (&**name, value)).collect()
}

pub(crate) fn of_repo<V: Clone + Hash>(
    table: &Table<(RepoId, Arc<str>), V>,
    repo: RepoId,
) -> Vec<(&str, &V)> {
    let own = table.range((repo, shared_str(""))..).take_while(|((of, _), _)| *of == repo);
    own.map(|((_, name), value)| (&**name, value)).collect()
}

pub(crate) fn of_environment<'a, V: Clone + Hash>(
    table: &'a Table<EnvironmentKey, V>,
    repo: RepoId,
    environment: &str,
) -> Vec<(&'a str, &'a V)> {
    let first = key_in_environment(repo, environment, "");
    let own = table.range(first.clone()..).take_while(|(key, _)| key.0 == repo && key.1 == first.1);
    own.map(|((_, _, name), value)| (&**name, value)).collect()
}

impl JobView {
    /// Returns the scopes from which a job gets values, widest first. Leaves out the prefixes that have no record in
    /// `of_prefixes`.
    pub(crate) fn scopes_of_job<V: Clone + Hash>(
        &self,
        of_prefixes: &Table<PrefixKey, V>,
        repo: RepoId,
        environment: Option<&str>,
    ) -> Vec<ValueScope> {
        let mut scopes = Vec::new();
        if let Some(record) = self.repos().get(&repo).filter(|_| !of_prefixes.is_empty()) {
            let name = record.name.as_str();
            let prefixes = (0..=name.len()).map(|end| &name[..end]);
            let used = prefixes.filter(|prefix| !of_prefix(of_prefixes, prefix).is_empty());
            scopes.extend(used.map(|prefix| ValueScope::Prefix(prefix.to_owned())));
        }
        scopes.push(ValueScope::Repo(repo));
        scopes.extend(environment.map(|name| ValueScope::Environment(repo, name.to_owned())));
        scopes
    }
}
