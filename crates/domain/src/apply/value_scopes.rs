//! What secrets and variables belong to, and the checks that both have in common.

use std::hash::Hash;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::environments::environment_key;
use super::{ApplyContext, invalid, not_found};
use crate::limits::MAX_PREFIX_SETTINGS;
use crate::{Authority, JobView, Refusal, RepoId, Right, Subject, Table, names, shared_str};

/// Decides which jobs get a secret or a variable. A narrower scope overrides a wider one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueScope {
    /// All repositories whose names begin with this text, which has no `*`.
    Prefix(String),
    Repo(RepoId),
    /// A registered environment. The case of its name does not matter.
    Environment(RepoId, String),
}

pub(super) type PrefixKey = (Arc<str>, Arc<str>);
pub(super) type EnvironmentKey = (RepoId, Arc<str>, Arc<str>);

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

    /// A prefix is not a [`Subject`], so `check_scope_right` checks the right for it.
    pub(super) fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, self.repo().map_or(Subject::Own, Subject::Repo))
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

impl ApplyContext<'_> {
    /// Refuses a prefix unless whoever asks maintains all of it.
    pub(super) fn check_scope_right(&self, scope: &ValueScope) -> Result<(), Refusal> {
        let Some(prefix) = scope.prefix() else { return Ok(()) };
        names::check_patterns(&[format!("{prefix}*")]).map_err(|why| invalid("prefix", why))?;
        if self.permissions().right_for_prefix(prefix) != Some(Right::Admin) {
            return Err(invalid("prefix", "this needs the role maintainer for the whole prefix"));
        }
        Ok(())
    }

    pub(super) fn check_scope_exists(&self, scope: &ValueScope) -> Result<(), Refusal> {
        match scope {
            ValueScope::Repo(repo) if !self.state.repos.contains(repo) => Err(not_found("repository", repo)),
            ValueScope::Environment(repo, name)
                if !self.state.environments.contains(&environment_key(*repo, name)) =>
            {
                Err(not_found("environment", name))
            }
            _ => Ok(()),
        }
    }
}

/// Refuses a name that no secret or variable can have.
pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    let is_allowed = |(place, c): (usize, char)| match c {
        'A'..='Z' | '_' => true,
        '0'..='9' => place > 0,
        _ => false,
    };
    if (1..=255).contains(&name.len()) && name.chars().enumerate().all(is_allowed) {
        return Ok(());
    }
    Err(invalid("name", "1 to 255 upper-case letters, digits and _ are allowed, not first a digit"))
}

/// Adds a record to a table of prefixes, unless all prefixes together have too many.
pub(super) fn insert_for_prefix<V: Clone + Hash>(
    table: &mut Table<PrefixKey, V>,
    key: PrefixKey,
    value: V,
) -> Result<(), Refusal> {
    if table.len() >= MAX_PREFIX_SETTINGS && !table.contains(&key) {
        let why = format!("all prefixes together have {MAX_PREFIX_SETTINGS}, which is the limit");
        return Err(invalid("name", why));
    }
    table.insert(key, value);
    Ok(())
}

pub(super) fn prefix_key(prefix: &str, name: &str) -> PrefixKey {
    (shared_str(prefix), shared_str(name))
}

pub(super) fn key_in_environment(repo: RepoId, environment: &str, name: &str) -> EnvironmentKey {
    (repo, environment_key(repo, environment).1, shared_str(name))
}

pub(super) fn of_prefix<'a, V: Clone + Hash>(
    table: &'a Table<PrefixKey, V>,
    prefix: &str,
) -> Vec<(&'a str, &'a V)> {
    let own = table.range(prefix_key(prefix, "")..).take_while(|((of, _), _)| **of == *prefix);
    own.map(|((_, name), value)| (&**name, value)).collect()
}

pub(super) fn of_repo<V: Clone + Hash>(
    table: &Table<(RepoId, Arc<str>), V>,
    repo: RepoId,
) -> Vec<(&str, &V)> {
    let own = table.range((repo, shared_str(""))..).take_while(|((of, _), _)| *of == repo);
    own.map(|((_, name), value)| (&**name, value)).collect()
}

pub(super) fn of_environment<'a, V: Clone + Hash>(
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
    pub(super) fn scopes_of_job<V: Clone + Hash>(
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
