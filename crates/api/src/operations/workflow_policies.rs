//! Lists, sets and removes the policies for workflows.

use std::sync::Arc;

use crate::call::Call;
use crate::declaration::operation;
use crate::dto::{WorkflowLimits, WorkflowPolicyReply, WorkflowPolicyView};
use crate::page::Page;
use crate::problem::Problem;

operation! {
    /// List the policies for workflows
    ListWorkflowPolicies: GET "/v1/policies",
    access: Read,
    tag: "repositories",
    answer: Page<WorkflowPolicyView> { 200 => "All policies; `next` is null." },
    handler: list_policies,
}

async fn list_policies(call: &Call<'_, ListWorkflowPolicies>) -> Result<Page<WorkflowPolicyView>, Problem> {
    let state = call.api.store.state();
    let all = state.workflow_policies.iter();
    let views = all.map(|(repos, policy)| WorkflowPolicyView::new(repos.to_string(), policy));
    Ok(Page::complete(views.collect()))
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
    handler: put_policy,
}

async fn put_policy(call: &mut Call<'_, PutWorkflowPolicy>) -> Result<WorkflowPolicyReply, Problem> {
    let repos: String = call.request.path_param("repos")?;
    let policy: domain::WorkflowPolicy = call.body().await?.try_into()?;
    let has_limits = policy.events.is_some()
        || policy.actions.is_some()
        || policy.needs_pins
        || policy.permissions.is_some();
    call.commit(domain::PutWorkflowPolicy { repos: repos.clone(), policy: Arc::new(policy) }.into()).await?;
    let mut warnings = call.queries().unmatched_patterns(std::slice::from_ref(&repos));
    if !has_limits {
        warnings.push("the policy has no rules, so it allows everything".to_owned());
    }
    Ok(WorkflowPolicyReply { repos, warnings })
}

operation! {
    /// Remove a policy for workflows
    RemoveWorkflowPolicy: DELETE "/v1/policies/{repos}" { repos: String },
    access: Admin,
    tag: "repositories",
    answer: WorkflowPolicyReply { 200 => "The policy was removed." },
    errors: [NotFound],
    handler: remove_policy,
}

async fn remove_policy(call: &Call<'_, RemoveWorkflowPolicy>) -> Result<WorkflowPolicyReply, Problem> {
    let repos: String = call.request.path_param("repos")?;
    call.commit(domain::RemoveWorkflowPolicy { repos: repos.clone() }.into()).await?;
    Ok(WorkflowPolicyReply { repos, warnings: Vec::new() })
}
