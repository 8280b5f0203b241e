//! Declares the operations for deleting runs, logs and artifacts.

use crate::declaration::operation;
use crate::declaration::parameters::{JOB, any_text, text};
use crate::dto::Deleted;
use crate::dto::names::JOB_ID;

operation! {
    /// Delete a finished run with its logs and artifacts
    ///
    /// Also deletes its reruns and the run that they repeat, and their snapshot runs and rebuilds.
    DeleteRun: DELETE "/v1/runs/{run}" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    answer: Deleted { 200 => "The runs were deleted." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Delete the logs of a run or of one of its jobs
    ///
    /// Also deletes their annotations, summaries, failed tests and contacted hosts. Covers all attempts of the run.
    DeleteLogs: DELETE "/v1/runs/{run}/logs" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    query: { job: String = text("ID of one job of the run. Default: all jobs.", JOB_ID, JOB) },
    answer: Deleted { 200 => "The logs were deleted." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Delete an artifact of a finished run
    ///
    /// Also deletes the run's earlier uploads of that name, and the copies that partial reruns and rebuilds have.
    DeleteArtifact: DELETE "/v1/runs/{run}/artifacts" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    query: { name: String = any_text("Name of the artifact. Omit it for the files of `x-troupe.artifacts`.", "build") },
    answer: Deleted { 200 => "The artifact was deleted." },
    errors: [NotFound, Conflict],
}
