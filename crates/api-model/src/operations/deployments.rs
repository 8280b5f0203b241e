//! Declares the operations for deployments.

use crate::declaration::operation;
use crate::declaration::parameters::{JOB_CURSOR, LIMIT, any_text};
use crate::dto::DeploymentView;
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
