//! Assigns run numbers. Each run has a number within its repository, which users see, and a number within its
//! workflow, which is `github.run_number`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::MAX_NAME_BYTES;
use crate::{
    Authority, ClusterState, FirstRun, JobView, Reply, RepoId, Right, Run, RunId, RunKey, Subject, shared_str,
};

/// Numbers up to this one are exact in expressions.
const MAX_RUN_NUMBER: u64 = 1 << 52;

/// Makes the runs of a workflow continue after the number that they had in another CI. Never lowers the number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinueRunNumbers {
    pub repo: RepoId,
    /// The workflow's path.
    pub path: String,
    pub last: u64,
}

impl ApplyCommand for ContinueRunNumbers {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        if !(1..=MAX_NAME_BYTES).contains(&self.path.len()) || self.last >= MAX_RUN_NUMBER {
            return Err(invalid("workflow", "its path or its last run number is out of range"));
        }
        if self.last >= context.state.next_workflow_run_number(self.repo, &self.path) {
            context.state.workflow_runs.insert((self.repo, shared_str(&self.path)), self.last);
        }
        Ok(Reply::Done)
    }
}

impl Run {
    /// Returns the run's number within its workflow (`github.run_number`).
    #[must_use]
    pub fn workflow_run_number(&self) -> u64 {
        if *self.counted == 0 { self.number } else { *self.counted }
    }

    /// Returns the run's `github.run_id`. For a rerun, `first` is the original run, whose id is used.
    #[must_use]
    pub fn github_id(&self, id: RunId, first: Option<&FirstRun>) -> String {
        let first = first.map_or(id, |first| first.id);
        let number = first.numeric().filter(|_| *self.has_github_id_and_paths);
        number.map_or_else(|| first.to_string(), |number| number.to_string())
    }
}

impl JobView {
    /// Resolves a run key to a run id. A numeric key resolves to the run's latest rerun, if there is one.
    #[must_use]
    pub fn find_run(&self, key: RunKey) -> Option<RunId> {
        let number = match key {
            RunKey::Id(id) => return Some(id),
            RunKey::Number(number) => number,
        };
        let reruns = self.first_runs().iter().filter(|(_, first)| first.id.numeric() == Some(number));
        let latest = reruns.max_by_key(|(_, first)| first.attempts).map(|(id, _)| *id);
        latest.or_else(|| self.find_by_numeric_id(number))
    }

    /// Finds the workflow run whose own id has this numeric form. Ignores reruns and ad hoc runs.
    pub(super) fn find_by_numeric_id(&self, number: u64) -> Option<RunId> {
        let same = self
            .runs()
            .range(RunId::lowest_with_number(number)..)
            .take_while(|(id, _)| id.numeric() == Some(number));
        same.filter(|(_, run)| run.repo.is_some() && run.rerun_of.is_none()).map(|(id, _)| *id).next()
    }
}

impl ClusterState {
    /// Returns the `github.run_number` that the workflow's next run will get.
    #[must_use]
    pub fn next_workflow_run_number(&self, repo: RepoId, path: &str) -> u64 {
        let last = |path| self.workflow_runs.get(&(repo, shared_str(path))).copied();
        last(path).or_else(|| last("")).unwrap_or(0) + 1
    }
}

impl ApplyContext<'_> {
    /// Returns the number of the repository's next run, or of the next ad hoc run.
    pub(super) fn next_number(&self, repo: Option<RepoId>) -> u64 {
        let of_repo = repo.and_then(|repo| self.state.repos.get(&repo));
        of_repo.map_or(self.state.ad_hoc_number + 1, |repo| repo.next_number)
    }

    /// Returns the next number and uses it up.
    pub(super) fn take_number(&mut self, repo: Option<RepoId>) -> u64 {
        let number = self.next_number(repo);
        match repo.filter(|repo| self.state.repos.contains(repo)) {
            Some(repo) => drop(self.state.repos.update(&repo, |repo| repo.next_number += 1)),
            None => self.state.ad_hoc_number += 1,
        }
        number
    }

    /// Gives a new run its number within its workflow. Skips runs without jobs, because their path is
    /// arbitrary user input.
    pub(super) fn assign_workflow_run_number(&mut self, id: RunId) {
        let Some((repo, path)) = self
            .state
            .runs
            .get(&id)
            .filter(|run| run.jobs > 0)
            .and_then(|run| Some((run.repo?, Arc::clone(&run.path))))
        else {
            return;
        };
        if let Some(first) = self.state.first_runs.get(&id).copied().filter(|_| self.has_release_0_3()) {
            self.state.runs.update(&id, |run| run.counted = first.number.into());
        } else if self.has_release_0_2() && !path.is_empty() && self.state.repos.contains(&repo) {
            let number = self.state.next_workflow_run_number(repo, &path);
            self.state.workflow_runs.insert((repo, path), number);
            self.state.runs.update(&id, |run| run.counted = number.into());
        }
    }
}

impl ClusterState {
    /// Starts per-workflow run numbers on the upgrade to release 0.2. Each workflow continues after its
    /// repository's last run number, so that no number is used twice.
    pub(super) fn start_workflow_run_numbers(&mut self) {
        let begun: Vec<_> = self
            .repos
            .iter()
            .filter(|(_, repo)| repo.next_number > 1)
            .map(|(id, repo)| (*id, repo.next_number - 1))
            .collect();
        for (repo, last) in begun {
            self.workflow_runs.insert((repo, shared_str("")), last);
        }
    }
}
