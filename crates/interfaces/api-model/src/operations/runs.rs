//! Declares the operations for runs.

use domain::limits;

use crate::declaration::parameters::{IDEMPOTENCY_KEY, JOB, Parameter, Values, flag, one_of, text};
use crate::declaration::{Media, Raw, operation};
use crate::dto::names::{JOB_ID, RERUN_JOBS};
use crate::dto::{
    ApproveReply, CancelReply, CreatedRun, PauseReply, PrioritizeReply, ResumeReply, RunView, Submit,
};

pub const RERUN_SETUP: [&str; 1] = ["fresh"];
const KEEP_SECONDS: Parameter = Parameter::new(
    "How long a failed job is kept. Only with `debug`.",
    Values::Integer {
        min: 1,
        max: limits::MAX_KEEP_SECONDS as u64,
        default: Some(limits::DEFAULT_KEEP_SECONDS as u64),
    },
);

operation! {
    /// Get a run with its jobs
    GetRun: GET "/v1/runs/{run}" { run: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "runs",
    answer: RunView { 200 => "The run." },
    errors: [NotFound, Unavailable],
}

operation! {
    /// Submit an ad hoc job as a run of its own
    SubmitRun: POST "/v1/runs",
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    headers: [IDEMPOTENCY_KEY],
    body: Submit,
    answer: CreatedRun {
        201 => "The run was committed by a quorum.",
        200 if |run| run.duplicate => "The key was used before; this is the run created then.",
    },
    errors: [Conflict, QueueFull],
}

operation! {
    /// Cancel a run
    ///
    /// Jobs that have not started finish at once; running jobs are told to stop. Jobs whose `if` is true for
    /// a cancelled run (`always()`, `cancelled()`) still run, so that they can clean up. Without `force`, the
    /// run ends when the last of these jobs has ended.
    CancelRun: POST "/v1/runs/{run}/cancel" { run: String },
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    query: { force: bool = flag("True to end all jobs and steps, including those with `if: always()`.") },
    answer: CancelReply { 202 => "The request was committed by a quorum." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Pause a run
    ///
    /// Jobs that have not started are held. Running containers are paused as soon as their nodes have applied
    /// the request, and each job's `paused_at` records that time. Paused jobs keep their slots, and the pause
    /// does not count towards time limits. A paused run can be cancelled like any other.
    PauseRun: POST "/v1/runs/{run}/pause" { run: String },
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    answer: PauseReply { 202 => "The request was committed by a quorum." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Resume a paused run
    ResumeRun: POST "/v1/runs/{run}/resume" { run: String },
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    answer: ResumeReply { 202 => "The request was committed by a quorum." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Move a run forward in the queue
    ///
    /// Its jobs go ahead of those that its repository has queued. Earlier runs that may deploy to the same place
    /// move with it. Running jobs, limits and other shares are not affected.
    PrioritizeRun: POST "/v1/runs/{run}/prioritize" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    answer: PrioritizeReply { 200 => "The run was moved forward." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Approve a run from a fork
    ///
    /// A run for commits from someone who may not push waits for this approval, unless its repository has
    /// `approve_forks` set to false.
    ApproveRun: POST "/v1/runs/{run}/approve" { run: String },
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    answer: ApproveReply { 202 => "The approval was committed by a quorum." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Rerun a finished run as a new one
    ///
    /// With `jobs=failed` or `job`, only the chosen jobs and the jobs that depend on them run again. The new
    /// run reuses the outcomes, outputs and artifacts of the other jobs. If the run was run again before, those
    /// come from its newest rerun, which must have finished.
    ///
    /// If the run has no jobs, or a job lacked an action, a rerun that reuses no job reads the workflow of the same
    /// commit again.
    RerunRun: POST "/v1/runs/{run}/rerun" { run: String },
    access: Submit,
    limited_tokens: true,
    tag: "runs",
    query: {
        jobs: String = one_of("Which jobs to run again. Default: `all`.", &RERUN_JOBS),
        job: String = text("ID of one job of the run to run again. Not with `jobs`.", JOB_ID, JOB),
        setup: String = one_of("With `fresh`, the jobs ignore snapshots and run their set-up.", &RERUN_SETUP),
        debug: bool = flag("True to set `runner.debug`, and to keep each job that fails for a shell."),
        keep_seconds: u32 = KEEP_SECONDS,
    },
    headers: [IDEMPOTENCY_KEY],
    answer: CreatedRun {
        201 => "The new run was committed by a quorum.",
        200 if |run| run.duplicate => "The key was used before; this is the run created then.",
    },
    errors: [NotFound, Conflict, QueueFull],
}

operation! {
    /// Watch a run until it ends
    ///
    /// Streams events named `run`: one at the start, and one after each change. Each contains the whole run
    /// as `getRun` returns it, but without annotations. Event ids are Raft log indexes. The stream ends after
    /// the event that has an outcome. It is interrupted when the token expires or is revoked and when the
    /// node stops. After reconnecting, the first event has the complete current state.
    WatchRun: GET "/v1/runs/{run}/events" { run: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "runs",
    answer: Raw as [Media::Text("text/event-stream")] { 200 => "The events." },
    errors: [NotFound, Unavailable],
}
