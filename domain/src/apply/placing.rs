//! Places jobs on nodes. Plans are optimistic, so each placement is verified again here.

use std::sync::Arc;

use super::{Answer, Applying, invalid, not_found, wrong_state};
use crate::queue::{Amount, Host, Mismatch, Planned, Tenant};
use crate::{
    Attempt, AttemptId, Effect, Fence, JobChange, JobState, Outcome, Placement, Refusal, Reply, Timestamp,
    limits, shared,
};

impl Applying<'_> {
    pub(super) fn place(&mut self, placements: &[Placement]) -> Answer {
        if placements.len() > limits::MAX_BATCH {
            return Err(invalid(
                "placements",
                format!("{}, the limit is {}", placements.len(), limits::MAX_BATCH),
            ));
        }
        let (mut placed, mut refused) = (0, Vec::new());
        // Each run is a cache miss. In a loop of their own, the processor waits for several at once.
        let repos: Vec<_> =
            placements.iter().map(|placement| self.state.repo_of(placement.job.run)).collect();
        for (placement, repo) in placements.iter().zip(repos) {
            let tenant = self.state.tenant(repo);
            match self.check(placement, &tenant) {
                Ok(()) => {
                    self.place_one(placement, &tenant);
                    placed += 1;
                }
                Err(refusal) => refused.push((placement.job, refusal)),
            }
        }
        Ok(Reply::Placed { placed, refused })
    }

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
        let (host, wanted) = (Host::of(self.state, placement.node, node), Amount::of(job));
        let full =
            || host.total.minus(self.state.tally.used(placement.node)).shortage(&wanted).map(Mismatch::Full);
        if let Some(why) = host.mismatch(job, &wanted).or_else(full) {
            return Err(unfit(why.to_string()));
        }
        match self.state.reached_limit(tenant, &job.labels, &Planned::default(), self.state.now) {
            Some(limit) => Err(invalid("placement", format!("the limit of {limit} is reached"))),
            None => Ok(()),
        }
    }

    fn place_one(&mut self, placement: &Placement, tenant: &Tenant) {
        let (now, fence, node) = (self.state.now, self.fence, placement.node);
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
        self.state.dequeue(&key);
        self.state.occupy(placement.job, &job, tenant);
        self.changed(job.change(placement.job, JobChange::State));
        let attempt = AttemptId { job: placement.job, number: placement.number };
        let record = Attempt {
            node,
            fence,
            placed_at: now,
            started_at: Timestamp(0),
            finished_at: Timestamp(0),
            outcome: None,
            reason: shared(""),
            steps: Arc::default(),
            artifacts: Arc::default(),
            log_bytes: 0,
            annotations: Arc::default(),
        };
        self.state.attempts.insert(attempt, record);
        if self.state.keeps_copies() {
            self.state.open_logs.insert(attempt, self.state.second_node(node));
        }
        self.effects.push(Effect::StartAttempt { node, attempt, fence });
    }

    /// Takes a placement back. Refused if the container is known to run.
    pub(super) fn unplace(&mut self, attempt: AttemptId, given: Fence, reason: &str) -> Answer {
        let job = self.state.jobs.get(&attempt.job).ok_or_else(|| not_found("job", attempt.job))?;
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
        let (cancelled, fence) = (job.cancel_requested, self.fence);
        self.end_attempt(attempt.job, Outcome::Lost, reason);
        self.state.jobs.update(&attempt.job, |job| job.fence = fence);
        if cancelled {
            self.move_job(attempt.job, JobState::Finished(Outcome::Cancelled));
        } else {
            self.admit(attempt.job);
        }
        self.settle(attempt.job.run);
        Ok(Reply::Done)
    }
}
