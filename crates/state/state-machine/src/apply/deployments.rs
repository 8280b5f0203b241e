//! Keeps the deployments that a repository's forge is still to hear of.

use domain::replay::OldRule;
use domain::{Capability, ContactKind, Fence, JobId, Reply};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Takes a deployment out of the outbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentSent {
    pub job: JobId,
    /// Log index of the entry that queued it. If the job has changed since, it stays in the outbox.
    pub fence: Fence,
    pub result: DeploymentResult,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeploymentResult {
    Accepted,
    /// Has the forge's reason.
    Refused(String),
    /// Nothing was sent, for example because the forge has no deployments.
    Unneeded,
}

impl ApplyCommand for DeploymentSent {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.deployment_outbox.get(&self.job) == Some(&self.fence) {
            context.state.deployment_outbox.remove(&self.job);
        }
        let refusal = match &self.result {
            DeploymentResult::Accepted => None,
            DeploymentResult::Refused(why) => Some(why.as_str()),
            DeploymentResult::Unneeded => return Ok(Reply::Done),
        };
        if let Some(repo) = context.state.repo_of(self.job.run) {
            context.record_contact(repo, ContactKind::Deployment, refusal);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Puts a job in the outbox, if it has begun to deploy. Only a connection's token is known to have the right to
    /// report that.
    pub(super) fn queue_deployment(&mut self, id: JobId) {
        let state = &*self.state;
        let is_reported = self.has(Capability::Deployments)
            && state.jobs.get(&id).is_some_and(|job| job.environment.is_some())
            && state.attempts_of(id).any(|(_, attempt)| attempt.started_at.0 > 0)
            && !state.reused.contains(&id)
            && state.purpose(id.run).notifies()
            && state.repo_of(id.run).is_some_and(|repo| {
                state.repo_status(repo).link.is_some()
                    && !state.repo_follows(repo, OldRule::UnreportedDeployments)
            });
        if is_reported {
            self.state.deployment_outbox.insert(id, self.fence);
            self.effects.push(Effect::WakeOutbox);
        }
    }
}
