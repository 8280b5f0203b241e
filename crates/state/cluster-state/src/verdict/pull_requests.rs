//! Says what a changed base and a closed pull request mean for a commit's verdict.

use std::sync::Arc;

use domain::{
    ALL_WORKFLOWS, CommitExpansion, Coverage, EventKind, JobResult, Outcome, RefClass, RefHistory, RepoId,
    RunResult, StatusResult,
};

use super::works::Work;
use crate::ClusterState;

impl ClusterState {
    /// Returns the last expansion of an open pull request, if it had another base than the one that the forge lists.
    #[must_use]
    pub fn expansion_with_old_base(
        &self,
        repo: RepoId,
        git_ref: &str,
        commit: &str,
        listed_base: &str,
    ) -> Option<&CommitExpansion> {
        let last = self.last_expansion_of_head(repo, git_ref, commit)?;
        // A shadow records no expansion, so its change would be found again and again.
        let is_news = *last.base_ref != *listed_base
            && !self.shadow_repos.contains(&repo)
            && !self.is_being_expanded(repo, commit);
        is_news.then_some(last)
    }

    /// Returns the commits whose verdict may have changed with a ref, whose history was `old`.
    /// Cost: O(branches and pull requests) if a branch has gone or returned.
    #[must_use]
    pub fn commits_affected_by_ref(&self, repo: RepoId, git_ref: &str, old: &RefHistory) -> Vec<Arc<str>> {
        let Some(new) = self.ref_history(repo, git_ref) else { return Vec::new() };
        match RefClass::from_name(git_ref) {
            RefClass::Branch if old.is_gone() != new.is_gone() => {
                let requests = self
                    .branches_and_pull_requests(repo)
                    .filter(|(name, _)| RefClass::from_name(name) == RefClass::PullRequest);
                let heads = requests.filter_map(|(name, history)| {
                    let head = history.head()?;
                    let last = self.last_expansion_of_head(repo, name, head)?;
                    (*last.base_ref == *git_ref).then(|| Arc::clone(head))
                });
                heads.collect()
            }
            RefClass::PullRequest if old.head() != new.head() => {
                let heads = [old, new].into_iter().filter_map(RefHistory::newest);
                let affected = heads.filter(|step| {
                    pull_requests(self.expansions_of_commit(repo, &step.commit))
                        .any(|one| *one.git_ref != *git_ref || self.is_ref_gone(repo, &one.base_ref))
                });
                affected.map(|step| Arc::clone(&step.commit)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Gitea gives a pull request a new base when it deletes the old one, and sends no webhook for that.
    pub(super) fn has_lost_base(&self, repo: RepoId, commit: &str) -> bool {
        pull_requests(self.expansions_of_commit(repo, commit))
            .filter_map(|one| self.last_expansion_of_head(repo, &one.git_ref, commit))
            .any(|last| self.is_ref_gone(repo, &last.base_ref))
    }

    /// Returns whether an expansion is of a closed pull request, whose place another one has taken.
    pub(super) fn is_replaced_expansion(
        &self,
        repo: RepoId,
        expansion: &CommitExpansion,
        all: &[CommitExpansion],
    ) -> bool {
        let is_replaced =
            |one: &CommitExpansion| !self.successors_of_request(repo, &one.git_ref, all).is_empty();
        if expansion.event == EventKind::PullRequestTarget {
            // Only its base ties this event to a pull request.
            let mut requests = pull_requests(all).filter(|one| one.base_ref == expansion.base_ref).peekable();
            return requests.peek().is_some() && requests.all(is_replaced);
        }
        expansion.event.builds_pull_request() && is_replaced(expansion)
    }

    /// Returns whether a work is of a closed pull request, and another one has run again all that has not passed.
    pub(super) fn is_replaced_work(
        &self,
        repo: RepoId,
        work: &Work<'_>,
        expansions: &[CommitExpansion],
        results: &[Arc<RunResult>],
    ) -> bool {
        let own = work.newest;
        let successors = self.successors_of_request(repo, &own.git_ref, expansions);
        if !own.event.builds_pull_request() || successors.is_empty() {
            return false;
        }
        let is_repeated = |old: &RunResult| {
            results.iter().any(|new| {
                new.path == own.path
                    && new.event == own.event
                    && successors.contains(&new.git_ref)
                    && repeats(new, old)
            })
        };
        let mut obstacles = work.standing(None);
        obstacles.retain(|one| !one.result.passes());
        *own.path == *ALL_WORKFLOWS
            || !obstacles.is_empty() && obstacles.iter().all(|one| is_repeated(one.run))
    }

    /// Returns the pull requests that were fully expanded after a closed one. The order keeps two closed ones from
    /// replacing each other.
    fn successors_of_request(&self, repo: RepoId, git_ref: &str, all: &[CommitExpansion]) -> Vec<Arc<str>> {
        if !self.is_ref_gone(repo, git_ref) {
            return Vec::new();
        }
        let own = pull_requests(all)
            .filter(|one| *one.git_ref == *git_ref)
            .filter_map(|one| one.completed_by)
            .max();
        let later = pull_requests(all)
            .filter(|one| one.summary.coverage == Coverage::Complete && one.completed_by > own);
        later.map(|one| Arc::clone(&one.git_ref)).collect()
    }

    /// Returns None unless the pull request is open and at this commit.
    fn last_expansion_of_head(&self, repo: RepoId, git_ref: &str, commit: &str) -> Option<&CommitExpansion> {
        let own =
            pull_requests(self.expansions_of_commit(repo, commit)).filter(|one| *one.git_ref == *git_ref);
        own.max_by_key(|one| one.ended_by).filter(|_| self.head_of(repo, git_ref) == Some(commit))
    }

    fn is_ref_gone(&self, repo: RepoId, git_ref: &str) -> bool {
        self.ref_history(repo, git_ref).is_some_and(RefHistory::is_gone)
    }
}

fn pull_requests(all: &[CommitExpansion]) -> impl Iterator<Item = &CommitExpansion> {
    all.iter().filter(|one| one.event == EventKind::PullRequest)
}

/// Returns whether `new` is a later run, and skips none of the jobs with which the failure of `old` began.
fn repeats(new: &RunResult, old: &RunResult) -> bool {
    let runs_again = |job: &JobResult| {
        new.jobs.iter().any(|one| {
            one.key == job.key && !matches!(one.result, Some(StatusResult::Skipped | StatusResult::Unserved))
        })
    };
    let mut causes = old
        .jobs
        .iter()
        .filter(|job| job.causes.is_empty() && job.result.is_some_and(|result| !result.passes()));
    new.number > old.number && new.outcome != Some(Outcome::Skipped) && causes.all(runs_again)
}
