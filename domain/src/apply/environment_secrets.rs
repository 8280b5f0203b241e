//! Secrets of environments. Only jobs for the environment get them, and only after any required approval.

use serde::{Deserialize, Serialize};

use super::environments::key;
use super::later::Later;
use super::secrets::check_name;
use super::{Answer, Applying, invalid, not_found};
use crate::{Authority, ClusterState, Release, Reply, RepoId, Right, Sealed, limits, shared};

/// Adds a secret to an environment, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentSecret {
    pub repo: RepoId,
    /// Must be registered.
    pub environment: String,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    pub value: Sealed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironmentSecret {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
}

impl Later for PutEnvironmentSecret {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let state = &mut applying.state;
        let of = key(self.repo, &self.environment);
        if !state.environments.contains(&of) {
            return Err(not_found("environment", &self.environment));
        }
        check_name(&self.name)?;
        let bytes = self.value.0.len();
        if bytes > limits::MAX_SEALED_BYTES {
            let why = format!("{bytes} bytes when sealed, the limit is {}", limits::MAX_SEALED_BYTES);
            return Err(invalid("value", why));
        }
        let id = (of.0, of.1, shared(&self.name));
        let count = state.secrets_of_environment(self.repo, &self.environment).count();
        if count >= limits::MAX_SECRETS && !state.environment_secrets.contains(&id) {
            return Err(invalid("name", format!("there are {count} secrets, which is the limit")));
        }
        state.environment_secrets.insert(id, self.value.clone());
        Ok(Reply::Done)
    }
}

impl Later for RemoveEnvironmentSecret {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let (repo, environment) = key(self.repo, &self.environment);
        let id = (repo, environment, shared(&self.name));
        applying.state.environment_secrets.remove(&id).ok_or_else(|| not_found("secret", &self.name))?;
        applying.state.secret_limits.remove(&id);
        Ok(Reply::Done)
    }
}

impl Applying<'_> {
    /// Removes the secrets of one environment of a repository, or of all its environments.
    pub(super) fn forget_environment_secrets(&mut self, repo: RepoId, environment: Option<&str>) {
        let environment = environment.map(|name| key(repo, name).1);
        let all = self.state.environment_secrets.range((repo, shared(""), shared(""))..);
        let of_repo = all.map(|(id, _)| id).take_while(|id| id.0 == repo);
        let gone: Vec<_> =
            of_repo.filter(|id| environment.as_ref().is_none_or(|of| id.1 == *of)).cloned().collect();
        for id in gone {
            self.state.environment_secrets.remove(&id);
            self.state.secret_limits.remove(&id);
        }
    }
}

impl ClusterState {
    /// The secrets of an environment, by name.
    pub fn secrets_of_environment(
        &self,
        repo: RepoId,
        environment: &str,
    ) -> impl Iterator<Item = (&str, &Sealed)> {
        let (repo, environment) = key(repo, environment);
        let all = self.environment_secrets.range((repo, environment.clone(), shared(""))..);
        all.take_while(move |((of, at, _), _)| *of == repo && *at == environment)
            .map(|((_, _, name), value)| (&**name, value))
    }
}
