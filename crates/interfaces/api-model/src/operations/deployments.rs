//! Declares the operations for deployments.

use crate::declaration::operation;
use crate::declaration::parameters::{IDEMPOTENCY_KEY, JOB_CURSOR, LIMIT, any_text, flag};
use crate::dto::{CreatedRun, DeploymentPreview, DeploymentView};
use crate::page::Page;

operation! {
    /// List the jobs of a repository that have an environment, newest first
    ///
    /// Unfinished jobs come first. The others follow by the time of their end, whatever the order of their runs.
    ListDeployments: GET "/v1/deployments/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        limit: usize = LIMIT,
        cursor: String = JOB_CURSOR,
        environment: String = any_text("Return only jobs of this environment. Ignores case.", "production"),
    },
    answer: Page<DeploymentView> { 200 => "One page of deployments." },
    errors: [NotFound],
}

operation! {
    /// Show what a job would change in its environment
    ///
    /// Ask before you approve the job, or run it again. The answer has the commit's checks, what is deployed now, the
    /// commits between, and warnings. A job without an environment is a conflict.
    PreviewDeployment: GET "/v1/jobs/{job}/deployment" { job: String },
    access: Read,
    limited_tokens: true,
    tag: "jobs",
    query: { rollback: bool = flag("True to preview a rollback to the job. A conflict if that would be refused.") },
    answer: DeploymentPreview { 200 => "The preview." },
    errors: [NotFound, Conflict, Unavailable],
}

operation! {
    /// Roll an environment back to a deployment
    ///
    /// A new run repeats the jobs that have deployed to the environment, and those that need them. Each deploying job
    /// gets the same inputs, commits, artifacts and outputs as before, or fails. The run changes no other environment
    /// and no status, and starts no workflow. A conflict if an artifact or a commit is gone.
    RollBack: POST "/v1/jobs/{job}/rollback" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    query: {
        reason: String = any_text("Why, in at most 1,000 characters. Everybody who sees the run can read it.", "Logins fail"),
    },
    headers: [IDEMPOTENCY_KEY],
    answer: CreatedRun {
        201 => "The new run was committed by a quorum.",
        200 if |run| run.duplicate => "The key was used before; this is the run created then.",
    },
    errors: [NotFound, Conflict, QueueFull],
}
