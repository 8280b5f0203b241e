//! Lists a repository's branches and pull requests, each with the verdict of its newest commit.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use domain::{RefClass, RefHistory, RepoId, Run, RunId, Timestamp};
use history::{RunFilter, RunSearch};

use super::{RunQueries, Runs};
use crate::problem::Problem;

/// Pull requests without a ref of their own, as on Bitbucket Cloud, are looked for among this many runs.
const SEARCHED_RUNS: usize = 2000;
const MAX_RUNS_OF_PULL_REQUEST: usize = 100;

/// Where a branch or a pull request is now.
#[derive(Clone)]
pub struct RefHead {
    pub git_ref: String,
    pub pull_request: Option<u64>,
    pub commit: String,
    /// Empty if nobody knows.
    pub pusher: String,
    pub changed_at: Timestamp,
    /// False for a deleted branch or a closed pull request. None if the forge has not said.
    pub is_open: Option<bool>,
}

pub struct PullRequestHistory {
    pub head: RefHead,
    /// The commits that were built before the head, newest first.
    pub earlier: Vec<RefHead>,
    /// Whether still earlier commits may be left out.
    pub is_cut: bool,
    pub newest_run: Option<RunId>,
    pub queries: RunQueries,
}

impl RefHead {
    fn from_history(git_ref: &str, history: &RefHistory) -> Option<Self> {
        let step = history.newest()?;
        Some(Self {
            git_ref: git_ref.to_owned(),
            pull_request: domain::pull_request_in_ref(git_ref),
            commit: step.commit.to_string(),
            pusher: step.pusher.to_string(),
            changed_at: history.changed_at,
            is_open: Some(!history.is_gone()),
        })
    }

    /// A rerun and a comment say nothing about where a pull request is.
    fn from_pull_request_run(run: &Run) -> Option<Self> {
        let event = &run.event;
        let is_news =
            run.rerun_of.is_none() && event.kind.checks_commit() && !event.status_commit().is_empty();
        Some(Self {
            pull_request: Some(history::pull_request_number(run).filter(|_| is_news)?),
            git_ref: event.git_ref.clone(),
            commit: event.status_commit().to_owned(),
            pusher: event.sender.clone(),
            changed_at: run.created_at,
            is_open: None,
        })
    }
}

impl RunQueries {
    fn recorded_heads(&self, repo: RepoId, class: RefClass) -> impl Iterator<Item = RefHead> {
        let all = self.state.branches_and_pull_requests(repo);
        all.filter(move |(name, _)| RefClass::from_name(name) == class)
            .filter_map(|(name, history)| RefHead::from_history(name, history))
    }

    pub fn ref_head(&self, repo: RepoId, git_ref: &str) -> Option<RefHead> {
        RefHead::from_history(git_ref, self.state.ref_history(repo, git_ref)?)
    }

    /// Returns the branches that exist: the default one, then the others by their last push.
    pub fn branches(&self, repo: RepoId) -> Vec<RefHead> {
        let default_ref = self.triggers(repo).map(|triggers| &triggers.git_ref);
        let mut all = Vec::from_iter(
            self.recorded_heads(repo, RefClass::Branch).filter(|head| head.is_open == Some(true)),
        );
        all.sort_by_key(|head| Reverse((Some(&head.git_ref) == default_ref, head.changed_at)));
        all
    }

    /// Returns the open pull requests by their last change, and then the others.
    pub fn pull_requests(&self, repo: RepoId) -> Vec<RefHead> {
        let of_runs = self
            .loaded_runs(Some(repo))
            .take(SEARCHED_RUNS)
            .filter_map(|(_, run)| RefHead::from_pull_request_run(run));
        let mut by_number = BTreeMap::new();
        for head in self.recorded_heads(repo, RefClass::PullRequest).chain(of_runs) {
            if let Some(number) = head.pull_request {
                by_number.entry(number).or_insert(head);
            }
        }
        let mut all = Vec::from_iter(by_number.into_values());
        all.sort_by_key(|head| Reverse((head.is_open == Some(true), head.changed_at)));
        all
    }
}

impl Runs<'_> {
    /// The caller must be allowed to see the repository.
    pub async fn pull_request(&self, repo: RepoId, number: u64) -> Result<PullRequestHistory, Problem> {
        let filter = RunFilter { pull_request: Some(number), ..RunFilter::default() };
        let found =
            self.search(RunSearch { filter, ..RunSearch::in_repo(repo, MAX_RUNS_OF_PULL_REQUEST) }).await?;
        let recorded = found
            .queries
            .recorded_heads(repo, RefClass::PullRequest)
            .find(|head| head.pull_request == Some(number));
        let mut commits = Vec::from_iter(recorded);
        let mut newest_run = None;
        for (id, run) in found.iter() {
            let Some(head) = RefHead::from_pull_request_run(run) else { continue };
            newest_run.get_or_insert(id);
            if commits.iter().all(|known| known.commit != head.commit) {
                commits.push(head);
            }
        }
        let mut commits = commits.into_iter();
        Ok(PullRequestHistory {
            head: commits.next().ok_or_else(|| Problem::not_found("pull request", &number))?,
            earlier: commits.collect(),
            is_cut: found.ids.len() == MAX_RUNS_OF_PULL_REQUEST,
            newest_run,
            queries: found.queries,
        })
    }
}
