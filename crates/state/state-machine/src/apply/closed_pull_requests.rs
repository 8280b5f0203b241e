//! Ends what waits for somebody's approval when a pull request is closed.

use domain::{Reply, RunId};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

const REASON: &str = "its pull request was closed before anybody approved it";

/// Cancels those of a closed pull request's runs and jobs that wait for an approval, or would do so later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosePullRequest {
    /// The proposer finds them, because only their payloads name the pull request.
    pub runs: Vec<RunId>,
}

impl ApplyCommand for ClosePullRequest {
    fn authority(&self) -> Authority {
        // The node that received the webhook has verified its signature.
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for &run in &self.runs {
            if context.state.unapproved.contains(&run) {
                context.cancel_jobs(run, true, REASON);
            }
            for job in Vec::from_iter(context.state.jobs_needing_review(run)) {
                context.cancel_job(job, REASON);
            }
            context.runs_to_settle.extend(context.state.runs.contains(&run).then_some(run));
        }
        Ok(Reply::Done)
    }
}
