//! Places jobs on nodes. A plan may be based on an outdated state, so each placement is checked again here.

use std::sync::Arc;

use cluster_state::{Mismatch, NodeProfile, PlannedUsage, Tenant};
use domain::{
    Amount, Attempt, AttemptId, Fence, JobChange, JobId, JobState, NodeId, Outcome, Refusal, Reply,
    Timestamp, invalid, limits, not_found, shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::jobs::dequeue;
use super::occupancy::occupy;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Places the jobs of a plan. Each placement is verified again. The entry's index becomes the fence of
/// the new attempts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// At most [`domain::limits::MAX_BATCH`].
    pub placements: Vec<Placement>,
}

/// Assigns one job to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Placement {
    pub job: JobId,
    /// The number of the new attempt: one more than the job's attempts so far. Any other number is stale.
    pub number: u16,
    pub node: NodeId,
}

impl ApplyCommand for Place {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let placements = &self.placements;
        if placements.len() > limits::MAX_BATCH {
            return Err(invalid(
                "placements",
                format!("{}, the limit is {}", placements.len(), limits::MAX_BATCH),
            ));
        }
        let mut placed = 0;
        let mut refused = Vec::new();
        // Each lookup misses the CPU cache. A separate loop lets the CPU overlap the misses.
        let repos: Vec<_> =
            placements.iter().map(|placement| context.state.repo_of(placement.job.run)).collect();
        for (placement, repo) in placements.iter().zip(repos) {
            let tenant = context.state.tenant(repo);
            match context.check(placement, &tenant) {
                Ok(()) => {
                    context.place_one(placement, &tenant);
                    placed += 1;
                }
                Err(refusal) => refused.push((placement.job, refusal)),
            }
        }
        Ok(Reply::Placed { placed, refused })
    }
}

/// Takes back a placement that the node refused or did not acknowledge in time. The job is queued again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unplace {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub reason: String,
}

impl ApplyCommand for Unplace {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { attempt, fence: given, ref reason } = *self;
        let job = context.state.jobs.get(&attempt.job).ok_or_else(|| not_found("job", attempt.job))?;
        if job.fence != given || job.attempts != attempt.number {
            return Err(Refusal::StaleFence { given, present: job.fence });
        }
        if job.state != JobState::Placed {
            return Err(wrong_state(
                format!("job {}", attempt.job),
                job.state.as_str(),
                "taking its placement back",
            ));
        }
        let cancelled = job.cancel_requested;
        let fence = context.fence;
        context.end_attempt(attempt.job, Outcome::Lost, reason);
        context.state.jobs.update(&attempt.job, |job| job.fence = fence);
        if cancelled {
            context.move_job(attempt.job, JobState::Finished(Outcome::Cancelled));
        } else {
            context.admit(attempt.job);
        }
        context.settle(attempt.job.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    fn check(&self, placement: &Placement, tenant: &Tenant) -> Result<(), Refusal> {
        let job = self.state.jobs.get(&placement.job).ok_or_else(|| not_found("job", placement.job))?;
        if job.state != JobState::Queued {
            return Err(wrong_state(format!("job {}", placement.job), job.state.as_str(), "placing it"));
        }
        if placement.number != job.attempts.saturating_add(1) {
            let found = format!("at attempt {}", job.attempts);
            return Err(wrong_state(format!("job {}", placement.job), found, "placing it by an older plan"));
        }
        let unfit = |why: String| Refusal::NodeUnfit { node: placement.node, why };
        let node = self.state.nodes.get(&placement.node).ok_or_else(|| unfit("it is unknown".to_owned()))?;
        let host = NodeProfile::from_state(self.state, placement.node, node);
        let wanted = Amount::required_by(job);
        let full =
            || host.total.minus(self.state.tally.used(placement.node)).shortage(&wanted).map(Mismatch::Full);
        if let Some(why) = host.mismatch(job, &wanted).or_else(full) {
            return Err(unfit(why.to_string()));
        }
        match self.state.reached_limit(tenant, &job.labels, &PlannedUsage::default(), self.state.now) {
            Some(limit) => Err(invalid("placement", format!("the limit of {limit} is reached"))),
            None => Ok(()),
        }
    }

    fn place_one(&mut self, placement: &Placement, tenant: &Tenant) {
        let now = self.state.now;
        let fence = self.fence;
        let node = placement.node;
        let Some((key, job)) = self.state.jobs.update(&placement.job, |job| {
            // The key depends on the fields that change below.
            let key = job.queue_key(placement.job);
            job.state = JobState::Placed;
            job.attempts = placement.number;
            job.node = node;
            job.fence = fence;
            job.placed_at = now;
            job.started_at = Timestamp(0);
            (key, job.clone())
        }) else {
            return;
        };
        dequeue(self.state, &key);
        occupy(self.state, placement.job, &job, tenant);
        self.record_change(job.to_change(placement.job, JobChange::State));
        let attempt = AttemptId { job: placement.job, number: placement.number };
        let record = Attempt {
            node,
            fence,
            placed_at: now,
            started_at: Timestamp(0),
            finished_at: Timestamp(0),
            outcome: None,
            reason: shared_str(""),
            steps: Arc::default(),
            artifacts: Arc::default(),
            log_bytes: 0,
            annotations: Arc::default(),
            details: None.into(),
        };
        self.state.attempts.insert(attempt, record);
        self.add_influences(attempt, self.state.inherited_influences(placement.job));
        if self.state.replicates_blobs() {
            self.state.open_logs.insert(attempt, self.state.log_follower(node));
        }
        self.effects.push(Effect::StartAttempt { node, attempt, fence });
        self.count_placement(node);
        if placement.number == 1 {
            super::run_order::count_start(self.state, placement.job.run);
        }
    }
}
