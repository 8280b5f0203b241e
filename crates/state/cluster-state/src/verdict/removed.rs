//! Finds the failures that still stand, although their runs were deleted or have expired (docs/adr/0085).

use domain::{Outcome, RepoId, RunResult};

use crate::ClusterState;

/// What is left of a removed run that has failed or was cancelled.
#[derive(Debug, Clone, Copy)]
pub struct RemovedFailure<'a> {
    pub commit: &'a str,
    pub result: &'a RunResult,
}

impl ClusterState {
    /// Returns the wanted ones that keep a workflow red in their commit's verdict.
    /// Cost: O(stored results of the repository), and a verdict for each commit that has a wanted one.
    pub fn removed_failures(
        &self,
        repo: RepoId,
        is_wanted: impl Fn(RemovedFailure<'_>) -> bool,
    ) -> Vec<RemovedFailure<'_>> {
        let mut standing = Vec::new();
        for (commit, record) in self.commit_records(repo) {
            let removed = record.results.iter().filter(|result| {
                result.outcome != Some(Outcome::Succeeded) && self.run_of_result(result).is_gone
            });
            let wanted = Vec::from_iter(
                removed.map(|result| RemovedFailure { commit, result }).filter(|one| is_wanted(*one)),
            );
            if wanted.is_empty() {
                continue;
            }
            let works = self.verdict(repo, commit).works;
            standing.extend(wanted.into_iter().filter(|one| {
                works
                    .iter()
                    .any(|work| work.result.is_red() && work.run.is_some_and(|run| run.id == one.result.id))
            }));
        }
        standing
    }

    /// Returns whether a failure is on its ref's head, or keeps its workflow red on that ref.
    #[must_use]
    pub fn stands_on_ref(&self, repo: RepoId, failure: RemovedFailure<'_>) -> bool {
        let RemovedFailure { commit, result } = failure;
        let verdict = self.ref_verdict(repo, &result.path, &result.git_ref);
        self.head_of(repo, &result.git_ref) == Some(commit)
            || verdict.is_some_and(|verdict| verdict.is_red() && verdict.commit == commit)
    }
}
