//! Adds, changes and removes the environments of repositories.

use std::sync::Arc;

use super::{Answer, Applying, invalid, not_found};
use crate::trust::check_refs;
use crate::{ClusterState, Environment, Job, Refusal, Reply, RepoId, Run, limits, shared};

/// The key of an environment in the state.
pub(super) fn key(repo: RepoId, name: &str) -> (RepoId, Arc<str>) {
    (repo, name.to_lowercase().into())
}

/// Refuses a name that is empty, too long, has control characters, or cannot be part of an API path.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    let most = limits::MAX_ENVIRONMENT_NAME_BYTES;
    let fine = (1..=most).contains(&name.len()) && !name.contains(char::is_control);
    if fine && !matches!(name, "." | "..") {
        return Ok(());
    }
    let why = format!(
        "{} bytes, 1 to {most} without control characters are allowed, and neither . nor ..",
        name.len()
    );
    Err(invalid(field, why))
}

/// None keeps what an existing environment has.
#[derive(Clone, Copy)]
pub(super) struct NewRules<'a> {
    pub(super) approval: bool,
    pub(super) prevent_self_review: Option<bool>,
    pub(super) refs: Option<&'a [String]>,
    pub(super) wait_seconds: Option<u32>,
}

impl Applying<'_> {
    pub(super) fn put_environment(&mut self, repo: RepoId, name: &str, new: NewRules<'_>) -> Answer {
        if !self.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        check_name("name", name)?;
        check_refs(new.refs.unwrap_or_default()).map_err(|why| invalid("refs", why))?;
        if new.wait_seconds.is_some_and(|seconds| seconds > limits::MAX_WAIT_SECONDS) {
            return Err(invalid("wait_seconds", "the limit is 30 days"));
        }
        let id = key(repo, name);
        let count = self.state.environments_of(repo).count();
        if count >= limits::MAX_ENVIRONMENTS && !self.state.environments.contains(&id) {
            return Err(invalid("name", format!("there are {count} environments, which is the limit")));
        }
        let known = self.state.environments.get(&id);
        let prevent_self_review = new.prevent_self_review.or(known.map(|known| *known.prevent_self_review));
        let refs = new.refs.or(known.map(|known| known.refs.as_slice()));
        let wait_seconds = new.wait_seconds.or(known.map(|known| *known.wait_seconds));
        let environment = Environment {
            name: shared(name),
            approval: new.approval,
            changed_at: self.state.now,
            prevent_self_review: prevent_self_review.unwrap_or_default().into(),
            refs: refs.unwrap_or_default().to_vec().into(),
            wait_seconds: wait_seconds.unwrap_or_default().into(),
        };
        self.state.environments.insert(id, environment);
        if new.refs.is_some() {
            self.fail_jobs_of_other_refs(repo);
        }
        if new.approval && self.is_second() {
            self.hold_unreviewed(repo);
        }
        self.shorten_wait_timers();
        self.review_again();
        Ok(Reply::Done)
    }

    pub(super) fn remove_environment(&mut self, repo: RepoId, name: &str) -> Answer {
        self.state.environments.remove(&key(repo, name)).ok_or_else(|| not_found("environment", name))?;
        self.forget_environment_secrets(repo, Some(name));
        self.forget_environment_variables(repo, name);
        self.shorten_wait_timers();
        self.review_again();
        Ok(Reply::Done)
    }

    pub(super) fn forget_environments(&mut self, repo: RepoId) {
        let names: Vec<_> = self.state.environments_of(repo).map(|one| Arc::clone(&one.name)).collect();
        for name in names {
            self.state.environments.remove(&key(repo, &name));
            self.forget_environment_variables(repo, &name);
        }
        self.forget_environment_secrets(repo, None);
    }
}

impl ClusterState {
    /// The registered environment that a job is for.
    pub(super) fn environment_of(&self, job: &Job, run: &Run) -> Option<&Environment> {
        self.environments.get(&key(run.repo?, job.environment.as_deref()?))
    }

    /// The environments of a repository, by name.
    pub fn environments_of(&self, repo: RepoId) -> impl Iterator<Item = &Environment> {
        let all = self.environments.range((repo, shared(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|(_, environment)| environment)
    }
}
