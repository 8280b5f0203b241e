//! Runs as the API shows them.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, WaitExplainer};
use domain::{JobId, PinnedAction, Run, RunId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::attempts::AnnotationView;
use super::jobs::JobView;
use super::names::{self, EVENTS, JOB_ID, ULID};
use super::rebuilds::RebuildView;
use super::run_origin::{PullRequestView, RunAttemptView, dispatch_inputs};
use super::times::time_parts;
use super::{is_default, outcome, time};

/// Answer to submitting or rerunning.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RunMade")]
pub struct CreatedRun {
    /// ID of the new run.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Number of the run in its repository.
    pub number: u64,
    /// True if the idempotency key was used before; the answer is then the run created by the first request.
    pub duplicate: bool,
    /// Why a submitted job cannot start until somebody acts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Answer to cancelling a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Cancelling")]
pub struct CancelReply {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub cancelling: String,
}

/// Answer to pausing a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Pausing")]
pub struct PauseReply {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub pausing: String,
}

/// Answer to moving a run forward.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Prioritized")]
pub struct PrioritizeReply {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub prioritized: String,
}

/// Answer to resuming a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Resuming")]
pub struct ResumeReply {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub resuming: String,
}

/// Answer to approving a run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Approving")]
pub struct ApproveReply {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub approving: String,
}

/// Answer to approving or rejecting a job.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Reviewed")]
pub struct ReviewReply {
    /// ID of the job.
    #[schemars(extend("pattern" = JOB_ID))]
    pub job: String,
    /// True if the job was approved; false if it was rejected and has failed.
    pub approved: bool,
}

/// A run: one execution of a workflow for one event, or of an ad hoc job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Number of the run in its repository.
    pub number: u64,
    /// Name of the repository; null for an ad hoc job and if the repository was removed.
    pub repo: Option<String>,
    /// Name of the workflow.
    pub name: String,
    /// Path of the workflow file.
    pub path: String,
    /// Event that caused the run, such as `push`.
    #[schemars(extend("enum" = EVENTS))]
    pub event: String,
    /// Ref of the event.
    pub git_ref: String,
    /// Commit that the run is for.
    pub commit: String,
    /// For a pull request, the commit that its jobs build in place of `commit`: the merge with its base.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge_commit: Option<String>,
    /// The pull request that the run builds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_request: Option<PullRequestView>,
    /// True if the run builds somebody's working tree. Its commit is then not on the forge, nor on its ref.
    #[serde(default, skip_serializing_if = "is_default")]
    pub trial: bool,
    /// True if its repository was in shadow. It then reports nothing and deploys nothing.
    pub shadow: bool,
    /// The inputs of a dispatch, with their defaults; only in the answer for a single run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inputs: BTreeMap<String, String>,
    /// The first run and all its reruns, oldest first; only in the answer for a single run that has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub run_attempts: Vec<RunAttemptView>,
    /// Value of `github.run_id` in the run's jobs. Requests may use it in place of the run's ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub github_run_id: Option<String>,
    /// The build number: the value of `github.run_number`, which counts the runs of one workflow. A rerun keeps it.
    /// Missing for an ad hoc job, a rebuild, a run that builds a snapshot, and a run without jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub github_run_number: Option<u64>,
    /// Value of `github.run_attempt` with which the run's jobs start. Missing if `github_run_number` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub github_run_attempt: Option<u32>,
    /// Trust level, which decides what the jobs may use. Omitted for an ad hoc job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = names::TRUST_LEVELS))]
    pub trust: Option<String>,
    /// Title of the run: the workflow's `run-name`, or the first line of the commit message. A scheduled run without
    /// a `run-name` has its cron expression here.
    pub title: String,
    /// The title to show, if that differs from `title`: a scheduled run is named after its workflow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub display_title: Option<String>,
    /// ID of the run that `workflow_run` has started this one after; missing for other events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows: Option<String>,
    /// Who caused the run.
    pub sender: String,
    /// ID of the delivery that led to the run.
    #[schemars(extend("pattern" = ULID))]
    pub delivery: Option<String>,
    /// ID of the run that this one repeats.
    #[schemars(extend("pattern" = ULID))]
    pub rerun_of: Option<String>,
    /// Set if the run is a rollback, which says nothing about its commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<super::RollbackView>,
    /// For a run that builds a snapshot, the ID of the job whose set-up it repeats. Lists leave such runs out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("pattern" = JOB_ID))]
    pub snapshot_of: Option<String>,
    /// For a run that only stores a snapshot for a base branch, what it runs: `setup`. Earlier releases also had `job`. Its number is 0, and lists leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub warm_up: Option<String>,
    /// For a rebuild, the ID of the job that it repeats. Lists leave such runs out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("pattern" = JOB_ID))]
    pub rebuild_of: Option<String>,
    /// The rebuilds of its jobs, or the run itself if it is one; only in the answer for a single run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rebuilds: Vec<RebuildView>,
    /// Who asked for the rerun, as `token:ID`.
    pub rerun_by: Option<String>,
    /// For a rerun with `debug`, how long it keeps each job that fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_seconds: Option<u32>,
    /// True if the run was cancelled by someone or by a run of its concurrency group. Jobs with
    /// `if: always()` still run.
    pub cancel_requested: bool,
    /// How the run ended; null until it has.
    #[schemars(schema_with = "names::outcome")]
    pub outcome: Option<String>,
    /// True if the run has not ended, but can no longer succeed because a job has failed.
    pub failing: bool,
    /// Number of its jobs that were skipped because no node has their labels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unserved_jobs: usize,
    /// Why the workflow cannot run.
    pub error: Option<String>,
    /// Time when the run was committed.
    pub created_at: Option<u64>,
    /// Time when the last job finished.
    pub finished_at: Option<u64>,
    /// Time when the run will probably end, by the usual times of its jobs. Missing in lists, after the end, and while
    /// it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_end_at: Option<u64>,
    /// Time when the run was paused; null unless it is paused.
    pub paused_at: Option<u64>,
    /// Who paused the run; null unless it is paused.
    pub paused_by: Option<String>,
    /// True if the run waits for approval, because its commits come from someone who may not push.
    pub needs_approval: bool,
    /// True if a job of the run waits for a reviewer's approval.
    pub needs_review: bool,
    /// Who approved the run.
    pub approved_by: Option<String>,
    /// Warnings that do not prevent the run. Warnings about the workflow file begin with
    /// `FILE:LINE:COLUMN: `.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Actions from other repositories that the run uses, with the commits that their refs pointed to when
    /// the run was created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<ActionView>,
    /// Jobs of the run; only in the answer for a single run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobView>,
    /// Annotations that the jobs reported; only in the answer for a single run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub annotations: Vec<AnnotationView>,
}

/// An action of another repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionView {
    /// The action's repository and ref, as `REPOSITORY@REF`.
    pub uses: String,
    /// The commit that all jobs of the run use.
    pub commit: String,
}

impl ActionView {
    fn from_action(action: &PinnedAction) -> Self {
        Self { uses: action.uses.to_string(), commit: action.commit.to_string() }
    }
}

impl RunView {
    /// Builds the view of a run without its jobs.
    #[must_use]
    pub fn brief(state: &ClusterState, id: RunId, run: &Run) -> Self {
        let pause = state.paused_runs.get(&id);
        let github_run_number = state.github_run_number(id, run);
        let title = run.stored_title();
        Self {
            id: id.to_string(),
            number: run.number,
            repo: run.repo.and_then(|repo| state.repos.get(&repo)).map(|repo| repo.name.to_string()),
            name: run.name.to_string(),
            path: run.path.to_string(),
            event: run.event.kind.as_str().to_owned(),
            git_ref: run.event.git_ref.clone(),
            commit: run.event.commit.clone(),
            merge_commit: run.event.merge.as_ref().map(|merge| merge.commit.clone()),
            pull_request: PullRequestView::from_event(&run.event),
            trial: run.event.is_trial(),
            shadow: run.event.shadow().is_some(),
            inputs: BTreeMap::new(),
            run_attempts: Vec::new(),
            github_run_id: run.has_github_id_and_paths.then(|| run.github_id(id, state.first_runs.get(&id))),
            github_run_number,
            github_run_attempt: github_run_number.map(|_| state.github_run_attempt(id)),
            trust: run.repo.map(|_| run.event.trust().as_str().to_owned()),
            title: title.to_owned(),
            display_title: Some(run.display_title()).filter(|shown| *shown != title).map(str::to_owned),
            sender: run.event.sender.clone(),
            delivery: run.delivery.map(|id| id.to_string()),
            rerun_of: run.rerun_of.map(|id| id.to_string()),
            rollback: run.rollback.as_deref().map(Into::into),
            snapshot_of: state.purpose(id).snapshot_origin().map(|job| job.to_string()),
            warm_up: run.event.warm_up_work().map(|work| work.as_str().to_owned()),
            rebuild_of: state.purpose(id).rebuild_origin().map(|origin| origin.job.to_string()),
            rebuilds: Vec::new(),
            rerun_by: run.rerun_by.as_ref().map(ToString::to_string),
            keep_seconds: state.rerun_options(id).debug_seconds,
            cancel_requested: run.cancel_requested,
            outcome: run.outcome.map(outcome),
            failing: state.is_failing(id),
            follows: run.event.cause.map(|id| id.to_string()),
            unserved_jobs: state.count_unserved_jobs(id),
            error: run.error.as_ref().map(ToString::to_string),
            created_at: time(run.created_at),
            finished_at: time(run.finished_at),
            expected_end_at: None,
            paused_at: pause.and_then(|pause| time(pause.at)),
            paused_by: pause.map(|pause| pause.sender.clone()),
            needs_approval: state.unapproved.contains(&id),
            needs_review: run.outcome.is_none() && state.jobs_of(id).any(|(id, _)| state.needs_review(id)),
            approved_by: state.approved.get(&id).map(ToString::to_string),
            warnings: state
                .warnings
                .get(&id)
                .iter()
                .flat_map(|all| all.iter())
                .map(ToString::to_string)
                .collect(),
            actions: state
                .actions
                .get(&id)
                .iter()
                .flat_map(|all| all.iter())
                .map(ActionView::from_action)
                .collect(),
            jobs: Vec::new(),
            annotations: Vec::new(),
        }
    }

    /// Builds the view of a run with its jobs and their annotations.
    #[must_use]
    pub fn full(state: &ClusterState, id: RunId, run: &Run, now: Timestamp) -> Self {
        let ids = (0..run.jobs).map(|index| JobId { run: id, index });
        let annotations = ids.flat_map(|id| AnnotationView::from_state(state, id)).collect();
        Self { annotations, ..Self::without_annotations(state, id, run, now) }
    }

    /// Builds the view that a client gets after each change while it watches a run.
    #[must_use]
    pub fn without_annotations(state: &ClusterState, id: RunId, run: &Run, now: Timestamp) -> Self {
        let mut view =
            Self { rebuilds: RebuildView::of_run(state, id), ..Self::with_jobs(state, id, run, now) };
        if run.outcome.is_some() || run.rerun_of.is_some() {
            view.run_attempts = RunAttemptView::of_family(state, id);
        }
        // Not before, because clients that watch a run ask for it again and again.
        if run.outcome.is_some() {
            let earlier = cluster_state::EarlierJobs::before(state, id, run.repo, &run.path);
            for (view, (id, job)) in view.jobs.iter_mut().zip(state.jobs_of(id)) {
                view.time = time_parts(state, &earlier, id, job);
            }
        } else if state.jobs_of(id).any(|(id, job)| state.may_overrun(id, job, now)) {
            let earlier = cluster_state::EarlierJobs::before(state, id, run.repo, &run.path);
            for (view, (id, job)) in view.jobs.iter_mut().zip(state.jobs_of(id)) {
                view.overrun = earlier.overrun(id, job, now).map(Into::into);
            }
        }
        view
    }

    fn with_jobs(state: &ClusterState, id: RunId, run: &Run, now: Timestamp) -> Self {
        let ids = (0..run.jobs).map(|index| JobId { run: id, index });
        let waits = WaitExplainer::new(state, now);
        let jobs =
            ids.filter_map(|id| Some(JobView::from_state(state, &waits, id, state.jobs.get(&id)?))).collect();
        let expected_end_at = state.expected_end(id, now).map(|at| at.0);
        Self { jobs, expected_end_at, inputs: dispatch_inputs(&run.event), ..Self::brief(state, id, run) }
    }
}
