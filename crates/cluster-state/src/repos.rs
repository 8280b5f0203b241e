//! Looks up repositories: their link to a forge, whether they are active, and which refs they have seen.

use std::sync::Arc;

use domain::{
    Capability, Edition, EventKind, NewDefault, Refusal, Release, Repo, RepoId, RepoName, SinceFormat,
    is_same_source, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use crate::{ClusterState, JobView};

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

impl ForgeFacts {
    pub fn since(&self) -> Release {
        if *self.is_archived {
            Capability::InactiveRepos.release()
        } else {
            Capability::Connections.release()
        }
    }
}

impl ClusterState {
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
            && !self.repo_links.contains(&id)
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

    /// Returns the refs of a repository with their commits, sorted by name.
    pub fn seen_refs_of(&self, repo: RepoId) -> impl Iterator<Item = (&Arc<str>, &Arc<str>)> {
        let all = self.seen_refs.range((repo, Arc::from("refs/"))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|((_, name), commit)| (name, commit))
    }

    #[must_use]
    pub fn has_seen_all_refs(&self, repo: RepoId) -> bool {
        self.seen_refs.contains(&(repo, Arc::default()))
    }

    /// Returns whether a comparison has delivered this commit of a ref within the last day.
    #[must_use]
    pub fn was_found(&self, repo: RepoId, git_ref: &str, commit: &str) -> bool {
        self.keys.contains(&found_key(repo, git_ref, commit))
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

    /// Returns the move that ends a repository's first comparison after a restore. Its name sorts before all refs.
    #[must_use]
    pub fn end_of_catching_up() -> Self {
        Self { git_ref: "(restored)".into(), from: Some(Arc::default()), to: None }
    }
}

pub fn found_key(repo: RepoId, git_ref: &str, commit: &str) -> Arc<str> {
    format!("found:{repo}:{git_ref}:{commit}").into()
}

impl JobView {
    /// Returns false for a repository that is not there.
    #[must_use]
    pub fn repo_has(&self, repo: RepoId, default: NewDefault) -> bool {
        self.repos().get(&repo).is_some_and(|repo| self.has_default(repo, default))
    }

    #[must_use]
    pub fn has_default(&self, repo: &Repo, default: NewDefault) -> bool {
        repo.has(default) || default.is_imposed_by(self.release())
    }

    /// Like [`Self::has_default`], for a default of the whole cluster.
    #[must_use]
    pub fn cluster_has(&self, default: NewDefault) -> bool {
        self.edition().has(default) || default.is_imposed_by(self.kept_release().unwrap_or(self.release()))
    }

    /// Returns the release whose imposed defaults the repository has, if that is newer than its edition.
    #[must_use]
    pub fn kept_release_of(&self, repo: &Repo) -> Option<Release> {
        let release = repo.kept_release.unwrap_or(self.release());
        (repo.edition().release() < release && !release.has(Capability::StrictEditions)).then_some(release)
    }

    /// Returns the [`Repo::kept_release`] of a new repository.
    #[must_use]
    pub fn kept_release(&self) -> Option<Release> {
        let own = self.edition().release();
        if own.has(Capability::Editions) {
            return None;
        }
        self.repos().iter().find_map(|(_, repo)| *repo.kept_release).filter(|kept| *kept > own)
    }

    /// Returns the edition that new repositories get.
    #[must_use]
    pub fn edition(&self) -> Edition {
        let unrecorded = Edition::newest_in(self.release()).min(Edition::V0_3);
        self.recorded_edition().get(&()).copied().unwrap_or(unrecorded)
    }
}
