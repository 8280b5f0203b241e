//! Secrets of environments. Only jobs for the environment get them, and only after any required approval.

use serde::{Deserialize, Serialize};

use super::environments::environment_key;
use super::secrets::check_name;
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::{Authority, ClusterState, Reply, RepoId, Right, Sealed, Subject, limits, shared_str};

/// Adds a secret to an environment, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentSecret {
    pub repo: RepoId,
    /// The name of a registered environment.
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

impl ApplyCommand for PutEnvironmentSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut context.state;
        let of = environment_key(self.repo, &self.environment);
        if !state.environments.contains(&of) {
            return Err(not_found("environment", &self.environment));
        }
        check_name(&self.name)?;
        let bytes = self.value.0.len();
        if bytes > limits::MAX_SEALED_BYTES {
            let why = format!("{bytes} bytes when sealed, the limit is {}", limits::MAX_SEALED_BYTES);
            return Err(invalid("value", why));
        }
        let id = (of.0, of.1, shared_str(&self.name));
        let count = state.secrets_of_environment(self.repo, &self.environment).count();
        if count >= limits::MAX_SECRETS && !state.environment_secrets.contains(&id) {
            return Err(invalid("name", format!("there are {count} secrets, which is the limit")));
        }
        state.environment_secrets.insert(id, self.value.clone());
        Ok(Reply::Done)
    }
}

impl ApplyCommand for RemoveEnvironmentSecret {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (repo, environment) = environment_key(self.repo, &self.environment);
        let id = (repo, environment, shared_str(&self.name));
        context.state.environment_secrets.remove(&id).ok_or_else(|| not_found("secret", &self.name))?;
        context.state.secret_limits.remove(&id);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Removes the secrets of one environment of a repository, or of all its environments.
    pub(super) fn forget_environment_secrets(&mut self, repo: RepoId, environment: Option<&str>) {
        let environment = environment.map(|name| environment_key(repo, name).1);
        let all = self.state.environment_secrets.range((repo, shared_str(""), shared_str(""))..);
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
    /// Returns an environment's secrets, sorted by name.
    pub fn secrets_of_environment(
        &self,
        repo: RepoId,
        environment: &str,
    ) -> impl Iterator<Item = (&str, &Sealed)> {
        let (repo, environment) = environment_key(repo, environment);
        let all = self.environment_secrets.range((repo, environment.clone(), shared_str(""))..);
        all.take_while(move |((of, at, _), _)| *of == repo && *at == environment)
            .map(|((_, _, name), value)| (&**name, value))
    }
}
