//! Queries about where artifacts come from: statements, their keys, and branches.

use domain::{AttemptId, Blob, RepoId};

use super::Queries;
use crate::dto::ProvenanceKeyView;
use crate::problem::Problem;

impl Queries {
    /// Newest first.
    pub fn provenance_keys(&self) -> Vec<ProvenanceKeyView> {
        self.state.provenance_keys.iter().rev().map(|(_, key)| key.into()).collect()
    }

    /// These hold the statements of all repositories, so filter what is found in them.
    pub(crate) fn shows_statement(&self, entry: &provenance::IndexEntry) -> bool {
        self.can_see(domain::Subject::owner(entry.repo))
            && !self.state.is_statement_deleted(entry.attempt, &entry.artifact)
    }

    pub(crate) fn statement_segments(&self) -> Vec<Blob> {
        self.state.statement_segments.iter().map(|(_, segment)| segment.blob).collect()
    }

    /// Returns the attempts whose statements are not signed yet.
    pub(crate) fn unsigned(&self) -> impl Iterator<Item = AttemptId> {
        self.state.unsigned.iter().map(|(id, _)| *id).filter(|id| self.can_see_run(id.job.run))
    }

    /// Without `branch`, returns the default one.
    pub(crate) fn ref_of_branch(&self, repo: RepoId, branch: Option<&str>) -> Result<String, Problem> {
        match branch {
            Some(full) if full.starts_with("refs/") => Ok(full.to_owned()),
            Some(branch) => Ok(format!("refs/heads/{branch}")),
            None => self.triggers(repo).map(|triggers| triggers.git_ref.clone()).ok_or_else(|| {
                Problem::invalid(
                    "branch",
                    "name one, because the default branch is known only after a push to it",
                )
            }),
        }
    }
}
