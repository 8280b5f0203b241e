//! Variables of environments. In an environment's jobs, they override repository variables of the same name.

use serde::{Deserialize, Serialize};

use super::environments::environment_key;
use super::{ApplyCommand, ApplyContext, ApplyResult, not_found, variables};
use crate::{Authority, ClusterState, Reply, RepoId, Right, Subject, shared_str};

/// Adds a variable to an environment, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentVariable {
    pub repo: RepoId,
    /// The name of a registered environment.
    pub environment: String,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironmentVariable {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
}

impl ApplyCommand for PutEnvironmentVariable {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (state, of) = (&mut *context.state, environment_key(self.repo, &self.environment));
        if !state.environments.contains(&of) {
            return Err(not_found("environment", &self.environment));
        }
        let known = state.variables_of_environment(self.repo, &self.environment);
        variables::check(&self.name, &self.value, known, "environment")?;
        state.environment_variables.insert((of.0, of.1, shared_str(&self.name)), shared_str(&self.value));
        Ok(Reply::Done)
    }
}

impl ApplyCommand for RemoveEnvironmentVariable {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (repo, environment) = environment_key(self.repo, &self.environment);
        let gone = context.state.environment_variables.remove(&(repo, environment, shared_str(&self.name)));
        gone.map(|_| Reply::Done).ok_or_else(|| not_found("variable", &self.name))
    }
}

impl ApplyContext<'_> {
    pub(super) fn forget_environment_variables(&mut self, repo: RepoId, environment: &str) {
        let all = self.state.variables_of_environment(repo, environment);
        for name in all.map(|(name, _)| shared_str(name)).collect::<Vec<_>>() {
            self.state.environment_variables.remove(&(repo, environment_key(repo, environment).1, name));
        }
    }
}

impl ClusterState {
    /// Returns an environment's variables, sorted by name.
    pub fn variables_of_environment(
        &self,
        repo: RepoId,
        environment: &str,
    ) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        let (repo, environment) = environment_key(repo, environment);
        let all = self.environment_variables.range((repo, environment.clone(), shared_str(""))..);
        all.take_while(move |((of, at, _), _)| *of == repo && *at == environment)
            .map(|((_, _, name), value)| (&**name, &**value))
    }
}
