//! Variables of environments. For the jobs of an environment they override those of the repository.

use serde::{Deserialize, Serialize};

use super::environments::key;
use super::later::Later;
use super::{Answer, Applying, not_found, variables};
use crate::{Authority, ClusterState, Release, Reply, RepoId, Right, shared};

/// Adds a variable to an environment, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentVariable {
    pub repo: RepoId,
    /// Must be registered.
    pub environment: String,
    /// Follows the rules for names of secrets.
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironmentVariable {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
}

impl Later for PutEnvironmentVariable {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let (state, of) = (&mut *applying.state, key(self.repo, &self.environment));
        if !state.environments.contains(&of) {
            return Err(not_found("environment", &self.environment));
        }
        let known = state.variables_of_environment(self.repo, &self.environment);
        variables::check((&self.name, &self.value), known, "environment")?;
        state.environment_variables.insert((of.0, of.1, shared(&self.name)), shared(&self.value));
        Ok(Reply::Done)
    }
}

impl Later for RemoveEnvironmentVariable {
    fn since(&self) -> Release {
        Release::THIRD
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let (repo, environment) = key(self.repo, &self.environment);
        let gone = applying.state.environment_variables.remove(&(repo, environment, shared(&self.name)));
        gone.map(|_| Reply::Done).ok_or_else(|| not_found("variable", &self.name))
    }
}

impl Applying<'_> {
    pub(super) fn forget_environment_variables(&mut self, repo: RepoId, environment: &str) {
        let all = self.state.variables_of_environment(repo, environment);
        for name in all.map(|(name, _)| shared(name)).collect::<Vec<_>>() {
            self.state.environment_variables.remove(&(repo, key(repo, environment).1, name));
        }
    }
}

impl ClusterState {
    /// The variables of an environment, by name.
    pub fn variables_of_environment(
        &self,
        repo: RepoId,
        environment: &str,
    ) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        let (repo, environment) = key(repo, environment);
        let all = self.environment_variables.range((repo, environment.clone(), shared(""))..);
        all.take_while(move |((of, at, _), _)| *of == repo && *at == environment)
            .map(|((_, _, name), value)| (&**name, &**value))
    }
}
