//! Decides what depends on all runs of a commit: who may review it, and what a forge's request runs again.

use std::collections::BTreeSet;

use domain::{JobId, RepoId, RunId};
use forge_api::github::{RerunRequest, RerunTarget};
use forge_sync::NoRerun;
use history::{RunQuery, RunSearch};

use super::{Named, RunQueries, Runs};
use crate::problem::Problem;

/// A commit with more runs than this is the head of a branch with a schedule.
const MAX_RUNS_OF_COMMIT: usize = 100;
/// Bounds what one list of reviews reads from the index.
const MAX_COMMITS_IN_REVIEW: usize = 20;

fn runs_of_commit(repo: RepoId, commit: &str) -> RunQuery {
    RunSearch::of_commit(repo, commit, MAX_RUNS_OF_COMMIT).into()
}

impl RunQueries {
    /// Returns a search for each commit that the caller may approve only if somebody else has pushed it.
    fn searches_for_pushers(&self, only: Option<RunId>) -> Vec<RunQuery> {
        let jobs = self.jobs_to_review().filter(|job| only.is_none_or(|run| run == job.run));
        let commits = BTreeSet::from_iter(jobs.filter_map(|job| {
            let run = self.run(job.run)?;
            let environment = self.state.environment_of(self.job(job)?, run)?;
            let repo = run.repo.filter(|_| *environment.prevent_self_review)?;
            Some((repo, run.event.status_commit()))
        }));
        commits
            .into_iter()
            .take(MAX_COMMITS_IN_REVIEW)
            .map(|(repo, commit)| runs_of_commit(repo, commit))
            .collect()
    }
}

impl Runs<'_> {
    /// Whoever has pushed a commit must not approve it. The command checks that too, but sees no old run of that push.
    pub(crate) async fn check_reviewer(&self, job: JobId, approve: bool) -> Result<(), Problem> {
        if let Some(run) = self.known.run(job.run)
            && let Some(repo) = run.repo
            && run.outcome.is_none()
            && self.has_old_runs()
        {
            self.load(vec![runs_of_commit(repo, run.event.status_commit())])
                .await?
                .check_reviewer(job, approve)?;
        }
        Ok(())
    }

    /// Adds the available old runs that may keep the caller from approving a job of the run `only`, or of any run.
    pub async fn for_reviews(&self, only: Option<RunId>) -> RunQueries {
        let old = if self.has_old_runs() { self.known.searches_for_pushers(only) } else { Vec::new() };
        self.load_available(old).await
    }

    /// Returns the commands that rerun what GitHub's checks stand for, or why there are none.
    pub(crate) async fn rerun_commands(
        &self,
        repo: RepoId,
        request: RerunRequest,
        key: &str,
    ) -> Result<Result<Vec<state_machine::StartRerun>, NoRerun>, Problem> {
        let old = self.commit_of(&request.target).await?.map(|commit| runs_of_commit(repo, &commit));
        let queries = self.load(Vec::from_iter(old)).await?;
        Ok(forge_sync::rerun_commands(&queries.state, repo, request, key))
    }

    async fn commit_of(&self, target: &RerunTarget) -> Result<Option<String>, Problem> {
        match target {
            RerunTarget::AllChecks { commit, .. } => Ok(Some(commit.clone())),
            RerunTarget::Check { external_id } if common::text::is_commit_id(external_id) => {
                Ok(Some(external_id.clone()))
            }
            RerunTarget::Check { external_id } => {
                let Some(named @ Named::Run(key)) = Named::run_or_job(external_id) else { return Ok(None) };
                let found = self.find(named).await?;
                let run = found.find_run(key).and_then(|id| found.run(id));
                Ok(run.map(|run| run.event.status_commit().to_owned()))
            }
        }
    }
}
