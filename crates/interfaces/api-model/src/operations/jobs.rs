//! Declares the operations for jobs.

use crate::declaration::operation;
use crate::declaration::parameters::{JOB_CURSOR, LIMIT, Parameter, any_text, flag, one_of};
use crate::dto::names::JOB_STATES;
use crate::dto::{AttemptView, JobView, ReviewReply};
use crate::page::Page;

const COMMENT: Parameter = any_text(
    "Why you decide so, in at most 1,000 characters. Everybody who sees the run can read it.",
    "Tested on staging",
);

operation! {
    /// List jobs, newest first
    ListJobs: GET "/v1/jobs",
    access: Read,
    limited_tokens: true,
    tag: "jobs",
    query: {
        limit: usize = LIMIT,
        cursor: String = JOB_CURSOR,
        state: String = one_of("Return only jobs in this state.", &JOB_STATES),
        to_review: bool = flag("True to return only jobs that wait for a review which the caller may give."),
    },
    answer: Page<JobView> { 200 => "One page of jobs." },
}

operation! {
    /// Get a job
    GetJob: GET "/v1/jobs/{job}" { job: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: JobView { 200 => "The job." },
    errors: [NotFound],
}

operation! {
    /// List the attempts of a job, first to last
    ListAttempts: GET "/v1/jobs/{job}/attempts" { job: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: Page<AttemptView> { 200 => "All attempts; `next` is null." },
    errors: [NotFound],
}

operation! {
    /// Get an attempt with its steps, outcome and artifacts
    GetAttempt: GET "/v1/attempts/{job}/{number}" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: AttemptView { 200 => "The attempt." },
    errors: [NotFound],
}

operation! {
    /// Approve a job that waits for a review of its environment
    ApproveJob: POST "/v1/jobs/{job}/approve" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    query: { comment: String = COMMENT },
    answer: ReviewReply { 202 => "The approval was committed by a quorum." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Reject a job that waits for a review of its environment; it ends as failed
    RejectJob: POST "/v1/jobs/{job}/reject" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    query: { comment: String = COMMENT },
    answer: ReviewReply { 202 => "The rejection was committed by a quorum." },
    errors: [NotFound, Conflict],
}
