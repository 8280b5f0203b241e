//! Reads a commit's verdict, with the commit's old runs.

use cluster_state::{CommitVerdict, HoldReason};
use domain::{EventKind, Job, JobState, RepoId, Run, RunId};
use history::{RunFilter, RunQuery, RunSearch};

use super::{RunQueries, Runs};
use crate::dto::VerdictView;
use crate::problem::Problem;

/// A verdict reads this many old runs of each event that counts for it.
const MAX_CHECKS: usize = 1000;
/// It also reads this many of any event. A schedule can leave any number of runs on one commit.
const MAX_OTHER_RUNS: usize = 100;
/// Git accepts no shorter abbreviation either.
const MIN_DIGITS: usize = 4;

impl Runs<'_> {
    /// The caller must be allowed to see the repository.
    pub async fn verdict_view(
        &self,
        repo: RepoId,
        commit: String,
    ) -> Result<(VerdictView, RunQueries), Problem> {
        let queries = self.load(searches(repo, &commit)).await?;
        let view =
            queries.scan(move |queries| VerdictView::from_state(&queries.state, repo, &commit)).await?;
        Ok((view, queries))
    }

    /// Adds the available old runs that a list needs to show these commits with their titles and verdicts.
    pub async fn for_commits(&self, repo: RepoId, commits: &[&str]) -> RunQueries {
        // A run in memory says nothing about the others: a schedule builds a commit long after its push.
        let old = Vec::from_iter(commits.iter().flat_map(|commit| searches_for_checks(repo, commit)));
        self.load_available(old).await
    }

    /// Completes the beginning of a commit's id, if it fits the runs of exactly one commit.
    pub async fn resolve_commit(&self, repo: RepoId, text: &str) -> Result<String, Problem> {
        let start = text.to_ascii_lowercase();
        if common::text::is_commit_id(&start) {
            return Ok(start);
        }
        if start.len() < MIN_DIGITS || !start.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Problem::invalid(
                "commit",
                format!("expected at least {MIN_DIGITS} hexadecimal digits"),
            ));
        }
        let filter = RunFilter { commit: start, ..RunFilter::default() };
        let found = self.search(RunSearch { filter, ..RunSearch::in_repo(repo, MAX_OTHER_RUNS) }).await?;
        let mut commits = found.iter().map(|(_, run)| &run.event.commit);
        let first = commits.next().ok_or_else(|| Problem::not_found("commit", &text))?;
        if commits.any(|other| other != first) {
            return Err(Problem::invalid("commit", "fits several commits; give more digits"));
        }
        Ok(first.clone())
    }
}

impl RunQueries {
    /// Oldest first.
    pub fn runs_of_commit<'a>(
        &'a self,
        repo: RepoId,
        commit: &'a str,
    ) -> impl Iterator<Item = (RunId, &'a Run)> {
        self.state.runs_reporting_on(Some(repo), commit)
    }

    /// The snapshot must come from [`Runs::for_commits`] or [`Runs::verdict_view`].
    pub fn verdict(&self, repo: RepoId, commit: &str) -> CommitVerdict {
        self.state.verdict(repo, commit)
    }

    /// Returns whether a run has nothing to do but to wait for the rules of environments.
    pub fn only_awaits_deployment(&self, run: RunId) -> bool {
        let awaits = |id| matches!(self.hold_reason(id), Some(HoldReason::Review | HoldReason::WaitTimer));
        let is_idle =
            |job: &Job| matches!(job.state, JobState::Finished(_) | JobState::Waiting(_) | JobState::Open);
        let mut ready = self.jobs_of(run).filter(|(_, job)| !is_idle(job)).peekable();
        ready.peek().is_some()
            && ready.all(|(id, job)| job.state == JobState::Held && awaits(id) && self.is_deploying_job(id))
    }
}

fn searches_for_checks(repo: RepoId, commit: &str) -> impl Iterator<Item = RunQuery> {
    EventKind::ALL.iter().filter(|kind| kind.checks_commit()).map(move |kind| {
        let filter = RunFilter { event: Some(kind.as_str()), ..RunFilter::default() };
        RunSearch { filter, ..RunSearch::of_commit(repo, commit, MAX_CHECKS) }.into()
    })
}

fn searches(repo: RepoId, commit: &str) -> Vec<RunQuery> {
    searches_for_checks(repo, commit)
        .chain([RunSearch::of_commit(repo, commit, MAX_OTHER_RUNS).into()])
        .collect()
}
