//! Looks up secrets and variables, in one scope or as a job sees them.

use domain::{PrefixSecret, RepoId, Sealed, SecretLimits};

use crate::value_scopes::{of_environment, of_prefix, of_repo};
use crate::{ClusterState, JobView, ValueScope, key_in_environment, prefix_key};

/// A secret as the state has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Secret<'a> {
    pub name: &'a str,
    pub value: &'a Sealed,
    /// None if every run may get the secret.
    pub limits: Option<&'a SecretLimits>,
}

impl ClusterState {
    /// Returns the secrets of one scope, sorted by name.
    #[must_use]
    pub fn secrets_in<'a>(&'a self, scope: &ValueScope) -> Vec<Secret<'a>> {
        let (repo, environment, values) = match scope {
            ValueScope::Prefix(prefix) => {
                let secret = |(name, PrefixSecret { value, limits, .. }): (&'a str, &'a PrefixSecret)| {
                    Secret { name, value, limits: (*limits != SecretLimits::default()).then_some(limits) }
                };
                return of_prefix(&self.prefix_secrets, prefix).into_iter().map(secret).collect();
            }
            ValueScope::Repo(repo) => (*repo, "", of_repo(&self.secrets, *repo)),
            ValueScope::Environment(repo, name) => {
                (*repo, name.as_str(), of_environment(&self.environment_secrets, *repo, name))
            }
        };
        let limits = |name| self.secret_limits.get(&key_in_environment(repo, environment, name));
        values.into_iter().map(|(name, value)| Secret { name, value, limits: limits(name) }).collect()
    }

    /// Returns the secrets that a job may get, each with its scope. A later one overrides an earlier one of the same
    /// name.
    #[must_use]
    pub fn secrets_for(&self, repo: RepoId, environment: Option<&str>) -> Vec<(ValueScope, Secret<'_>)> {
        let mut all = Vec::new();
        for scope in self.scopes_of_job(&self.prefix_secrets, repo, environment) {
            all.extend(self.secrets_in(&scope).into_iter().map(|secret| (scope.clone(), secret)));
        }
        all
    }

    /// Returns the prefix that a secret of this prefix is sealed for. It does not change when its organisation is renamed.
    #[must_use]
    pub fn sealing_prefix<'a>(&'a self, prefix: &'a str, name: &str) -> &'a str {
        self.prefix_secrets
            .get(&prefix_key(prefix, name))
            .and_then(|secret| secret.first_prefix.as_deref())
            .unwrap_or(prefix)
    }
}

impl JobView {
    /// Returns the names and values of one scope's variables, sorted by name. On a worker, those of prefixes appear as the
    /// repository's own, so attempts use `variables_for`.
    #[must_use]
    pub fn variables_in(&self, scope: &ValueScope) -> Vec<(&str, &str)> {
        let all = match scope {
            ValueScope::Prefix(prefix) => of_prefix(self.prefix_variables(), prefix),
            ValueScope::Repo(repo) => of_repo(self.variables(), *repo),
            ValueScope::Environment(repo, name) => of_environment(self.environment_variables(), *repo, name),
        };
        all.into_iter().map(|(name, value)| (name, &**value)).collect()
    }

    /// Returns the variables that a job gets, each with its scope. A later one overrides an earlier one of the same
    /// name.
    #[must_use]
    pub fn variables_for(&self, repo: RepoId, environment: Option<&str>) -> Vec<(ValueScope, (&str, &str))> {
        let mut all = Vec::new();
        for scope in self.scopes_of_job(self.prefix_variables(), repo, environment) {
            all.extend(self.variables_in(&scope).into_iter().map(|variable| (scope.clone(), variable)));
        }
        all
    }
}
