//! Places jobs on nodes, and takes placements back.
//!
//! A plan may be based on an outdated state, so each placement is checked again here. A placement creates an
//! attempt with a fence: the index of the log entry. Reports must name the job's current fence, so a node that
//! has lost the job can no longer change it.
//!
//! A job's *tenant* is what the queue's policy says about its repository: the share that it belongs to, and the
//! limits that apply to it.

use std::sync::Arc;

use cluster_state::{Mismatch, NodeProfile, PlannedUsage, Tenant};
use domain::{
    Amount, Attempt, AttemptId, Fence, JobChange, JobId, JobState, NodeId, Outcome, Refusal, Reply,
    Timestamp, invalid, limits, not_found, shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::jobs::dequeue;
use super::occupancy::occupy;
use super::{ApplyCommand, ApplyContext, ApplyResult, check_limit};
use crate::{Authority, Effect};

/// Places the jobs of a plan. A placement that is refused does not affect the others.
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
        check_limit("placements", placements.len(), "", limits::MAX_BATCH)?;

        // Each lookup of a repository misses the CPU cache. A separate loop lets the CPU overlap the misses.
        let repos: Vec<_> =
            placements.iter().map(|placement| context.state.repo_of(placement.job.run)).collect();

        let mut placed = 0;
        let mut refused = Vec::new();
        for (placement, repo) in placements.iter().zip(repos) {
            let tenant = context.state.tenant(repo);
            match context.check_placement(placement, &tenant) {
                Ok(()) => {
                    context.place_job(placement, &tenant);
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
        let is_cancelled = job.cancel_requested;

        // The new fence makes the node's later reports about this attempt stale.
        let new_fence = context.fence;
        context.end_attempt(attempt.job, Outcome::Lost, reason);
        context.state.jobs.update(&attempt.job, |job| job.fence = new_fence);

        if is_cancelled {
            context.move_job(attempt.job, JobState::Finished(Outcome::Cancelled));
        } else {
            // Queue the job again, unless there is a reason to hold or end it.
            context.admit(attempt.job);
        }
        // If the job has ended, pass that on to the jobs that need it, and to its run.
        context.settle(attempt.job.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Checks that the job is still queued, that it fits on the node, and that its tenant may start a job.
    fn check_placement(&self, placement: &Placement, tenant: &Tenant) -> Result<(), Refusal> {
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
        let profile = NodeProfile::from_state(self.state, placement.node, node);
        let wanted = Amount::required_by(job);
        if let Some(mismatch) = profile.mismatch(job, &wanted) {
            return Err(unfit(mismatch.to_string()));
        }

        let free = profile.total.minus(self.state.tally.used(placement.node));
        if let Some(shortage) = free.shortage(&wanted) {
            return Err(unfit(Mismatch::Full(shortage).to_string()));
        }

        match self.state.reached_limit(tenant, &job.labels, &PlannedUsage::default(), self.state.now) {
            Some(limit) => Err(invalid("placement", format!("the limit of {limit} is reached"))),
            None => Ok(()),
        }
    }

    /// Moves the job from the queue to its node, and has the leader start the attempt there.
    fn place_job(&mut self, placement: &Placement, tenant: &Tenant) {
        let Placement { job: id, number, node } = *placement;
        let now = self.state.now;
        let fence = self.fence;

        let updated = self.state.jobs.update(&id, |job| {
            // Take the job's key in the queue first, because it depends on the fields that change below.
            let queue_key = job.queue_key(id);
            job.state = JobState::Placed;
            job.attempts = number;
            job.node = node;
            job.fence = fence;
            job.placed_at = now;
            job.started_at = Timestamp(0);
            (queue_key, job.clone())
        });
        let Some((queue_key, job)) = updated else { return };
        dequeue(self.state, &queue_key);
        // Charge the job to its node and its tenant.
        occupy(self.state, id, &job, tenant);
        self.record_change(job.to_change(id, JobChange::State));

        let attempt = AttemptId { job: id, number };
        self.create_attempt(attempt, node);
        self.effects.push(Effect::StartAttempt { node, attempt, fence });

        // A worker counts its attempts. If it is meant for only one job, it is drained now.
        self.count_placement(node);
        let is_first_attempt = number == 1;
        if is_first_attempt {
            // A run that has started enough jobs may have to let other runs of its repository go ahead.
            super::run_order::count_start(self.state, id.run);
        }
    }

    /// Creates the records of an attempt that has not started yet.
    fn create_attempt(&mut self, id: AttemptId, node: NodeId) {
        let record = Attempt {
            node,
            fence: self.fence,
            placed_at: self.state.now,
            started_at: Timestamp(0),
            finished_at: Timestamp(0),
            outcome: None,
            reason: shared_str(""),
            steps: Arc::default(),
            artifacts: Arc::default(),
            log_bytes: 0,
            annotations: Arc::default(),
            details: None.into(),
            mark: None.into(),
        };
        self.state.attempts.insert(id, record);

        // An *influence* is a way in which others can affect an attempt, such as a shared volume. The attempt inherits
        // the influences of the jobs that it needs, because it may get their files.
        self.add_influences(id, self.state.inherited_influences(id.job));

        // A second node copies the log while it grows.
        if self.state.replicates_blobs() {
            self.state.open_logs.insert(id, self.state.log_follower(node));
        }
    }
}
