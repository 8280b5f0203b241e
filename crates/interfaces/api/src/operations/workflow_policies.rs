//! Lists, sets and removes the policies for workflows.

use std::sync::Arc;

use crate::call::Call;
use crate::dto::{WorkflowPolicyReply, WorkflowPolicyView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::Problem;
pub use api_model::operations::workflow_policies::{
    ListWorkflowPolicies, PutWorkflowPolicy, RemoveWorkflowPolicy,
};

endpoint!(ListWorkflowPolicies => list_policies);

async fn list_policies(call: &Call<'_, ListWorkflowPolicies>) -> Result<Page<WorkflowPolicyView>, Problem> {
    Ok(Page::complete(call.queries().workflow_policy_views()))
}

endpoint!(PutWorkflowPolicy => put_policy);

async fn put_policy(call: &mut Call<'_, PutWorkflowPolicy>) -> Result<WorkflowPolicyReply, Problem> {
    let repos: String = call.request.path_param("repos")?;
    let policy: domain::WorkflowPolicy = call.body().await?.try_into()?;
    let has_limits = policy.events.is_some()
        || policy.actions.is_some()
        || policy.needs_pins
        || policy.permissions.is_some();
    call.commit(state_machine::PutWorkflowPolicy { repos: repos.clone(), policy: Arc::new(policy) }.into())
        .await?;
    let mut warnings = call.queries().unmatched_patterns(std::slice::from_ref(&repos));
    if !has_limits {
        warnings.push("the policy has no rules, so it allows everything".to_owned());
    }
    Ok(WorkflowPolicyReply { repos, warnings })
}

endpoint!(RemoveWorkflowPolicy => remove_policy);

async fn remove_policy(call: &Call<'_, RemoveWorkflowPolicy>) -> Result<WorkflowPolicyReply, Problem> {
    let repos: String = call.request.path_param("repos")?;
    call.commit(state_machine::RemoveWorkflowPolicy { repos: repos.clone() }.into()).await?;
    Ok(WorkflowPolicyReply { repos, warnings: Vec::new() })
}
