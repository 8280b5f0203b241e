//! Decides which deployment has replaced or undone another, and where a rollback goes.

use domain::{Attempt, Outcome, RunId};

use super::{Deployment, RunQueries};
use crate::dto::DeploymentFate;

impl RunQueries {
    /// Returns whether `one` has the code of an earlier run than `other`. A rerun has the code of its first run.
    fn is_older(&self, one: &Deployment<'_>, other: &Deployment<'_>) -> bool {
        self.first_run_id(one.id.run) < self.first_run_id(other.id.run)
    }

    /// Returns whether `one` is of another workflow than `other`, and that workflow has deployed the same event or commit.
    /// The two then ship different parts, such as a front end and a back end, and neither replaces the other.
    fn deploys_beside(&self, one: &Deployment<'_>, other: &Deployment<'_>, own: &[&Deployment<'_>]) -> bool {
        let is_twin = |twin: &&Deployment<'_>| {
            twin.run.path == other.run.path
                && (self.root_commit(twin.run) == self.root_commit(one.run)
                    || twin.run.event.commit == one.run.event.commit)
        };
        one.run.path != other.run.path && own.iter().any(is_twin)
    }

    /// Returns whether `one` is a success that `current` has replaced with something else.
    pub(super) fn is_replaced_by(
        &self,
        one: &Deployment<'_>,
        current: &Deployment<'_>,
        own: &[&Deployment<'_>],
    ) -> bool {
        one.has_succeeded()
            && !self.is_repeated_in(one.id, current.id.run)
            && !self.deploys_beside(one, current, own)
    }

    /// Returns whether `later` has put back what the environment had before `one`.
    fn undoes(&self, later: &Deployment<'_>, one: &Deployment<'_>) -> bool {
        let Some(rollback) = later.run.rollback.as_deref() else {
            // Until release 0.5, a rollback was any rerun.
            return later.run.rerun_of.is_some()
                && later.run.event.commit != one.run.event.commit
                && self.is_older(later, one);
        };

        // The order of runs decides only between rollbacks, or if the repeated run is gone.
        let goes_back = match self.job(rollback.to).filter(|_| one.run.rollback.is_none()) {
            Some(repeated) => repeated.finished_at < one.job.finished_at,
            None => self.build_order(later) < self.build_order(one),
        };
        goes_back && !self.is_repeated_in(one.id, later.id.run)
    }

    /// Orders deployments by their first runs, and then by the attempts that they have their files from.
    pub(super) fn build_order(&self, one: &Deployment<'_>) -> (RunId, RunId) {
        (self.first_run_id(one.id.run), self.origin_of(one.id.run))
    }

    /// Returns the first rollback that has undone a deployment.
    fn rollback_after<'a>(
        &self,
        one: &Deployment<'_>,
        own: &[&'a Deployment<'a>],
    ) -> Option<&'a Deployment<'a>> {
        let has_undone = |other: &&Deployment<'_>| {
            other.has_succeeded()
                && other.end() > one.end()
                && self.undoes(other, one)
                && !self.deploys_beside(one, other, own)
        };
        own.iter().copied().filter(has_undone).min_by_key(|other| other.end())
    }

    /// A deployment that has failed before its first step has left the environment as it was.
    pub(super) fn has_run_and_ended(&self, one: &Deployment<'_>) -> bool {
        let has_begun = |attempt: &Attempt| attempt.mark.is_some() || attempt.started_at.0 > 0;
        one.has_succeeded()
            || one.job.outcome().is_some()
                && self.state.attempts_of(one.id).any(|(_, attempt)| has_begun(attempt))
    }

    /// `own` are the deployments to one environment, the last one first.
    pub(super) fn rollback_target<'a>(
        &self,
        own: &[&'a Deployment<'a>],
        current: &Deployment<'_>,
    ) -> Option<&'a Deployment<'a>> {
        let successes = || own.iter().copied().filter(|one| self.is_whole_success(one));
        let has_failed_since = |one: &&Deployment<'_>| {
            one.end() > current.end() && one.id.run != current.id.run && self.has_run_and_ended(one)
        };
        let failed = own.iter().copied().find(has_failed_since);

        // The environment still has what a failed rollback was to remove.
        let unfinished = failed.or(Some(current).filter(|one| self.has_left_out_deployment(one.id.run)));
        if let Some(rollback) = unfinished.and_then(|one| one.run.rollback.as_deref())
            && self.unsuccessful_deployments(rollback.to.run, &current.environment).is_empty()
        {
            let of_same_run = || successes().find(|one| self.origin_of(one.id.run) == rollback.to.run);
            return successes().find(|one| one.id == rollback.to).or_else(of_same_run);
        }

        // A deployment that has failed since may have changed the environment, so its last good one goes out again.
        if let Some(failed) = failed {
            let last_good = successes().find(|one| !self.deploys_beside(one, failed, own));
            return last_good.or_else(|| successes().find(|one| one.id == current.id));
        }

        successes().find(|one| {
            self.is_replaced_by(one, current, own)
                && self.rollback_after(one, own).is_none()
                && !self.state.has_failed_check_of(one.id.run, &one.environment)
        })
    }

    /// Returns whether a run is a rollback in which a job that had deployed has ended without success.
    fn has_left_out_deployment(&self, run: RunId) -> bool {
        self.jobs_of(run).any(|(id, job)| {
            job.outcome().is_some_and(|outcome| outcome != Outcome::Succeeded)
                && self.state.job_record(id).is_some_and(|record| record.has_deployed)
        })
    }

    /// `own` are the deployments to the same environment.
    pub(super) fn fate(&self, one: &Deployment<'_>, own: &[&Deployment<'_>]) -> Option<DeploymentFate> {
        let fate = |code: &str, message| Some(DeploymentFate { code: code.to_owned(), message });
        if self.is_rejected_job(one.id) {
            return fate("rejected", self.job_view_builder(crate::now())(one.id, one.job).reason?);
        }
        if one.has_succeeded() {
            let by = self.rollback_after(one, own)?.run;
            let sender = self.sender_name(by.rerun_by.as_deref().unwrap_or_default());
            let reason =
                by.rollback.as_ref().map(|rollback| &rollback.reason).filter(|reason| !reason.is_empty());
            let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
            return fate("rolled_back", format!("{sender} has rolled it back{reason}"));
        }

        let has_overtaken = |other: &&&Deployment<'_>| {
            other.has_succeeded()
                && other.job.finished_at > one.run.created_at
                && (one.job.outcome().is_none() || other.end() < one.end())
                && self.is_older(one, other)
        };
        let by = own
            .iter()
            .filter(has_overtaken)
            .min_by_key(|other| other.end())
            .filter(|_| one.job.attempts == 0)?;
        fate("overtaken", format!("the later commit {:.7} was deployed while it waited", by.run.event.commit))
    }
}
