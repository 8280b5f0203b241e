//! Queries about where artifacts come from: statements, rebuilds, and the newest artifact of a branch.

use domain::{AttemptId, Blob, JobId, Outcome, RepoId, Run};
use storage::artifacts::catalog::ListedArtifact;

use super::Queries;
use crate::dto::ProvenanceKeyView;
use crate::problem::{Code, Problem};

impl Queries {
    /// Newest first.
    pub fn provenance_keys(&self) -> Vec<ProvenanceKeyView> {
        self.state.provenance_keys.iter().rev().map(|(_, key)| key.into()).collect()
    }

    /// These hold the statements of all repositories, so filter what is found in them.
    pub(crate) fn statement_segments(&self) -> Vec<Blob> {
        self.state.statement_segments.iter().map(|(_, segment)| segment.blob).collect()
    }

    /// Returns the attempts whose statements are not signed yet.
    pub(crate) fn unsigned(&self) -> impl Iterator<Item = AttemptId> {
        self.state.unsigned.iter().map(|(id, _)| *id).filter(|id| self.can_see_run(id.job.run))
    }

    pub(crate) fn original_attempt(&self, id: AttemptId) -> AttemptId {
        self.state.original_attempt(id)
    }

    /// Says why an attempt's artifacts have no statements. None if they have, or soon will.
    pub fn why_unsigned(&self, id: AttemptId) -> Option<&'static str> {
        match self.attempt(id)?.outcome {
            None => Some("its job has not ended"),
            _ if self.state.materials(id).is_none() => {
                Some("its node was lost, or it ran before release 0.3")
            }
            _ => (!self.state.can_sign()).then_some("no node has a secrets.key_file"),
        }
    }

    /// Fails if the job cannot be rebuilt. Otherwise names what it could deploy with.
    pub fn check_rebuildable(&self, id: JobId) -> Result<Option<String>, Problem> {
        self.job(id).ok_or_else(|| Problem::not_found("job", &id))?;
        Ok(self.state.deployment_rights(self.state.check_rebuildable(id)?.0))
    }

    /// Finds an artifact in the newest successful run that has it. Without `branch`, uses the default one. Cost: O(runs
    /// of the repository).
    pub(crate) fn newest_artifact(
        &self,
        repo: RepoId,
        workflow: &str,
        branch: Option<&str>,
        name: &str,
    ) -> Result<ListedArtifact, Problem> {
        let git_ref = match branch {
            Some(full) if full.starts_with("refs/") => full.to_owned(),
            Some(branch) => format!("refs/heads/{branch}"),
            None => self
                .triggers(repo)
                .ok_or_else(|| {
                    Problem::invalid(
                        "branch",
                        "name one, because the default branch is known only after a push to it",
                    )
                })?
                .git_ref
                .clone(),
        };
        let counts = |run: &Run| {
            run.outcome == Some(Outcome::Succeeded)
                && run.event.git_ref == git_ref
                && run.event.counts_for_ref()
                && run.is_of_workflow(workflow)
        };
        let mut runs = Vec::from_iter(self.runs(Some(repo)).filter(|(_, run)| counts(run)));
        // By delivery first, so that a rerun of an old commit does not become the newest.
        runs.sort_by_key(|(_, run)| std::cmp::Reverse((run.delivery, run.number)));
        let mut artifacts = runs.iter().flat_map(|(id, _)| self.run_artifacts(*id));
        let mut first_doubt = None;
        let found = artifacts.find(|one| {
            let doubt = (one.name == name).then(|| provenance::describe::doubt(&self.state, one.attempt));
            first_doubt = first_doubt.take().or(doubt.clone().flatten());
            doubt == Some(None)
        });
        found.ok_or_else(|| {
            let which = if let Some(doubt) = first_doubt {
                format!(" with a trusted artifact; the newest is not, because {doubt}")
            } else if runs.is_empty() {
                String::new()
            } else if name.is_empty() {
                " with an unnamed artifact; add ?name=NAME".to_owned()
            } else {
                format!(" with an artifact whose `name` is {name:?}")
            };
            Problem::new(
                Code::NotFound,
                format!("found no successful run of {workflow:?} on {git_ref}{which}"),
            )
        })
    }
}
