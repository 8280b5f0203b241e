//! Grants, which limit a token to some repositories. Reads and changes both ask [`ClusterState::covers`].

use serde::{Deserialize, Serialize};

use crate::{ClusterState, DeliveryId, RepoId, RunId, names};

/// The repositories for which a token has its right. A token without a grant has it for the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// Exact names, or prefixes followed by `*`.
    pub repos: Vec<String>,
    /// Whether the right also applies to ad hoc jobs, which belong to no repository.
    pub ad_hoc: bool,
}

/// What a person reads or changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// Members, health, tokens, the queue's policy, and which repositories are registered. No grant covers these.
    Cluster,
    Repo(RepoId),
    AdHocJobs,
    Run(RunId),
    Delivery(DeliveryId),
    /// The browser sessions of the person's own token. Every grant covers these.
    OwnSessions,
}

impl Subject {
    /// Returns the owner of a run with this `repo` field.
    #[must_use]
    pub fn owner(repo: Option<RepoId>) -> Self {
        repo.map_or(Self::AdHocJobs, Self::Repo)
    }
}

impl Grant {
    /// The error is a message for the user.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.repos.is_empty() && !self.ad_hoc {
            return Err("expected at least one repository, or ad hoc jobs".to_owned());
        }
        names::check_patterns(&self.repos)
    }
}

impl ClusterState {
    /// Returns whether a grant covers a subject. A repository, run or delivery that does not exist is not
    /// covered, so that a hidden one cannot be told from a missing one.
    #[must_use]
    pub fn covers(&self, grant: &Grant, subject: Subject) -> bool {
        match subject {
            Subject::Cluster => false,
            Subject::OwnSessions => true,
            Subject::AdHocJobs => grant.ad_hoc,
            Subject::Repo(id) => self.repos.get(&id).is_some_and(|repo| {
                grant.repos.iter().any(|pattern| names::matches(pattern, repo.name.as_str()))
            }),
            Subject::Run(id) => {
                self.runs.get(&id).is_some_and(|run| self.covers(grant, Subject::owner(run.repo)))
            }
            Subject::Delivery(id) => self
                .deliveries
                .get(&id)
                .is_some_and(|delivery| self.covers(grant, Subject::Repo(delivery.repo))),
        }
    }
}
