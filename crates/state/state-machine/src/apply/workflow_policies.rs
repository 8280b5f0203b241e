//! Policies that limit the events, actions and permissions of the workflows of some repositories.

use std::sync::Arc;

use domain::limits::MAX_WORKFLOW_POLICIES;
use domain::{Reply, RepoName, Right, Subject, WorkflowPolicy, invalid, names, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// `repos` is a repository's name, or a prefix followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWorkflowPolicy {
    pub repos: String,
    pub policy: Arc<WorkflowPolicy>,
}

impl ApplyCommand for PutWorkflowPolicy {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        names::check_patterns(std::slice::from_ref(&self.repos)).map_err(|why| invalid("repos", why))?;
        self.policy.check()?;
        let table = &mut context.state.workflow_policies;
        let key = self.repos.as_str().into();
        if table.len() >= MAX_WORKFLOW_POLICIES && !table.contains(&key) {
            return Err(invalid(
                "repos",
                format!("there are {MAX_WORKFLOW_POLICIES} policies, which is the limit"),
            ));
        }
        table.insert(key, Arc::clone(&self.policy));
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWorkflowPolicy {
    pub repos: String,
}

impl ApplyCommand for RemoveWorkflowPolicy {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let removed = context.state.workflow_policies.remove(&self.repos.as_str().into());
        removed.map(|_| Reply::Done).ok_or_else(|| not_found("policy", &self.repos))
    }
}

impl ApplyContext<'_> {
    pub(super) fn enforced_policies_of(&self, repo: &RepoName) -> Vec<WorkflowPolicy> {
        let all = self.state.workflow_policies_of(repo).map(|(_, policy)| policy);
        all.filter(|policy| policy.is_enforced).cloned().collect()
    }

    /// Adds the rules that a repository has left behind with its old name to its own policy. Whoever may rename or transfer
    /// it must not get rid of them that way.
    pub(super) fn keep_policies(&mut self, repo: &RepoName, earlier: Vec<WorkflowPolicy>) {
        let present = self.enforced_policies_of(repo);
        let key = Arc::<str>::from(repo.as_str());
        for policy in earlier.into_iter().filter(|policy| !present.contains(policy)) {
            let own = self.state.workflow_policies.get(&key).filter(|own| own.is_enforced);
            let kept = own.map(|own| own.intersect(&policy)).unwrap_or(policy);
            self.state.workflow_policies.insert(Arc::clone(&key), Arc::new(kept));
        }
    }
}
