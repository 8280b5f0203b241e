//! Declares the operations for the queue.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, Parameter, text};
use crate::dto::names::REPO_NAME;
use crate::dto::{PlanView, QueueView, Submit, WhyView};

operation! {
    /// Get the shares, the limits and the next jobs of the queue
    GetQueue: GET "/v1/queue",
    access: Read,
    limited_tokens: true,
    tag: "queue",
    query: { limit: usize = Parameter { description: "Maximum number of jobs.", ..LIMIT } },
    answer: QueueView { 200 => "The queue." },
}

operation! {
    /// Explain what a job waits for
    ExplainJob: GET "/v1/jobs/{job}/why" { job: String },
    access: Read,
    limited_tokens: true,
    tag: "queue",
    answer: WhyView { 200 => "The explanation, for a job in any state." },
    errors: [NotFound, Unavailable],
}

operation! {
    /// Explain what would happen to a job, without submitting it
    PlanJob: POST "/v1/queue/plan",
    access: Read,
    limited_tokens: true,
    tag: "queue",
    query: {
        repo: String = text(
            "Use the share, limits and labels of this repository instead of those of ad hoc jobs.",
            REPO_NAME,
            "team/app",
        ),
    },
    body: Submit,
    answer: PlanView { 200 => "The plan, also if the job would wait or be refused." },
    errors: [Forbidden, NotFound],
}
