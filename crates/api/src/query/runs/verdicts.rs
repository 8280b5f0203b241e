//! Reads a commit's verdict, with the commit's old runs.

use domain::{EventKind, RepoId};
use history::{Condition, RunFilter, RunQuery, RunSearch};

use super::Runs;
use crate::dto::VerdictView;
use crate::problem::Problem;

/// A verdict reads this many old runs of each event that counts for it.
const MAX_CHECKS: usize = 1000;
/// It also reads this many of any event. A schedule can leave any number of runs on one commit.
const MAX_OTHER_RUNS: usize = 100;

impl Runs<'_> {
    /// The caller must be allowed to see the repository.
    pub(crate) async fn verdict_view(&self, repo: RepoId, commit: String) -> Result<VerdictView, Problem> {
        let queries = self.load(searches(repo, &commit)).await?;
        queries.scan(move |queries| VerdictView::from_state(&queries.state, repo, &commit)).await
    }
}

fn searches(repo: RepoId, commit: &str) -> Vec<RunQuery> {
    let search = |limit| RunSearch::in_repo(repo, limit).with(Condition::StatusCommit(commit.to_owned()));
    let mut all = vec![RunQuery::from(search(MAX_OTHER_RUNS))];
    for kind in EventKind::ALL.iter().filter(|kind| kind.checks_commit()) {
        let filter = RunFilter { event: Some(kind.as_str()), ..RunFilter::default() };
        all.push(RunSearch { filter, ..search(MAX_CHECKS) }.into());
    }
    all
}
