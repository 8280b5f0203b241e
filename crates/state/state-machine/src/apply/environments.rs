//! Adds, changes and removes the environments of repositories.

use cluster_state::{ClusterState, ValueScope, environment_key};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, Environment, Principal, Refusal, Reply, RepoId, Right, SinceFormat, Subject, check_refs,
    invalid, limits, not_found, shared_str,
};
use serde::{Deserialize, Serialize};

use super::secrets::remove_secrets;
use super::variables::remove_variables;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Registers an environment, or changes the one with this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironment {
    pub repo: RepoId,
    pub name: String,
    /// If true, jobs for this environment wait for an approval.
    pub approval: bool,
    /// See [`domain::Environment::prevent_self_review`]. None keeps the current setting.
    pub prevent_self_review: SinceFormat<2, Option<bool>>,
    /// See [`domain::Environment::refs`]. None keeps the current list.
    pub refs: SinceFormat<3, Option<Vec<String>>>,
    /// The duration of the wait timer. None keeps the current setting.
    pub wait_seconds: SinceFormat<3, Option<u32>>,
    /// See [`domain::Environment::reviewers`]. None keeps the current list.
    pub reviewers: SinceFormat<3, Option<Vec<Principal>>>,
}

impl PutEnvironment {
    fn check_fields(&self) -> Result<(), Refusal> {
        check_name("name", &self.name)?;
        check_refs(self.refs.as_deref().unwrap_or_default()).map_err(|why| invalid("refs", why))?;
        if self.wait_seconds.is_some_and(|seconds| seconds > limits::MAX_WAIT_SECONDS) {
            return Err(invalid("wait_seconds", "the limit is 30 days"));
        }
        limits::check_list(self.reviewers.as_deref().unwrap_or_default())
            .map_err(|why| invalid("reviewers", why))
    }
}

impl ApplyCommand for PutEnvironment {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name, .. } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        self.check_fields()?;
        let id = environment_key(repo, name);
        let count = context.state.environments_of(repo).count();
        if count >= limits::MAX_ENVIRONMENTS && !context.state.environments.contains(&id) {
            return Err(invalid("name", format!("there are {count} environments, which is the limit")));
        }
        let known = context.state.environments.get(&id);
        let prevent_self_review = self.prevent_self_review.or(known.map(|known| *known.prevent_self_review));
        let refs = self.refs.as_deref().or(known.map(|known| known.refs.as_slice()));
        let wait_seconds = self.wait_seconds.or(known.map(|known| *known.wait_seconds));
        let reviewers = self.reviewers.as_deref().or(known.map(|known| known.reviewers.as_slice()));
        let environment = Environment {
            name: shared_str(name),
            approval: self.approval,
            changed_at: context.state.now,
            prevent_self_review: prevent_self_review.unwrap_or_default().into(),
            refs: refs.unwrap_or_default().to_vec().into(),
            wait_seconds: wait_seconds.unwrap_or_default().into(),
            reviewers: reviewers.unwrap_or_default().to_vec().into(),
        };
        context.state.environments.insert(id, environment);
        if self.refs.is_some() {
            context.fail_jobs_with_unlisted_ref(repo);
        }
        if self.approval && context.has(Capability::ReviewRules) {
            context.hold_unreviewed(repo);
        }
        context.shorten_wait_timers();
        context.release_jobs_needing_no_review();
        Ok(Reply::Done)
    }
}

/// Gives an enabled repository the rules of its environments in the forge, once. An environment that has rules here
/// keeps them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyEnvironments {
    pub repo: RepoId,
    pub environments: Vec<PutEnvironment>,
}

impl CopyEnvironments {
    /// Refuses all environments if one cannot be stored.
    pub(super) fn check(&self, state: &ClusterState) -> Result<(), Refusal> {
        self.environments.iter().try_for_each(PutEnvironment::check_fields)?;

        let is_new =
            |put: &&PutEnvironment| !state.environments.contains(&environment_key(self.repo, &put.name));
        let count =
            state.environments_of(self.repo).count() + self.environments.iter().filter(is_new).count();
        if count > limits::MAX_ENVIRONMENTS {
            let why = format!("there would be {count}, and the limit is {}", limits::MAX_ENVIRONMENTS);
            return Err(invalid("environments", why));
        }
        Ok(())
    }
}

impl ApplyCommand for CopyEnvironments {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let repo = self.repo;
        let link = context.state.repo_links.get(&repo).ok_or_else(|| not_found("repository", repo))?;
        if *link.has_forge_rules {
            return Ok(Reply::Done);
        }

        self.check(context.state)?;
        for put in &self.environments {
            if !context.state.has_environment_rules(repo, &put.name) {
                PutEnvironment { repo, ..put.clone() }.apply(context)?;
            }
        }
        context.state.repo_links.update(&repo, |link| link.has_forge_rules = true.into());
        Ok(Reply::Done)
    }
}

/// Removes an environment with its secrets and variables. If it has rules, its jobs that have not started fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironment {
    pub repo: RepoId,
    pub name: String,
}

impl ApplyCommand for RemoveEnvironment {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name } = *self;
        if context.has(Capability::StrictReviews) && !is_lifted(Rule::OnlyApprovals) {
            context.fail_jobs_of_environment(repo, name);
        }
        context
            .state
            .environments
            .remove(&environment_key(repo, name))
            .ok_or_else(|| not_found("environment", name))?;
        let scope = ValueScope::Environment(repo, name.clone());
        remove_secrets(context.state, &scope);
        remove_variables(context.state, &scope);
        context.shorten_wait_timers();
        context.release_jobs_needing_no_review();
        Ok(Reply::Done)
    }
}

/// Refuses a name that is empty, too long, has control characters, or cannot be part of an API path.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    let max = limits::MAX_ENVIRONMENT_NAME_BYTES;
    let fine = (1..=max).contains(&name.len()) && !name.contains(char::is_control);
    if fine && !matches!(name, "." | "..") {
        return Ok(());
    }
    let why = format!(
        "{} bytes, 1 to {max} without control characters are allowed, and neither . nor ..",
        name.len()
    );
    Err(invalid(field, why))
}
