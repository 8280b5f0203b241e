//! Finds the newest artifact of a branch, and says whether an attempt has statements and can be rebuilt.

use std::collections::BTreeSet;

use domain::{AttemptId, EventKind, JobId, Outcome, RepoId, Run};
use history::{Condition, Limit, RunFilter, RunQuery, RunSearch};
use storage::artifacts::catalog::ListedArtifact;

use super::{RunQueries, Runs};
use crate::problem::{Code, Problem};

/// How many old runs with such an artifact are searched for one that is trusted.
const MAX_OLD_HOLDERS: usize = 20;
/// How many of a workflow's old runs on one commit are searched for a failure.
const MAX_OLD_RUNS_OF_COMMIT: usize = 50;

#[derive(Clone)]
pub(crate) struct WantedArtifact {
    pub(crate) repo: RepoId,
    pub(crate) workflow: String,
    pub(crate) git_ref: String,
    pub(crate) name: String,
}

impl Runs<'_> {
    /// Finds an artifact in the newest successful run that has it, and returns it with a snapshot that has this run.
    /// Skips the commits whose push has failed.
    pub(crate) async fn newest_artifact(
        &self,
        wanted: WantedArtifact,
    ) -> Result<(RunQueries, ListedArtifact), Problem> {
        let find = async |queries: &RunQueries| {
            let wanted = wanted.clone();
            queries.scan(move |queries| queries.find_newest_artifact(&wanted)).await
        };
        let known = find(&self.known).await?;
        if !self.has_old_runs() {
            return Ok((self.known.clone(), known?));
        }
        let workflow = wanted.workflow.to_lowercase();
        let filter =
            RunFilter { outcome: Some(Outcome::Succeeded.as_str()), workflow, ..RunFilter::default() };
        let last_run = RunSearch { filter, ..RunSearch::in_repo(wanted.repo, 1) }
            .with(Condition::Ref(wanted.git_ref.clone()))
            .with(Condition::CountsForRef)
            .since(known.ok().map(|artifact| self.known.first_run_id(artifact.attempt.job.run)));
        let holders = RunSearch { limit: Limit::Runs(MAX_OLD_HOLDERS), ..last_run.clone() };
        let holders = holders.with(Condition::ArtifactNamed(wanted.name.clone()));
        let mut searches: Vec<RunQuery> = vec![last_run.into(), holders.into()];
        let mut loaded_commits = BTreeSet::new();
        // The verdict of an old commit needs its other runs. Each round ends the search, or loads one more holder's commit.
        loop {
            let queries = self.load(searches.clone()).await?;
            let artifact = find(&queries).await??;
            let id = artifact.attempt.job.run;
            let old = queries.run(id).filter(|_| !self.known.state.runs.contains(&id));
            let Some(run) = old.filter(|run| loaded_commits.insert(run.event.commit.clone())) else {
                return Ok((queries, artifact));
            };
            let filter = RunFilter { event: Some(EventKind::Push.as_str()), ..RunFilter::default() };
            let of_commit = RunSearch { filter, ..RunSearch::in_repo(wanted.repo, MAX_OLD_RUNS_OF_COMMIT) }
                .with(Condition::StatusCommit(run.event.commit.clone()))
                .with(Condition::Path(run.path.to_string()));
            searches.push(of_commit.into());
        }
    }
}

impl RunQueries {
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

    /// Cost: O(runs of the repository).
    fn find_newest_artifact(&self, wanted: &WantedArtifact) -> Result<ListedArtifact, Problem> {
        let WantedArtifact { repo, workflow, git_ref, name } = wanted;
        let counts = |run: &Run| {
            run.outcome == Some(Outcome::Succeeded)
                && run.event.git_ref == *git_ref
                && run.event.counts_for_ref()
                && run.is_of_workflow(workflow)
        };
        let mut runs = Vec::from_iter(self.loaded_runs(Some(*repo)).filter(|(_, run)| counts(run)));
        // By delivery first, so that a rerun of an old commit does not become the newest.
        runs.sort_by_key(|(_, run)| std::cmp::Reverse((run.delivery, run.number)));
        let mut first_doubt = None;
        let mut red_commits = BTreeSet::new();
        for (id, run) in &runs {
            for artifact in self.run_artifacts(*id).filter(|one| one.name == *name) {
                let commit = (&run.path, &run.event.commit);
                if let Some(doubt) = provenance::describe::doubt(&self.state, artifact.attempt) {
                    first_doubt.get_or_insert(doubt);
                } else if red_commits.contains(&commit) || self.state.has_failed_push(run) {
                    red_commits.insert(commit);
                } else if self.state.is_deleted_in_later_run(run, name) {
                    // A deletion must not downgrade whoever installs the newest artifact.
                    let why = format!(
                        "the newest artifact was deleted, and run #{} has only an older one; run the workflow again",
                        run.number
                    );
                    return Err(Problem::new(Code::NotFound, why));
                } else {
                    return Ok(artifact);
                }
            }
        }
        let which = if let Some(doubt) = first_doubt {
            format!(" with a trusted artifact; the newest is not, because {doubt}")
        } else if !red_commits.is_empty() {
            ", except on commits whose push has failed; rerun the failed run".to_owned()
        } else if runs.is_empty() {
            String::new()
        } else if name.is_empty() {
            " with an unnamed artifact; add ?name=NAME".to_owned()
        } else {
            format!(" with an artifact whose `name` is {name:?}")
        };
        Err(Problem::new(
            Code::NotFound,
            format!("found no successful run of {workflow:?} on {git_ref}{which}"),
        ))
    }
}
