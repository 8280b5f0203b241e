//! Restricts secrets to certain refs, events and workflow files.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::environments::environment_key;
use super::{ApplyCommand, ApplyContext, ApplyResult, PutEnvironmentSecret, invalid, not_found};
use crate::trust::check_refs;
use crate::{
    Authority, ClusterState, PutSecret, Refusal, Reply, RepoId, Right, Sealed, SecretLimits, Subject, limits,
    shared_str,
};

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

/// Sets a secret's restrictions, and optionally its value. Both change in one command, so that no run can
/// read a new value before its restrictions apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutLimitedSecret {
    pub repo: RepoId,
    /// None for a secret of the repository itself.
    pub environment: Option<String>,
    pub name: String,
    /// None keeps the value of an existing secret.
    pub value: Option<Sealed>,
    pub limits: SecretLimits,
}

impl ApplyCommand for PutLimitedSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.limits.check()?;
        let (repo, name) = (self.repo, self.name.clone());
        let id = limits_key(repo, self.environment.as_deref(), &name);
        let stored = match &self.environment {
            None => context.state.secrets.get(&(repo, shared_str(&name))),
            Some(_) => context.state.environment_secrets.get(&id),
        };
        let value = self.value.as_ref().or(stored).cloned().ok_or_else(|| not_found("secret", &name))?;
        match self.environment.clone() {
            None => PutSecret { repo, name, value }.apply(context)?,
            Some(environment) => PutEnvironmentSecret { repo, environment, name, value }.apply(context)?,
        };
        if self.limits == SecretLimits::default() {
            context.state.secret_limits.remove(&id);
        } else {
            context.state.secret_limits.insert(id, self.limits.clone());
        }
        Ok(Reply::Done)
    }
}

pub(super) fn limits_key(
    repo: RepoId,
    environment: Option<&str>,
    name: &str,
) -> (RepoId, Arc<str>, Arc<str>) {
    (repo, environment_key(repo, environment.unwrap_or_default()).1, shared_str(name))
}

impl ClusterState {
    /// Returns the restrictions on a secret, or None if it has none.
    #[must_use]
    pub fn limits_of_secret(
        &self,
        repo: RepoId,
        environment: Option<&str>,
        name: &str,
    ) -> Option<&SecretLimits> {
        self.secret_limits.get(&limits_key(repo, environment, name))
    }
}
