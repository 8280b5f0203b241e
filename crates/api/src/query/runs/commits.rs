//! Decides what depends on all runs of a commit: its verdict, who may review it, and what a forge's request runs again.

use domain::{EventKind, JobId, RepoId};
use forge_api::github::{RerunRequest, RerunTarget};
use forge_sync::NoRerun;
use history::{Condition, Limit, RunFilter, RunQuery, RunSearch};
use state_machine::Command;

use super::{Named, Runs};
use crate::dto::VerdictView;
use crate::problem::Problem;

/// A commit with more runs than this is the head of a branch with a schedule.
const MAX_RUNS_OF_COMMIT: usize = 100;
/// A verdict reads this many old runs of each event that counts for it.
const MAX_CHECKS_OF_COMMIT: usize = 1000;

fn runs_of_commit(repo: RepoId, commit: &str) -> RunQuery {
    search_commit(repo, commit).into()
}

fn search_commit(repo: RepoId, commit: &str) -> RunSearch {
    RunSearch::in_repo(repo, MAX_RUNS_OF_COMMIT).with(Condition::StatusCommit(commit.to_owned()))
}

impl Runs<'_> {
    /// The caller must be allowed to see the repository.
    pub(crate) async fn verdict_view(&self, repo: RepoId, commit: String) -> Result<VerdictView, Problem> {
        let mut old = vec![runs_of_commit(repo, &commit)];
        // The runs of a schedule must not crowd out those that decide the verdict.
        for kind in EventKind::ALL.iter().filter(|kind| kind.checks_commit()) {
            let filter = RunFilter { event: Some(kind.as_str()), ..RunFilter::default() };
            let limit = Limit::Runs(MAX_CHECKS_OF_COMMIT);
            old.push(RunSearch { filter, limit, ..search_commit(repo, &commit) }.into());
        }
        let queries = self.load(old).await?;
        queries.scan(move |queries| VerdictView::from_state(&queries.state, repo, &commit)).await
    }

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
