//! Looks up repositories by name or by their id in a forge, their workflows, and the refs that they have seen.

use std::sync::Arc;

use domain::{EventKind, Refusal, Repo, RepoId, RepoName, SinceFormat, is_same_source, not_found};
use serde::{Deserialize, Serialize};

use crate::ClusterState;

/// What the forge says about a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgeFacts {
    pub id: u64,
    pub owner_id: u64,
    pub name: RepoName,
    pub clone_url: String,
    pub is_public: bool,
    pub is_archived: SinceFormat<4, bool>,
}

impl ClusterState {
    #[must_use]
    pub fn find_repo(&self, name: &RepoName) -> Option<(RepoId, &Repo)> {
        let id = *self.repo_names.get(name)?;
        Some((id, self.repos.get(&id)?))
    }

    /// Returns the registered repository that enabling would change, or None if it would add one. Fails if the
    /// name belongs to a different repository.
    pub fn repo_to_enable(
        &self,
        connection: &Arc<str>,
        facts: &ForgeFacts,
    ) -> Result<Option<RepoId>, Refusal> {
        if !self.connections.contains(connection) {
            return Err(not_found("connection", connection));
        }
        let moved = || {
            self.moved_repos
                .iter()
                .find(|(_, (of, id))| of == connection && *id == facts.id)
                .map(|(id, _)| *id)
        };
        let linked = self.linked_repo(connection, facts.id).or_else(moved);
        let Some((id, repo)) = self.find_repo(&facts.name) else { return Ok(linked) };
        let is_registered_by_hand = linked.is_none()
            && self.repo_status(id).link.is_none()
            && is_same_source(&repo.clone_url, &facts.clone_url)
            && repo.trust.forge_id.is_none_or(|known| known == facts.id);
        if linked == Some(id) || is_registered_by_hand { Ok(Some(id)) } else { Err(name_taken(&facts.name)) }
    }

    #[must_use]
    pub fn linked_repo(&self, connection: &Arc<str>, forge_id: u64) -> Option<RepoId> {
        *self.linked_repos.get(&(Arc::clone(connection), forge_id))?
    }

    /// Returns the enabled repositories of a connection, each with the forge's id.
    pub fn repos_of_connection(&self, name: &Arc<str>) -> impl Iterator<Item = (u64, RepoId)> {
        let all = self.linked_repos.range((Arc::clone(name), 0)..=(Arc::clone(name), u64::MAX));
        all.filter_map(|((_, forge_id), repo)| Some((*forge_id, (*repo)?)))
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

    /// Returns the refs of a repository's last list with their commits. There are none once refs have histories.
    pub fn seen_refs_of(&self, repo: RepoId) -> impl Iterator<Item = (&Arc<str>, &Arc<str>)> {
        let all = self.seen_refs.range((repo, Arc::from("refs/"))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|((_, name), commit)| (name, commit))
    }

    #[must_use]
    pub fn has_seen_all_refs(&self, repo: RepoId) -> bool {
        self.seen_refs.contains(&(repo, Arc::default()))
    }

    /// Returns whether a workflow on the default branch listens for this event kind and activity type.
    /// Returns None if that is unknown, because the branch was never pushed or its last push is still being
    /// expanded.
    #[must_use]
    pub fn has_listener(&self, repo: RepoId, kind: EventKind, action: &str) -> Option<bool> {
        let triggers = self.triggers.get(&repo)?;
        let events = triggers.events.as_ref()?;
        let is_changing = self.pending_deliveries.iter().any(|(id, ())| {
            self.deliveries.get(id).is_some_and(|one| {
                one.repo == repo && one.event.kind == EventKind::Push && one.event.git_ref == triggers.git_ref
            })
        });
        let is_heard =
            |(of, asked): &(EventKind, String)| *of == kind && (asked.is_empty() || asked == action);
        (!is_changing).then(|| events.iter().any(is_heard))
    }
}

pub fn name_taken(name: &RepoName) -> Refusal {
    let owner = "a different repository; an administrator must remove that one first".to_owned();
    Refusal::NameTaken { what: "name".to_owned(), name: name.to_string(), owner }
}

/// A ref that was created, moved or deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefMove {
    pub git_ref: Arc<str>,
    pub from: Option<Arc<str>>,
    pub to: Option<Arc<str>>,
}

impl RefMove {
    /// Returns the move that ends a repository's first list. Only refs that change after it are built.
    #[must_use]
    pub fn end_of_first_list() -> Self {
        Self { git_ref: Arc::default(), from: None, to: Some(Arc::default()) }
    }

    /// Returns the move that ends a repository's first comparison after a restore.
    #[must_use]
    pub fn end_of_catching_up() -> Self {
        Self { git_ref: crate::CATCHING_UP_MARKER.into(), from: Some(Arc::default()), to: None }
    }
}

pub fn found_key(repo: RepoId, git_ref: &str, commit: &str) -> Arc<str> {
    format!("found:{repo}:{git_ref}:{commit}").into()
}
