//! The seven commands that [`StoreSecret`] and [`DeleteSecret`] have replaced.

use cluster_state::ValueScope;
use domain::limits::MAX_SEALED_BYTES;
use domain::{RepoId, Sealed, SecretLimits, invalid, not_found};
use serde::{Deserialize, Serialize};

use crate::apply::value_scopes::check_name;
use crate::apply::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, DeleteSecret, StoreSecret};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSecret {
    pub repo: RepoId,
    pub name: String,
    pub value: Sealed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentSecret {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
    pub value: Sealed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutLimitedSecret {
    pub repo: RepoId,
    pub environment: Option<String>,
    pub name: String,
    pub value: Option<Sealed>,
    pub limits: SecretLimits,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPrefixSecret {
    pub prefix: String,
    pub name: String,
    pub value: Option<Sealed>,
    pub limits: Option<SecretLimits>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSecret {
    pub repo: RepoId,
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironmentSecret {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePrefixSecret {
    pub prefix: String,
    pub name: String,
}

impl From<PutSecret> for StoreSecret {
    fn from(PutSecret { repo, name, value }: PutSecret) -> Self {
        Self { scope: ValueScope::Repo(repo), name, value: Some(value), limits: None }
    }
}

impl From<PutEnvironmentSecret> for StoreSecret {
    fn from(PutEnvironmentSecret { repo, environment, name, value }: PutEnvironmentSecret) -> Self {
        Self { scope: ValueScope::Environment(repo, environment), name, value: Some(value), limits: None }
    }
}

impl From<PutLimitedSecret> for StoreSecret {
    fn from(PutLimitedSecret { repo, environment, name, value, limits }: PutLimitedSecret) -> Self {
        Self { scope: ValueScope::in_repo(repo, environment), name, value, limits: Some(limits) }
    }
}

impl From<PutPrefixSecret> for StoreSecret {
    fn from(PutPrefixSecret { prefix, name, value, limits }: PutPrefixSecret) -> Self {
        Self { scope: ValueScope::Prefix(prefix), name, value, limits }
    }
}

impl From<RemoveSecret> for DeleteSecret {
    fn from(RemoveSecret { repo, name }: RemoveSecret) -> Self {
        Self { scope: ValueScope::Repo(repo), name }
    }
}

impl From<RemoveEnvironmentSecret> for DeleteSecret {
    fn from(RemoveEnvironmentSecret { repo, environment, name }: RemoveEnvironmentSecret) -> Self {
        Self { scope: ValueScope::Environment(repo, environment), name }
    }
}

impl From<RemovePrefixSecret> for DeleteSecret {
    fn from(RemovePrefixSecret { prefix, name }: RemovePrefixSecret) -> Self {
        Self { scope: ValueScope::Prefix(prefix), name }
    }
}

apply_as!(StoreSecret: PutSecret, PutEnvironmentSecret, PutLimitedSecret);
apply_as!(DeleteSecret: RemoveSecret, RemoveEnvironmentSecret, RemovePrefixSecret);

impl ApplyCommand for PutPrefixSecret {
    const ADDS_WORK: bool = StoreSecret::ADDS_WORK;

    fn authority(&self) -> Authority {
        StoreSecret::from(self.clone()).authority()
    }

    /// Release 0.3 checks a prefix's secret in another order and with other words, and the audit log has the refusal's
    /// text.
    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let store = StoreSecret::from(self.clone());
        context.check_scope_right(&store.scope)?;
        check_name(&store.name)?;
        let exists = context.state.secrets_in(&store.scope).iter().any(|secret| secret.name == store.name);
        if store.value.is_none() && !exists {
            return Err(not_found("secret", &store.name));
        }
        store.limits.iter().try_for_each(SecretLimits::check)?;
        if store.value.as_ref().is_some_and(|value| value.0.len() > MAX_SEALED_BYTES) {
            return Err(invalid("value", format!("more than {MAX_SEALED_BYTES} bytes when sealed")));
        }
        store.apply(context)
    }
}
