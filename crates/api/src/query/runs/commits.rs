//! Decides what depends on all runs of a commit: who may review it, and what a forge's request runs again.

use domain::{JobId, RepoId};
use forge_api::github::{RerunRequest, RerunTarget};
use forge_sync::NoRerun;
use history::{Condition, RunQuery, RunSearch};
use state_machine::Command;

use super::{Named, Runs};
use crate::problem::Problem;

/// A commit with more runs than this is the head of a branch with a schedule.
const MAX_RUNS_OF_COMMIT: usize = 100;

fn runs_of_commit(repo: RepoId, commit: &str) -> RunQuery {
    RunSearch::in_repo(repo, MAX_RUNS_OF_COMMIT).with(Condition::StatusCommit(commit.to_owned())).into()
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

    /// Returns the commands that rerun what GitHub's checks stand for, or why there are none.
    pub(crate) async fn rerun_commands(
        &self,
        repo: RepoId,
        request: RerunRequest,
        key: &str,
    ) -> Result<Result<Vec<Command>, NoRerun>, Problem> {
        let old = self.commit_of(&request.target).await?.map(|commit| runs_of_commit(repo, &commit));
        let queries = self.load(Vec::from_iter(old)).await?;
        Ok(forge_sync::rerun_commands(&queries.state, repo, request, key))
    }

    async fn commit_of(&self, target: &RerunTarget) -> Result<Option<String>, Problem> {
        match target {
            RerunTarget::AllChecks { commit, .. } => Ok(Some(commit.clone())),
            RerunTarget::Check { external_id } => {
                let Some(named @ Named::Run(key)) = Named::run_or_job(external_id) else { return Ok(None) };
                let found = self.find(named).await?;
                let run = found.find_run(key).and_then(|id| found.run(id));
                Ok(run.map(|run| run.event.status_commit().to_owned()))
            }
        }
    }
}
