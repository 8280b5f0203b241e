//! Secrets for jobs. They are already sealed when they arrive here.

use serde::{Deserialize, Serialize};

use super::value_scopes::{
    EnvironmentKey, check_name, insert_for_prefix, key_in_environment, of_environment, of_prefix, of_repo,
    prefix_key,
};
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::{self, MAX_SEALED_BYTES, MAX_SECRETS};
use crate::trust::check_refs;
use crate::{
    Authority, ClusterState, PrefixSecret, Refusal, Reply, RepoId, Sealed, SecretLimits, ValueScope,
    shared_str,
};

/// Sets a secret's value, its restrictions, or both. Both change in one command, so that no run can read a new value
/// before its restrictions apply. Propose it through [`Self::for_release`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreSecret {
    pub scope: ValueScope,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    /// None keeps the value of an existing secret.
    pub value: Option<Sealed>,
    /// None keeps the restrictions.
    pub limits: Option<SecretLimits>,
}

/// Propose it through [`Self::for_release`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSecret {
    pub scope: ValueScope,
    pub name: String,
}

/// A secret as the state has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Secret<'a> {
    pub name: &'a str,
    pub value: &'a Sealed,
    /// None if every run may get the secret.
    pub limits: Option<&'a SecretLimits>,
}

impl ApplyCommand for StoreSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        self.scope.authority()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { scope, name, .. } = self;
        context.check_scope_right(scope)?;
        self.limits.iter().try_for_each(SecretLimits::check)?;
        let all = context.state.secrets_in(scope);
        let known = all.iter().find(|secret| secret.name == name);
        let value = self.value.as_ref().or(known.map(|known| known.value));
        let value = value.ok_or_else(|| not_found("secret", name))?.clone();
        let limits = self.limits.as_ref().or(known.and_then(|known| known.limits));
        let limits = limits.cloned().unwrap_or_default();
        context.check_scope_exists(scope)?;
        check_name(name)?;
        if value.0.len() > MAX_SEALED_BYTES {
            let why = format!("{} bytes when sealed, the limit is {MAX_SEALED_BYTES}", value.0.len());
            return Err(invalid("value", why));
        }
        if known.is_none() && all.len() >= MAX_SECRETS {
            return Err(invalid("name", format!("there are {} secrets, which is the limit", all.len())));
        }
        let state = &mut *context.state;
        match scope {
            ValueScope::Prefix(prefix) => {
                let known = state.prefix_secrets.get(&prefix_key(prefix, name));
                let secret = PrefixSecret {
                    value,
                    limits,
                    first_prefix: known.map(|known| known.first_prefix.clone()).unwrap_or_default(),
                };
                insert_for_prefix(&mut state.prefix_secrets, prefix_key(prefix, name), secret)?;
            }
            ValueScope::Repo(repo) => {
                state.secrets.insert((*repo, shared_str(name)), value);
                state.set_secret_limits(key_in_environment(*repo, "", name), limits);
            }
            ValueScope::Environment(repo, environment) => {
                let key = key_in_environment(*repo, environment, name);
                state.environment_secrets.insert(key.clone(), value);
                state.set_secret_limits(key, limits);
            }
        }
        Ok(Reply::Done)
    }
}

impl ApplyCommand for DeleteSecret {
    fn authority(&self) -> Authority {
        self.scope.authority()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_scope_right(&self.scope)?;
        context
            .state
            .remove_secret(&self.scope, &self.name)
            .ok_or_else(|| not_found("secret", &self.name))?;
        Ok(Reply::Done)
    }
}

impl SecretLimits {
    pub(super) fn check(&self) -> Result<(), Refusal> {
        check_refs(&self.refs).map_err(|why| invalid("limits.refs", why))?;
        limits::check_list(&self.events).map_err(|why| invalid("limits.events", why))?;
        limits::check_list(&self.workflows).map_err(|why| invalid("limits.workflows", why))?;
        let is_file = |path: &str| {
            let is_plain = path.len() <= 255 && !path.contains(|c: char| c.is_control() || "*,".contains(c));
            is_plain && (path.ends_with(".yml") || path.ends_with(".yaml"))
        };
        match self.workflows.iter().find(|path| !is_file(path)) {
            Some(wrong) => Err(invalid(
                "limits.workflows",
                format!("expected one file such as deploy.yml, found {wrong:.80?}"),
            )),
            None => Ok(()),
        }
    }
}

impl ApplyContext<'_> {
    /// Removes the secrets of a repository and of its environments.
    pub(super) fn remove_all_secrets(&mut self, repo: RepoId) {
        let all = self.state.environments.range((repo, shared_str(""))..);
        let environments = all.take_while(|((of, _), _)| *of == repo).map(|((_, name), _)| name.to_string());
        for environment in Vec::from_iter(environments.map(Some).chain([None])) {
            self.state.remove_secrets(&ValueScope::in_repo(repo, environment));
        }
    }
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

    pub(super) fn remove_secrets(&mut self, scope: &ValueScope) {
        let names = Vec::from_iter(self.secrets_in(scope).iter().map(|secret| secret.name.to_owned()));
        for name in names {
            self.remove_secret(scope, &name);
        }
    }

    /// Returns None if there is no such secret.
    fn remove_secret(&mut self, scope: &ValueScope, name: &str) -> Option<()> {
        match scope {
            ValueScope::Prefix(prefix) => drop(self.prefix_secrets.remove(&prefix_key(prefix, name))?),
            ValueScope::Repo(repo) => {
                self.secrets.remove(&(*repo, shared_str(name)))?;
                self.secret_limits.remove(&key_in_environment(*repo, "", name));
            }
            ValueScope::Environment(repo, environment) => {
                let key = key_in_environment(*repo, environment, name);
                self.environment_secrets.remove(&key)?;
                self.secret_limits.remove(&key);
            }
        }
        Some(())
    }

    fn set_secret_limits(&mut self, key: EnvironmentKey, limits: SecretLimits) {
        if limits == SecretLimits::default() {
            self.secret_limits.remove(&key);
        } else {
            self.secret_limits.insert(key, limits);
        }
    }
}
