//! Reads a commit's verdicts, and chooses the results that `troupe run watch` answers for.

use std::collections::BTreeSet;

use crate::{Client, Failure, output, resolve, run_view, table};
use api_model::dto::{RunView, VerdictGapView, VerdictView, WorkflowResultView};
use api_model::operations::run_list::ListRuns;
use api_model::operations::verdicts::GetVerdict;
use api_model::page;

/// What the cluster knows of a commit at one moment.
#[derive(Default)]
pub struct CommitReport {
    pub commit: String,
    /// One for each repository that may build the commit.
    pub verdicts: Vec<VerdictView>,
    /// Newest first. The verdicts name neither runs in shadow nor every open run.
    pub runs: Vec<RunView>,
}

/// A workflow's result in a repository.
#[derive(Clone, Copy)]
pub struct Check<'a> {
    repo: &'a str,
    pub workflow: &'a WorkflowResultView,
}

impl CommitReport {
    /// Also asks the other repositories that have runs of the commit: a checkout's remotes may match none.
    pub async fn fetch(client: &Client, commit: &str, mut repos: BTreeSet<String>) -> Result<Self, Failure> {
        let filter = ListRuns { commit: Some(commit.to_owned()), ..ListRuns::default() };
        let mut runs = resolve::find_runs(client, &filter, page::MAX_LIMIT).await?;
        runs.retain(|run| !run.trial);
        repos.extend(runs.iter().filter_map(|run| run.repo.clone()));
        let mut verdicts = Vec::new();
        for repo in repos {
            verdicts.push(client.get(&GetVerdict { repo, commit: commit.to_owned() }).await?);
        }
        Ok(Self { commit: commit.to_owned(), verdicts, runs })
    }

    pub async fn fetch_again(&self, client: &Client) -> Result<Self, Failure> {
        let repos = BTreeSet::from_iter(self.verdicts.iter().map(|verdict| verdict.repo.clone()));
        Self::fetch(client, &self.commit, repos).await
    }

    /// Returns the results that decide the exit code. `watched` has the ids of the runs that were shown.
    pub fn checks(&self, watched: &BTreeSet<String>) -> Vec<Check<'_>> {
        self.verdicts.iter().flat_map(|verdict| select_checks(verdict, watched)).collect()
    }

    /// Returns the gaps that the status `troupe` shows. Leaves out repositories without any result, such as a fork that
    /// the commit was never pushed to.
    pub fn gaps(&self) -> Vec<&VerdictGapView> {
        let built =
            self.verdicts.iter().filter(|verdict| verdict.combined_status && !verdict.workflows.is_empty());
        built.flat_map(|verdict| &verdict.gaps).collect()
    }

    /// Returns the ids of the runs behind these results that were not shown yet, oldest first.
    pub fn unwatched_runs(&self, checks: &[Check<'_>], watched: &BTreeSet<String>) -> Vec<String> {
        let deciding = checks
            .iter()
            .filter(|check| check.workflow.skipped.is_none() || check.workflow.state != "success");
        let kept = deciding.filter_map(|check| check.workflow.run.as_ref()).filter(|run| !run.removed);
        let mut runs = BTreeSet::from_iter(kept.map(|run| (run.number, &run.id)));
        let open = self.runs.iter().filter(|run| checks.iter().any(|check| check.waits_for(run)));
        runs.extend(open.map(|run| (run.number, &run.id)));
        runs.into_iter().map(|(_, id)| id.clone()).filter(|id| !watched.contains(id)).collect()
    }
}

pub fn select_checks<'a>(verdict: &'a VerdictView, watched: &BTreeSet<String>) -> Vec<Check<'a>> {
    let matters = |one: &WorkflowResultView| match one.event.as_str() {
        // Such a run may follow that of another commit. Once it is removed, nobody can tell, so its result counts.
        "workflow_run" => one.run.as_ref().is_some_and(|run| run.removed),
        _ => one.counts || one.open || one.run.as_ref().is_some_and(|run| watched.contains(&run.id)),
    };
    // Only the status `troupe` gives a skipped workflow a result. Without it, scripts expect the runs alone to decide.
    let has_result = |one: &&WorkflowResultView| {
        one.skipped.is_none()
            || verdict.combined_status && (one.state != "success" || verdict.gaps.is_empty())
    };
    let mut chosen = Vec::from_iter(verdict.workflows.iter().filter(has_result));
    if chosen.iter().copied().any(matters) {
        chosen.retain(|one| matters(one));
    }
    for follower in &verdict.followers {
        if chosen
            .iter()
            .filter_map(|one| one.run.as_ref())
            .any(|run| follower.follows.as_ref() == Some(&run.id))
        {
            chosen.push(follower);
        }
    }
    chosen.into_iter().map(|workflow| Check { repo: &verdict.repo, workflow }).collect()
}

impl Check<'_> {
    pub fn has_failed(&self) -> bool {
        let run = self.workflow.run.as_ref();
        let found_no_node = self.workflow.result == "unserved"
            && run.is_some_and(|run| run.outcome.as_deref() == Some("skipped"));
        self.workflow.state == "failure" || found_no_node || run.is_some_and(|run| run.failing)
    }

    pub fn has_passed(&self) -> bool {
        self.workflow.state == "success" && !self.has_failed()
    }

    pub fn is_decided_by(&self, id: &str) -> bool {
        self.workflow.run.as_ref().is_some_and(|run| run.id == id)
    }

    fn waits_for(&self, run: &RunView) -> bool {
        let own = self.workflow;
        own.open
            && own.counts
            && run.outcome.is_none()
            && !run.shadow
            && run.repo.as_deref() == Some(self.repo)
            && run.path == own.path
            && run.event == own.event
            && run.git_ref == own.git_ref
    }

    /// Names the run and its workflow, as in `demo#2 CI`.
    pub fn describe(&self) -> String {
        let name = &self.workflow.name;
        let Some(run) = &self.workflow.run else { return name.clone() };
        let origin = self
            .workflow
            .carried_from
            .as_ref()
            .map(|commit| format!(" of commit {}", run_view::short_commit(commit)));
        let removed = if run.removed { " (removed)" } else { "" };
        format!("{}#{} {name}{}{removed}", self.repo, run.number, origin.unwrap_or_default())
    }
}

/// Names the other workflows that have failed on a run's commit. The default run may not be the red one.
pub async fn point_to_other_workflows(client: &Client, run: &RunView) {
    let Some(repo) = run.repo.as_ref().filter(|_| !run.commit.is_empty()) else { return };
    // This is only a hint, so an error must not fail the command.
    let verdict =
        client.get(&GetVerdict { repo: repo.clone(), commit: run.commit.clone() }).await.unwrap_or_default();
    for other in verdict.workflows.iter().filter(|other| other.path != run.path && other.result == "failed") {
        let commit = if other.carried_from.is_some() { "an earlier commit" } else { "this commit" };
        let advice = match other.run.as_ref().filter(|run| !run.removed) {
            Some(run) => format!("troupe logs {repo}#{} --failed", run.number),
            None => "its run was removed".to_owned(),
        };
        output::notice(&format!("{} has failed on {commit}: {advice}", table::one_line(&other.name)));
    }
}
