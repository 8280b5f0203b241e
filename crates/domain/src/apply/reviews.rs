//! Holds the jobs of environments that require a review until somebody approves or rejects them.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, truncate_reason, wrong_state};
use crate::permissions::principals_of;
use crate::{
    Authority, ClusterState, GroupMember, HoldReason, Job, JobChange, JobId, JobState, Outcome, Principal,
    Refusal, Reply, RepoId, Review, Right, Run, RunId, Subject, TokenId, shared_str,
};

/// Approves or rejects a job that waits for a review. A rejected job fails. Refused if the job does not
/// wait for a review.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewJob {
    pub job: JobId,
    pub approve: bool,
    pub sender: String,
}

impl ApplyCommand for ReviewJob {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.job.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { job: id, approve, ref sender } = *self;
        let job = context.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        if context.state.hold_reason(id) != Some(HoldReason::Review) || job.state != JobState::Held {
            return Err(wrong_state(format!("job {id}"), job.state.as_str(), "reviewing it"));
        }
        if sender.is_empty() {
            return Err(invalid("sender", "is empty"));
        }
        if let Some(token) = context.token {
            context.state.check_reviewer(id, token, approve)?;
        }
        if approve {
            context.ask_for_review(id);
            context.state.reviews.update(&id, |review| review.by = shared_str(sender));
            context.job_changed(id, JobChange::Approved);
            context.queue_run_status(id.run, None);
        } else {
            let environment = job.environment.as_deref().unwrap_or_default();
            let reason = format!("{sender} did not approve it for the environment {environment:?}");
            context.state.reasons.insert(id, truncate_reason(&reason));
            context.move_job(id, JobState::Finished(Outcome::Failed));
        }
        context.settle(id.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Records that a job waits for a review.
    pub(super) fn ask_for_review(&mut self, id: JobId) {
        if !self.state.reviews.contains(&id) {
            self.state.reviews.insert(id, Review { asked_at: self.state.now, by: shared_str("") });
            self.job_changed(id, JobChange::AwaitsReview);
            self.queue_run_status(id.run, None);
        }
    }

    /// Removes the job's review if it is still open. An approved review is kept.
    pub(super) fn end_review(&mut self, id: JobId) {
        if self.state.reviews.get(&id).is_some_and(Review::is_open) {
            self.state.reviews.remove(&id);
        }
    }

    /// Schedules a `settle` for each run with a held job that no longer needs a review, so that the job can
    /// start.
    pub(super) fn release_jobs_needing_no_review(&mut self) {
        let open = self.state.reviews.iter().filter(|(_, review)| review.is_open());
        let free = open.filter(|(id, _)| self.state.hold_reason(**id) != Some(HoldReason::Review));
        let runs: Vec<RunId> = free.map(|(id, _)| id.run).collect();
        self.runs_to_settle.extend(runs);
    }

    /// Moves queued jobs back to `Held` after their environment starts to require a review.
    pub(super) fn hold_unreviewed(&mut self, repo: RepoId) {
        let queued = self.state.queue.iter().map(|(key, ())| key.job);
        let of_repo = |id: &JobId| self.state.runs.get(&id.run).is_some_and(|run| run.repo == Some(repo));
        let jobs: Vec<_> = queued
            .filter(of_repo)
            .filter(|id| self.state.hold_reason(*id) == Some(HoldReason::Review))
            .collect();
        for id in jobs {
            self.move_job(id, JobState::Held);
            self.ask_for_review(id);
            if let Some(of) = self.state.jobs.get(&id).and_then(|job| job.concurrency.clone()) {
                self.leave_group(GroupMember { run: id.run, job: Some(id.index) }, &of);
            }
            self.runs_to_settle.push(id.run);
        }
    }

    /// Cancels a removed repository's jobs that wait for a review. They must not start unreviewed when the
    /// environment is gone.
    pub(super) fn cancel_unreviewed(&mut self, repo: RepoId) {
        let open = self.state.reviews.iter().filter(|(_, review)| review.is_open()).map(|(id, _)| *id);
        let of_repo = |id: &JobId| self.state.runs.get(&id.run).is_some_and(|run| run.repo == Some(repo));
        let jobs: Vec<_> = open.filter(of_repo).collect();
        for id in jobs {
            self.state
                .reasons
                .insert(id, shared_str("its repository was removed before anybody reviewed it"));
            self.cancel_job(id, "");
            self.runs_to_settle.push(id.run);
        }
    }
}

impl ClusterState {
    /// Returns whether a job's environment requires an approval that the job does not have yet.
    pub(crate) fn waits_for_review(&self, id: JobId, job: &Job, run: &Run) -> bool {
        self.environment_of(job, run).is_some_and(|rule| rule.approval)
            && self.reviews.get(&id).is_none_or(Review::is_open)
    }

    /// Returns the environment whose secrets a job may use, or None while the job still needs a review.
    #[must_use]
    pub fn granted_environment(&self, id: JobId) -> Option<&str> {
        let (job, run) = (self.jobs.get(&id)?, self.runs.get(&id.run)?);
        // A placed job had every approval that was required when it was placed.
        let is_placed = matches!(job.state, JobState::Placed | JobState::Running);
        job.environment.as_deref().filter(|_| is_placed || !self.waits_for_review(id, job, run))
    }

    /// Checks that the token's holder is one of the environment's reviewers, and does not approve their own run
    /// if the environment forbids that.
    pub fn check_reviewer(&self, id: JobId, by: TokenId, approve: bool) -> Result<(), Refusal> {
        let Some((job, run)) = self.jobs.get(&id).zip(self.runs.get(&id.run)) else { return Ok(()) };
        let Some(environment) = self.environment_of(job, run) else { return Ok(()) };
        let person = self.person_of_token(by);
        let is_listed = |one: Principal| environment.reviewers.contains(&one);
        let is_reviewer = match person {
            Some((id, person)) => principals_of(id, person).any(is_listed),
            None => is_listed(Principal::Token(by)),
        };
        if !environment.reviewers.is_empty() && !is_reviewer {
            let names: Vec<_> = environment.reviewers.iter().map(|one| self.principal_name(one)).collect();
            let state = format!("for an environment with the reviewers {}", names.join(", "));
            return Err(wrong_state(format!("job {id}"), state, "a review by anybody else"));
        }
        if approve && *environment.prevent_self_review && self.has_started_run(by, id.run, run) {
            let state = "for an environment that prevents self-review";
            let wanted =
                if person.is_some() { "approving it yourself" } else { "approving it with the same token" };
            return Err(wrong_state(format!("job {id}"), state, wanted));
        }
        Ok(())
    }

    /// Returns whether the token, or its person, pushed, dispatched or reran the run or its cause. A webhook names
    /// the pusher only by name.
    fn has_started_run(&self, token: TokenId, id: RunId, run: &Run) -> bool {
        let asker = self.askers.get(&id).copied();
        let Some((person, record)) = self.person_of_token(token) else { return asker == Some(token) };
        let causes = std::iter::successors(Some(run), |run| self.runs.get(&run.event.cause?));
        let rerun_by =
            causes.take(crate::limits::MAX_WORKFLOW_RUN_DEPTH + 1).filter_map(|run| run.rerun_by.as_deref());
        let mut senders = rerun_by.chain([run.event.sender.as_str()]);
        senders.any(|sender| sender.eq_ignore_ascii_case(&record.profile.name))
            || asker.is_some_and(|asker| asker.for_person(person) == asker)
    }
}
