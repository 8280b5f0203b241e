//! Declares the operations for deployments.

use crate::declaration::operation;
use crate::declaration::parameters::{JOB_CURSOR, LIMIT, any_text};
use crate::dto::{DeploymentPreview, DeploymentView};
use crate::page::Page;

operation! {
    /// List the jobs of a repository that have an environment, newest first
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
    answer: DeploymentPreview { 200 => "The preview." },
    errors: [NotFound, Conflict, Unavailable],
}
