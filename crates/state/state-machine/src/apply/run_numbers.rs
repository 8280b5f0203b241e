//! Assigns run numbers. Each run has a number within its repository, which users see, and a number within its
//! workflow, which is `github.run_number`.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::MAX_NAME_BYTES;
use domain::{Capability, Reply, RepoId, Right, RunId, Subject, invalid, not_found, shared_str};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
        if let Some(first) =
            self.state.first_runs.get(&id).copied().filter(|_| self.has(Capability::RerunFamilies))
        {
            self.state.runs.update(&id, |run| run.counted = first.number.into());
        } else if self.has(Capability::WorkflowRunNumbers)
            && !path.is_empty()
            && self.state.repos.contains(&repo)
        {
            let number = self.state.next_workflow_run_number(repo, &path);
            self.state.workflow_runs.insert((repo, path), number);
            self.state.runs.update(&id, |run| run.counted = number.into());
        }
    }
}

/// Starts per-workflow run numbers on the upgrade to release 0.2. Each workflow continues after its
/// repository's last run number, so that no number is used twice.
pub(super) fn start_workflow_run_numbers(state: &mut ClusterState) {
    let begun: Vec<_> = state
        .repos
        .iter()
        .filter(|(_, repo)| repo.next_number > 1)
        .map(|(id, repo)| (*id, repo.next_number - 1))
        .collect();
    for (repo, last) in begun {
        state.workflow_runs.insert((repo, shared_str("")), last);
    }
}
