//! Secrets for jobs. They are already sealed when they arrive here.

use cluster_state::{ClusterState, EnvironmentKey, ValueScope, key_in_environment, prefix_key};
use domain::limits::{MAX_SEALED_BYTES, MAX_SECRETS};
use domain::{PrefixSecret, Reply, RepoId, Sealed, SecretLimits, invalid, not_found, shared_str};
use serde::{Deserialize, Serialize};

use super::value_scopes::authority_over;
use super::value_scopes::{check_name, insert_for_prefix};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Sets a secret's value, its restrictions, or both. Both change in one command, so that no run can read a new value
/// before its restrictions apply.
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

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSecret {
    pub scope: ValueScope,
    pub name: String,
}

impl ApplyCommand for StoreSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        authority_over(&self.scope)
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
                set_secret_limits(state, key_in_environment(*repo, "", name), limits);
            }
            ValueScope::Environment(repo, environment) => {
                let key = key_in_environment(*repo, environment, name);
                state.environment_secrets.insert(key.clone(), value);
                set_secret_limits(state, key, limits);
            }
        }
        Ok(Reply::Done)
    }
}

impl ApplyCommand for DeleteSecret {
    fn authority(&self) -> Authority {
        authority_over(&self.scope)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_scope_right(&self.scope)?;
        remove_secret(context.state, &self.scope, &self.name)
            .ok_or_else(|| not_found("secret", &self.name))?;
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Removes the secrets of a repository and of its environments.
    pub(super) fn remove_all_secrets(&mut self, repo: RepoId) {
        let all = self.state.environments.range((repo, shared_str(""))..);
        let environments = all.take_while(|((of, _), _)| *of == repo).map(|((_, name), _)| name.to_string());
        for environment in Vec::from_iter(environments.map(Some).chain([None])) {
            remove_secrets(self.state, &ValueScope::in_repo(repo, environment));
        }
    }
}

pub(super) fn remove_secrets(state: &mut ClusterState, scope: &ValueScope) {
    let names = Vec::from_iter(state.secrets_in(scope).iter().map(|secret| secret.name.to_owned()));
    for name in names {
        remove_secret(state, scope, &name);
    }
}

/// Returns None if there is no such secret.
fn remove_secret(state: &mut ClusterState, scope: &ValueScope, name: &str) -> Option<()> {
    match scope {
        ValueScope::Prefix(prefix) => drop(state.prefix_secrets.remove(&prefix_key(prefix, name))?),
        ValueScope::Repo(repo) => {
            state.secrets.remove(&(*repo, shared_str(name)))?;
            state.secret_limits.remove(&key_in_environment(*repo, "", name));
        }
        ValueScope::Environment(repo, environment) => {
            let key = key_in_environment(*repo, environment, name);
            state.environment_secrets.remove(&key)?;
            state.secret_limits.remove(&key);
        }
    }
    Some(())
}

fn set_secret_limits(state: &mut ClusterState, key: EnvironmentKey, limits: SecretLimits) {
    if limits == SecretLimits::default() {
        state.secret_limits.remove(&key);
    } else {
        state.secret_limits.insert(key, limits);
    }
}
