//! Declares the operations for workflow policies.

use crate::declaration::operation;
use crate::dto::{WorkflowLimits, WorkflowPolicyReply, WorkflowPolicyView};
use crate::page::Page;

operation! {
    /// List the policies for workflows
    ListWorkflowPolicies: GET "/v1/policies",
    access: Read,
    tag: "repositories",
    answer: Page<WorkflowPolicyView> { 200 => "All policies; `next` is null." },
}

operation! {
    /// Set the policy for the workflows of some repositories
    ///
    /// It replaces the policy with the same `repos`. All policies that match a repository apply.
    PutWorkflowPolicy: PUT "/v1/policies/{repos}" { repos: String },
    access: Admin,
    tag: "repositories",
    body: WorkflowLimits,
    answer: WorkflowPolicyReply { 200 => "The policy applies to the jobs that start from now on." },
}

operation! {
    /// Remove a policy for workflows
    RemoveWorkflowPolicy: DELETE "/v1/policies/{repos}" { repos: String },
    access: Admin,
    tag: "repositories",
    answer: WorkflowPolicyReply { 200 => "The policy was removed." },
    errors: [NotFound],
}
