//! Grants, which limit a token or a role to some repositories, and the subjects that they are checked for.

use serde::{Deserialize, Serialize};

use crate::{AllowListError, DeliveryId, RepoId, RunId, names};

/// The repositories for which a token or a role has its right.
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
    /// Members, health, tokens, connections, and which repositories are registered. No grant covers these.
    Cluster,
    /// Nodes and the queue's policy, which operators may change. No grant covers these either.
    Operations,
    Repo(RepoId),
    AdHocJobs,
    Run(RunId),
    Delivery(DeliveryId),
    /// The sessions and tokens of the person who asks. Also stands for what the command itself checks further.
    Own,
}

impl Subject {
    /// Returns the owner of a run with this `repo` field.
    #[must_use]
    pub fn owner(repo: Option<RepoId>) -> Self {
        repo.map_or(Self::AdHocJobs, Self::Repo)
    }
}

impl Grant {
    pub fn check(&self) -> Result<(), AllowListError> {
        if self.repos.is_empty() && !self.ad_hoc {
            return Err(AllowListError::EmptyGrant);
        }
        names::check_patterns(&self.repos)
    }

    /// Returns whether the grant covers every name that begins with `prefix`.
    pub fn covers_prefix(&self, prefix: &str) -> bool {
        self.repos.iter().filter_map(|pattern| pattern.strip_suffix('*')).any(|own| prefix.starts_with(own))
    }
}
