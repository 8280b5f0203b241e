//! Reads the facts that are stored beside a repository's record as one value.
//!
//! Released formats keep each of them in a table of its own. A new fact belongs in [`domain::Repo`].

use domain::{Refusal, RepoId, RepoLink, Shadow, wrong_state};

use crate::ClusterState;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepoStatus<'a> {
    /// None unless the repository is enabled through a connection.
    pub link: Option<&'a RepoLink>,
    /// None if the repository starts runs.
    pub inactivity: Option<Inactivity>,
    pub shadow: Option<Shadow>,
    /// Whether anyone may read its runs.
    pub is_public: bool,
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

impl ClusterState {
    /// Returns an empty status for a repository that does not exist.
    #[must_use]
    pub fn repo_status(&self, repo: RepoId) -> RepoStatus<'_> {
        let link = self.repo_links.get(&repo);
        let inactivity = if self.disabled_repos.contains(&repo) {
            Some(Inactivity::Disabled)
        } else if self.moved_repos.contains(&repo) {
            Some(Inactivity::Moved)
        } else {
            link.is_some_and(|link| *link.is_archived).then_some(Inactivity::Archived)
        };
        RepoStatus {
            link,
            inactivity,
            shadow: self.shadow_repos.get(&repo).copied(),
            is_public: self.public_repos.contains(&repo),
        }
    }

    /// Refuses `wanted` for a repository that starts no runs. Allows it for ad hoc jobs.
    pub fn check_active(&self, repo: Option<RepoId>, wanted: &str) -> Result<(), Refusal> {
        let Some((id, repo)) = repo.and_then(|id| Some((id, self.repos.get(&id)?))) else { return Ok(()) };
        let state = match self.repo_status(id).inactivity {
            None => return Ok(()),
            Some(Inactivity::Disabled) => "disabled (`troupe repo enable` switches it on)",
            Some(Inactivity::Archived) => "archived in its forge",
            Some(Inactivity::Moved) => "outside the organisations of its connection",
        };
        Err(wrong_state(format!("repository {}", repo.name), state, wanted))
    }
}
