//! Attempts, their steps, artifacts and annotations as the API shows them.

use cluster_state::ClusterState;
use domain::{Attempt, AttemptId, JobForm, JobId, JobSpec};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{self, ATTEMPT_ID, JOB_ID, LEVELS, NODE_ID, SHA256};
use super::{outcome, time};

/// An attempt: one try of a job on one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AttemptView {
    /// ID of the attempt: `RUN.INDEX/NUMBER`.
    #[schemars(extend("pattern" = ATTEMPT_ID))]
    pub id: String,
    /// ID of the node that the attempt was placed on.
    #[schemars(extend("pattern" = NODE_ID))]
    pub node: String,
    /// Name of that node, even if it has been removed.
    pub node_name: Option<String>,
    /// Fence of the attempt: the log index of the entry that placed it.
    pub fence: u64,
    /// Time when the attempt was placed.
    pub placed_at: Option<u64>,
    /// Time when the first step started.
    pub started_at: Option<u64>,
    /// Time when the end of the attempt was applied to the cluster state.
    pub finished_at: Option<u64>,
    /// How the attempt ended; null until it has.
    #[schemars(schema_with = "names::outcome")]
    pub outcome: Option<String>,
    /// Why the attempt did not succeed; empty if it did.
    pub reason: String,
    /// The steps as the node last reported them.
    pub steps: Vec<StepView>,
    /// Files that the attempt kept, at most 2,000.
    pub artifacts: Vec<ArtifactView>,
    /// True if `artifacts` is incomplete, because there are too many files or their list cannot be read now.
    pub artifacts_incomplete: bool,
    /// Size of the output in bytes; known once the attempt has ended.
    pub log_bytes: u64,
}

impl AttemptView {
    #[must_use]
    pub fn from_state(state: &ClusterState, id: AttemptId, attempt: &Attempt) -> Self {
        let specs = step_specs(state, id.job);
        let step = |(index, step): (usize, &domain::StepResult)| StepView {
            name: match step.name.is_empty() {
                true => specs.get(index).map(|spec| spec.name.clone()).unwrap_or_default(),
                false => step.name.clone(),
            },
            exit_code: step.exit_code,
            signal: step.signal,
            outcome: step.outcome.map(outcome),
            started_at: time(step.started_at),
            finished_at: time(step.finished_at),
        };
        Self {
            id: id.to_string(),
            node: attempt.node.to_string(),
            node_name: state.last_name_of(attempt.node).map(ToString::to_string),
            fence: attempt.fence.0,
            placed_at: time(attempt.placed_at),
            started_at: time(attempt.started_at),
            finished_at: time(attempt.finished_at),
            outcome: attempt.outcome.map(outcome),
            reason: attempt.reason.to_string(),
            steps: attempt.steps.iter().enumerate().map(step).collect(),
            artifacts: Vec::new(),
            artifacts_incomplete: false,
            log_bytes: attempt.log_bytes,
        }
    }
}

/// A step of an attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepView {
    /// Display name of the step.
    pub name: String,
    /// Exit code; null if the step has not exited or was ended by a signal.
    pub exit_code: Option<i32>,
    /// Number of the signal that ended the step.
    pub signal: Option<i32>,
    /// How the step ended; null until it has.
    #[schemars(schema_with = "names::outcome")]
    pub outcome: Option<String>,
    /// Time when the step started.
    pub started_at: Option<u64>,
    /// Time when the step ended.
    pub finished_at: Option<u64>,
}

/// A file that an attempt kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArtifactView {
    /// Artifact name given to `actions/upload-artifact`; empty for a file selected by `x-troupe.artifacts`.
    pub name: String,
    /// Path of the file: relative to the root of a named artifact, otherwise to the workspace.
    pub path: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 digest in hexadecimal.
    #[schemars(extend("pattern" = SHA256))]
    pub sha256: String,
    /// Unix permissions as a number, such as 493 for `rwxr-xr-x`; null if the file was stored without them.
    pub mode: Option<u32>,
}

/// Returns the steps of a job's specification. If decoding fails, logs the error and returns no steps.
pub fn step_specs(state: &ClusterState, job: JobId) -> Vec<domain::StepSpec> {
    // A group and an undecided job have specifications of other types.
    if state.jobs.get(&job).is_some_and(|job| job.form != JobForm::Job) {
        return Vec::new();
    }
    let spec = state
        .job_spec::<JobSpec>(job)
        .inspect_err(|error| tracing::warn!(%job, %error, "cannot decode the specification of a job"));
    spec.ok().flatten().map(|spec| spec.steps).unwrap_or_default()
}

/// An artifact of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunArtifactView {
    /// Value of the upload step's `artifact-id` output.
    pub id: String,
    /// Name given to `actions/upload-artifact`; empty for the files of `x-troupe.artifacts`.
    pub name: String,
    /// ID of the job that uploaded it.
    #[schemars(extend("pattern" = JOB_ID))]
    pub job: String,
    /// Display name of the job that uploaded the artifact.
    pub job_name: String,
    /// ID of the attempt that has the files.
    #[schemars(extend("pattern" = ATTEMPT_ID))]
    pub attempt: String,
    /// Number of files.
    pub files: u64,
    /// Size of all files in bytes.
    pub size: u64,
    /// Size of one copy after compression, in bytes.
    pub stored_size: u64,
    /// Value of the upload step's `artifact-digest` output; null if the step had none.
    pub digest: Option<String>,
    /// Time when the artifact expires; null if it is kept as long as its run.
    pub expires_at: Option<u64>,
}

/// An annotation: a notice, a warning or an error that a job reported for a place in the sources.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AnnotationView {
    /// ID of the job.
    #[schemars(extend("pattern" = JOB_ID))]
    pub job: String,
    /// Number of the step that reported it, from 1.
    pub step: u32,
    /// Severity: `notice`, `warning` or `error`.
    #[schemars(extend("enum" = LEVELS))]
    pub level: String,
    /// Title; empty if there is none.
    pub title: String,
    /// Text of the annotation.
    pub message: String,
    /// Path of the file in the repository; empty if there is none.
    pub file: String,
    /// Line, from 1.
    pub line: Option<u32>,
    /// Column, from 1.
    pub column: Option<u32>,
}

impl AnnotationView {
    /// Returns the annotations of the job's last attempt.
    pub(super) fn from_state(state: &ClusterState, id: JobId) -> Vec<Self> {
        let last = state.jobs.get(&id).and_then(|job| state.attempts.get(&job.attempt_id(id)));
        let view = |one: &domain::Annotation| Self {
            job: id.to_string(),
            step: u32::from(one.step) + 1,
            level: one.level.as_str().to_owned(),
            title: one.title.clone(),
            message: one.message.clone(),
            file: one.file.clone(),
            line: (one.line > 0).then_some(one.line),
            column: (one.column > 0).then_some(one.column),
        };
        last.into_iter().flat_map(|attempt| attempt.annotations.iter()).map(view).collect()
    }
}
