//! Limits secrets to refs, events and workflow files.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::environments::key;
use super::later::Later;
use super::{Answer, Applying, PutEnvironmentSecret, invalid, not_found};
use crate::trust::check_refs;
use crate::{
    Authority, ClusterState, EventKind, Refusal, Release, Reply, RepoId, Right, Sealed, limits, shared,
};

/// The runs that get a secret. A run must match each list that is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SecretLimits {
    /// Patterns of branches and full refs.
    pub refs: Vec<String>,
    pub events: Vec<EventKind>,
    /// Paths or file names.
    pub workflows: Vec<String>,
}

impl SecretLimits {
    fn check(&self) -> Result<(), Refusal> {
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

/// Replaces the limits of a secret. A new value comes with them, so that no run gets it without its limits.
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

impl Later for PutLimitedSecret {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        self.limits.check()?;
        let (repo, name) = (self.repo, self.name.clone());
        let id = limits_key(repo, self.environment.as_deref(), &name);
        let stored = match &self.environment {
            None => applying.state.secrets.get(&(repo, shared(&name))),
            Some(_) => applying.state.environment_secrets.get(&id),
        };
        let value = self.value.as_ref().or(stored).cloned().ok_or_else(|| not_found("secret", &name))?;
        match self.environment.clone() {
            None => applying.put_secret(repo, &name, &value)?,
            Some(environment) => PutEnvironmentSecret { repo, environment, name, value }.apply(applying)?,
        };
        if self.limits == SecretLimits::default() {
            applying.state.secret_limits.remove(&id);
        } else {
            applying.state.secret_limits.insert(id, self.limits.clone());
        }
        Ok(Reply::Done)
    }
}

pub(super) fn limits_key(
    repo: RepoId,
    environment: Option<&str>,
    name: &str,
) -> (RepoId, Arc<str>, Arc<str>) {
    (repo, key(repo, environment.unwrap_or_default()).1, shared(name))
}

impl ClusterState {
    /// None if the secret has no limits.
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
