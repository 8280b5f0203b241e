//! Switches repositories and workflows off and on. One that is off starts nothing, and loses nothing.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, wrong_state};
use crate::limits::MAX_NAME_BYTES;
use crate::{Authority, ClusterState, Refusal, Reply, RepoId, Right, Subject};

/// Why a repository starts no runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inactivity {
    Disabled,
    Archived,
    /// It has left the organisations of its connection.
    Moved,
}

impl Inactivity {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Archived => "archived",
            Self::Moved => "moved",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchRepo {
    pub repo: RepoId,
    pub is_enabled: bool,
}

impl ApplyCommand for SwitchRepo {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if self.is_enabled {
            if context.state.disabled_repos.remove(&self.repo).is_some() {
                context.forget_seen_refs(self.repo);
            }
        } else {
            context.state.disabled_repos.insert(self.repo, ());
            context.forget_pending_deliveries(self.repo);
        }
        Ok(Reply::Done)
    }
}

/// Switches a workflow file off or on, for all branches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchWorkflow {
    pub repo: RepoId,
    /// The file's path in its repository.
    pub path: Arc<str>,
    pub is_enabled: bool,
}

impl ApplyCommand for SwitchWorkflow {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if self.path.len() > MAX_NAME_BYTES {
            return Err(invalid("workflow", format!("the limit is {MAX_NAME_BYTES} bytes")));
        }
        let key = (self.repo, Arc::clone(&self.path));
        if self.is_enabled {
            context.state.disabled_workflows.remove(&key);
        } else {
            context.state.disabled_workflows.insert(key, ());
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn switch_on(&mut self, repo: RepoId) {
        let was_disabled = self.state.disabled_repos.remove(&repo).is_some();
        let was_moved = self.state.moved_repos.remove(&repo).is_some();
        if was_disabled || was_moved {
            // What was pushed meanwhile was not missed.
            let now = self.state.now;
            self.state.repo_links.update(&repo, |link| link.pushes_checked_until = now);
            self.forget_seen_refs(repo);
        }
    }
}

impl ClusterState {
    /// Returns None if the repository starts runs.
    #[must_use]
    pub fn inactivity(&self, repo: RepoId) -> Option<Inactivity> {
        if self.disabled_repos.contains(&repo) {
            Some(Inactivity::Disabled)
        } else if self.moved_repos.contains(&repo) {
            Some(Inactivity::Moved)
        } else {
            self.repo_links.get(&repo).is_some_and(|link| *link.is_archived).then_some(Inactivity::Archived)
        }
    }

    #[must_use]
    pub fn is_workflow_disabled(&self, repo: RepoId, path: &str) -> bool {
        self.disabled_workflows.contains(&(repo, path.into()))
    }

    /// Returns the paths of a repository's disabled workflows. Some may have left its default branch.
    pub fn disabled_workflows_of(&self, repo: RepoId) -> impl Iterator<Item = &str> {
        let from_first = self.disabled_workflows.range((repo, Arc::from(""))..);
        from_first.take_while(move |((of, _), ())| *of == repo).map(|((_, path), ())| &**path)
    }

    /// Refuses `wanted` for a repository that starts no runs. Allows it for ad hoc jobs.
    pub fn check_active(&self, repo: Option<RepoId>, wanted: &str) -> Result<(), Refusal> {
        let Some((id, repo)) = repo.and_then(|id| Some((id, self.repos.get(&id)?))) else { return Ok(()) };
        let state = match self.inactivity(id) {
            None => return Ok(()),
            Some(Inactivity::Disabled) => "disabled (`troupe repo enable` switches it on)",
            Some(Inactivity::Archived) => "archived in its forge",
            Some(Inactivity::Moved) => "outside the organisations of its connection",
        };
        Err(wrong_state(format!("repository {}", repo.name), state, wanted))
    }
}
