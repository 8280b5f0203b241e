//! Declares the operations for rebuilds.

use crate::declaration::operation;
use crate::declaration::parameters::{IDEMPOTENCY_KEY, RUN, flag, text};
use crate::dto::names::RUN_KEY;
use crate::dto::{ComparisonView, CreatedRun};

operation! {
    /// Rebuild a job to check its artifacts
    ///
    /// A new run repeats the job on another node, from the recorded commits and images, without caches. Its field
    /// `rebuilds` has the result.
    RebuildJob: POST "/v1/jobs/{job}/rebuild" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    query: {
        with_secrets: bool = flag("True to give it the job's secrets, environment and permissions. It may then deploy."),
        any_node: bool = flag("True to allow the node that ran the job."),
    },
    headers: [IDEMPOTENCY_KEY],
    answer: CreatedRun {
        201 => "The new run was committed by a quorum.",
        200 if |run| run.duplicate => "The key was used before; this is the run created then.",
    },
    errors: [NotFound, Conflict, QueueFull],
}

operation! {
    /// Compare a run with another
    CompareRuns: GET "/v1/runs/{run}/comparison" { run: String },
    access: Read,
    limited_tokens: true,
    tag: "runs",
    query: {
        base: String = text(
            "ID of the other run. Default: the run that this one repeats, or else the previous of its workflow and ref.",
            RUN_KEY,
            RUN,
        ),
    },
    answer: ComparisonView { 200 => "What differs." },
    errors: [NotFound, Unavailable, OutputUnavailable],
}
