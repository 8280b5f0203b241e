//! Switches repositories and workflows off and on. One that is off starts nothing, and loses nothing.

use std::sync::Arc;

use domain::limits::MAX_NAME_BYTES;
use domain::{Reply, RepoId, Right, Subject, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
