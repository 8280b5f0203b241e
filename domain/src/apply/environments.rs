//! Adds, changes and removes the environments of repositories.

use std::sync::Arc;

use super::{Answer, Applying, invalid, not_found};
use crate::{ClusterState, Environment, Refusal, Reply, RepoId, limits, shared};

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

impl Applying<'_> {
    pub(super) fn put_environment(
        &mut self,
        repo: RepoId,
        name: &str,
        (approval, prevent_self_review): (bool, Option<bool>),
    ) -> Answer {
        if !self.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        check_name("name", name)?;
        let id = key(repo, name);
        let count = self.state.environments_of(repo).count();
        if count >= limits::MAX_ENVIRONMENTS && !self.state.environments.contains(&id) {
            return Err(invalid("name", format!("there are {count} environments, which is the limit")));
        }
        let known = || self.state.environments.get(&id).is_some_and(|known| *known.prevent_self_review);
        let prevent_self_review = prevent_self_review.unwrap_or_else(known).into();
        let (name, changed_at) = (shared(name), self.state.now);
        let environment = Environment { name, approval, changed_at, prevent_self_review };
        self.state.environments.insert(id, environment);
        if approval && self.is_second() {
            self.hold_unreviewed(repo);
        }
        self.review_again();
        Ok(Reply::Done)
    }

    pub(super) fn remove_environment(&mut self, repo: RepoId, name: &str) -> Answer {
        self.state.environments.remove(&key(repo, name)).ok_or_else(|| not_found("environment", name))?;
        self.forget_environment_secrets(repo, Some(name));
        self.forget_environment_variables(repo, name);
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
    /// The environments of a repository, by name.
    pub fn environments_of(&self, repo: RepoId) -> impl Iterator<Item = &Environment> {
        let all = self.environments.range((repo, shared(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|(_, environment)| environment)
    }
}
