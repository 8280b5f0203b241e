//! Holds the jobs of environments that require a review until somebody approves or rejects them.

use std::ops::Bound;
use std::sync::Arc;

use cluster_state::{HoldReason, REJECTION_WORDS, environment_key};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, GroupMember, JobChange, JobId, JobState, Outcome, Reply, RepoId, Review, Right, RunId,
    SinceFormat, Subject, invalid, not_found, shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Approves or rejects a job that waits for a review. A rejected job fails. Refused if the job does not
/// wait for a review.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewJob {
    pub job: JobId,
    pub approve: bool,
    pub sender: String,
    /// May be empty. The comment of a rejection becomes part of the job's reason.
    pub comment: SinceFormat<5, String>,
}

impl ReviewJob {
    #[must_use]
    pub fn new(job: JobId, approve: bool, sender: String) -> Self {
        Self { job, approve, sender, comment: SinceFormat::default() }
    }
}

impl ApplyCommand for ReviewJob {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.job.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { job: id, approve, ref sender, ref comment } = *self;
        let job = context.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        if context.state.unapproved.contains(&id.run) {
            let wanted = format!("reviewing one job; use `troupe run approve {}`", id.run);
            return Err(wrong_state(format!("job {id}"), "held with its whole run", &wanted));
        }
        if context.state.hold_reason(id) != Some(HoldReason::Review) || job.state != JobState::Held {
            return Err(wrong_state(format!("job {id}"), job.state.as_str(), "reviewing it"));
        }
        if sender.is_empty() {
            return Err(invalid("sender", "is empty"));
        }
        if comment.chars().count() > Review::MAX_COMMENT_CHARS {
            return Err(invalid(
                "comment",
                format!("has more than {} characters", Review::MAX_COMMENT_CHARS),
            ));
        }
        if let Some(token) = context.token {
            context.state.check_reviewer(id, token, approve)?;
        }
        if approve {
            context.state.check_active(context.state.repo_of(id.run), "approving a job")?;
            context.open_review(id);
            context.state.reviews.update(&id, |review| {
                review.by = shared_str(sender);
                *review.comment = shared_str(comment);
            });
            context.job_changed(id, JobChange::Approved);
            context.queue_run_status(id.run, None);
        } else {
            let reason = match &job.environment {
                Some(environment) => {
                    format!("{sender} {REJECTION_WORDS} {environment:?}")
                }
                None => format!("{sender} did not approve it after the restore"),
            };
            let reason = if comment.is_empty() { reason } else { format!("{reason}: {}", **comment) };
            context.refuse_job(id, &reason);
            if context.has(Capability::SeparateDeployments) {
                context.queue_run_status(id.run, None);
            }
        }
        context.settle(id.run);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Records that a job waits for a review, and tells its reviewers.
    pub(super) fn ask_for_review(&mut self, id: JobId) {
        if !self.state.reviews.contains(&id) {
            self.open_review(id);
            self.notify_reviewers(id);
        }
    }

    fn open_review(&mut self, id: JobId) {
        if !self.state.reviews.contains(&id) {
            let review =
                Review { asked_at: self.state.now, by: shared_str(""), comment: shared_str("").into() };
            self.state.reviews.insert(id, review);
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
    /// start. Finds such jobs only before release 0.4.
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

    /// Fails the jobs that have not started in an environment that is about to be removed. They must not start without its
    /// rules.
    pub(super) fn fail_jobs_of_environment(&mut self, repo: RepoId, name: &str) {
        let state = self.state.clone();
        let key = environment_key(repo, name);
        let Some(environment) = state.environments.get(&key) else { return };
        for (run_id, run) in state.runs_of([repo], Bound::Unbounded).filter(|(_, run)| run.open_jobs > 0) {
            if environment.has_rules() {
                self.state.removed_environments.insert((run_id, Arc::clone(&key.1)), ());
            }
            for (id, job) in state.jobs_of(run_id) {
                let is_ready = matches!(job.state, JobState::Held | JobState::Queued);
                let is_bound = environment.has_rules() || state.reviews.contains(&id);
                if is_ready && is_bound && state.environment_of(job, run) == Some(environment) {
                    self.fail_without_environment(id, &environment.name);
                    self.runs_to_settle.push(run_id);
                }
            }
        }
    }

    /// Fails a job that has become ready if its environment was removed meanwhile. Returns whether it did.
    pub(super) fn fail_if_environment_is_removed(&mut self, id: JobId) -> bool {
        let Some((job, run)) = self.state.jobs.get(&id).zip(self.state.runs.get(&id.run)) else {
            return false;
        };
        let Some(name) = job.environment.clone().filter(|_| job.outcome().is_none()) else { return false };
        let is_removed = self.state.removed_environments.contains(&(id.run, name.to_lowercase().into()))
            && self.state.environment_of(job, run).is_none();
        if is_removed {
            self.fail_without_environment(id, &name);
        }
        is_removed
    }

    fn fail_without_environment(&mut self, id: JobId, name: &str) {
        self.refuse_job(id, &format!("its environment {name:?} was removed before it started"));
    }

    /// Fails a job that its environment does not let start. The jobs behind it must not start either, whatever
    /// `continue-on-error` says.
    pub(super) fn refuse_job(&mut self, id: JobId, reason: &str) {
        if self.has(Capability::SeparateDeployments) && !is_lifted(Rule::LastingRefusals) {
            for refused in Vec::from_iter(self.state.job_and_enclosing_groups(id)) {
                self.state.jobs.update(&refused, |job| *job.is_refused |= job.outcome().is_none());
            }
        }
        self.state.reasons.insert(id, truncate_reason(reason));
        self.move_job(id, JobState::Finished(Outcome::Failed));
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
