//! A commit's verdict as the API shows it.

use std::collections::BTreeSet;
use std::ops::Bound;

use cluster_state::options::COMBINED_STATUS;
use cluster_state::{ClusterState, ResultRun, StatusResult, VerdictGap, WorkResult};
use domain::{EventKind, Outcome, RepoId, Run, RunId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{self, EVENTS, ULID};
use super::outcome;

const RESULTS: [&str; 8] =
    ["skipped", "succeeded", "unserved", "unfinished", "blocked", "cancelled", "lost", "failed"];
const STATES: [&str; 3] = ["success", "pending", "failure"];

/// What a commit's workflows have found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VerdictView {
    /// Name of the repository.
    pub repo: String,
    /// Full id of the commit.
    pub commit: String,
    /// Whether the commit has passed.
    #[schemars(extend("enum" = STATES))]
    pub state: String,
    /// The worst result among the gaps and the workflows that count.
    #[schemars(extend("enum" = RESULTS))]
    pub result: String,
    /// True if the repository has the status `troupe`, which shows this result.
    pub combined_status: bool,
    /// One result for each workflow, event and ref, sorted by path.
    pub workflows: Vec<WorkflowResultView>,
    /// The runs that `workflow_run` has started after those, each after the run that it follows. They may build
    /// another commit, and do not count for `result`.
    pub followers: Vec<WorkflowResultView>,
    /// Reasons why runs may be missing.
    pub gaps: Vec<VerdictGapView>,
    /// True while an event waits that may start more runs or followers.
    pub pending_delivery: bool,
}

/// The result of one workflow for one event and ref.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowResultView {
    /// Path of the workflow file.
    pub path: String,
    /// Name of the workflow.
    pub name: String,
    /// The event, such as `push`.
    #[schemars(extend("enum" = EVENTS))]
    pub event: String,
    /// Ref of the event.
    pub git_ref: String,
    /// Whether the workflow has passed.
    #[schemars(extend("enum" = STATES))]
    pub state: String,
    /// The worst result of its jobs. `unserved` means that no node has a job's labels, and `blocked` that a job did not
    /// run because another has not succeeded.
    #[schemars(extend("enum" = RESULTS))]
    pub result: String,
    /// True if it counts for the commit's result. That depends on the event: a push counts, a schedule does not.
    pub counts: bool,
    /// True if one of its runs has not ended.
    pub open: bool,
    /// The run that decides the result; missing if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<VerdictRunView>,
    /// Why the workflow did not run for this commit: `paths` or `disabled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
    /// The earlier commit whose result a skipped workflow keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carried_from: Option<String>,
    /// For a follower, the ID of the run that it follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<String>,
}

/// The run that decides a workflow's result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VerdictRunView {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Number of the run in its repository.
    pub number: u64,
    /// How the run ended; null until it has.
    #[schemars(schema_with = "names::outcome")]
    pub outcome: Option<String>,
    /// True if the run has not ended, but can no longer succeed.
    pub failing: bool,
    /// True if the run was deleted or has expired.
    pub removed: bool,
}

/// A reason why a commit may lack runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VerdictGapView {
    /// The reason for programs, such as `no_event` or `expanding`.
    pub code: String,
    /// The reason for people.
    pub message: String,
    /// The best state that the commit can have with this gap.
    #[schemars(extend("enum" = STATES))]
    pub state: String,
}

fn state_name(result: StatusResult) -> String {
    let name = match result {
        _ if result.passes() => "success",
        _ if result.is_red() => "failure",
        _ => "pending",
    };
    name.to_owned()
}

impl VerdictView {
    /// `state` must have the commit's old runs. Cost: O(the repository's runs in `state`).
    #[must_use]
    pub fn from_state(state: &ClusterState, repo: RepoId, commit: &str) -> Self {
        let verdict = state.verdict(repo, commit);
        // A run of `workflow_run` on this commit may follow the run of another one.
        let own = verdict
            .works
            .iter()
            .filter(|work| work.skipped.is_none() && work.event != EventKind::WorkflowRun);
        let followers = find_followers(state, repo, own.filter_map(|work| Some(work.run?.id)).collect());
        let mut pending_causes =
            state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id)?.event.cause);
        let awaits_follower = pending_causes.any(|cause| followers.iter().any(|(id, _)| *id == cause));
        let record = state.repos.get(&repo);
        Self {
            repo: record.map(|repo| repo.name.to_string()).unwrap_or_default(),
            commit: commit.to_owned(),
            state: state_name(verdict.result),
            result: verdict.result.as_str().to_owned(),
            combined_status: record.is_some_and(|repo| COMBINED_STATUS.get(repo)),
            workflows: verdict.works.iter().map(|work| WorkflowResultView::from_work(state, work)).collect(),
            followers: followers
                .iter()
                .map(|(id, run)| WorkflowResultView::from_follower(state, *id, run))
                .collect(),
            gaps: verdict.gaps.iter().map(|gap| VerdictGapView::from_gap(&verdict, *gap)).collect(),
            pending_delivery: verdict.has_pending_delivery || awaits_follower,
        }
    }
}

/// Returns the latest attempts of the runs that follow `causes`, then of those that follow them, and so on.
fn find_followers(state: &ClusterState, repo: RepoId, mut causes: BTreeSet<RunId>) -> Vec<(RunId, &Run)> {
    let all = state
        .runs_of([repo], Bound::Unbounded)
        .filter(|(id, run)| run.event.cause.is_some() && state.purpose(*id).reports_result());
    let mut others = state.latest_attempts(all);
    let mut found = Vec::new();
    while !causes.is_empty() {
        let (next, rest): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|(_, run)| run.event.cause.is_some_and(|id| causes.contains(&id)));
        others = rest;
        causes = next.iter().map(|(id, _)| *id).collect();
        found.extend(next.into_iter().rev());
    }
    found
}

impl WorkflowResultView {
    fn from_work(state: &ClusterState, work: &WorkResult) -> Self {
        Self {
            path: work.path.to_string(),
            name: work.name.to_string(),
            event: work.event.as_str().to_owned(),
            git_ref: work.git_ref.to_string(),
            state: state_name(work.result),
            result: work.result.as_str().to_owned(),
            counts: work.event.checks_commit(),
            open: work.is_open,
            run: work.run.map(|run| VerdictRunView::from_state(state, run)),
            skipped: work.skipped.map(|cause| cause.as_str().to_owned()),
            carried_from: work.carried_from.as_deref().map(str::to_owned),
            follows: None,
        }
    }

    fn from_follower(state: &ClusterState, id: RunId, run: &Run) -> Self {
        // A follower may report on no commit, so no verdict need have it.
        let result = match run.outcome {
            None => StatusResult::Unfinished,
            Some(Outcome::Succeeded | Outcome::Skipped) if state.count_unserved_jobs(id) > 0 => {
                StatusResult::Unserved
            }
            Some(Outcome::Succeeded) => StatusResult::Succeeded,
            Some(Outcome::Skipped) => StatusResult::Skipped,
            Some(Outcome::Cancelled) => StatusResult::Cancelled,
            Some(Outcome::Lost) => StatusResult::Lost,
            Some(Outcome::Failed | Outcome::TimedOut) => StatusResult::Failed,
        };
        let own = ResultRun { id, number: run.number, outcome: run.outcome, is_gone: false };
        Self {
            path: run.path.to_string(),
            name: run.name.to_string(),
            event: run.event.kind.as_str().to_owned(),
            git_ref: run.event.git_ref.clone(),
            state: state_name(result),
            result: result.as_str().to_owned(),
            open: run.outcome.is_none(),
            run: Some(VerdictRunView::from_state(state, own)),
            follows: run.event.cause.map(|cause| cause.to_string()),
            ..Self::default()
        }
    }
}

impl VerdictRunView {
    fn from_state(state: &ClusterState, run: ResultRun) -> Self {
        Self {
            id: run.id.to_string(),
            number: run.number,
            outcome: run.outcome.map(outcome),
            failing: state.is_failing(run.id),
            removed: run.is_gone,
        }
    }
}

impl VerdictGapView {
    fn from_gap(verdict: &cluster_state::CommitVerdict, gap: VerdictGap) -> Self {
        let message = verdict.describe_gap(gap);
        Self { code: gap.as_str().to_owned(), message, state: state_name(gap.result()) }
    }
}
