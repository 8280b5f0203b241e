//! Answers what a review asks about one job that may deploy.

use domain::{Action, BuiltinAction, Job, JobForm, JobId, JobState, Outcome, Run, RunId};

use super::RunQueries;
use crate::problem::{Code, Problem};

/// The state of a rejected run's jobs that do not deploy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checks {
    Passed,
    /// One is unfinished, or no node has its labels.
    Incomplete,
    /// One has ended without a result, such as a smoke test after the deployment.
    Hidden,
}

/// An open group waits only for its members.
pub(crate) fn awaits_own_result(job: &Job) -> bool {
    job.outcome().is_none() && job.state != JobState::Open
}

impl RunQueries {
    /// Returns whether running this job would deploy.
    pub fn is_deploying_job(&self, id: JobId) -> bool {
        self.job(id).is_some_and(|job| history::is_deploying_job(&self.state, id, job))
    }

    /// Says what became of the jobs that do not deploy. Returns None unless rejections are the run's only failures.
    pub(crate) fn checks_of_rejected_run(&self, run: RunId) -> Option<Checks> {
        if !self.is_rejected_run(run) {
            return None;
        }
        let has_check = |is_wanted: &dyn Fn(JobId, &Job) -> bool| {
            self.jobs_of(run).any(|(id, job)| is_wanted(id, job) && !self.is_deploying_job(id))
        };
        let is_hidden = |id: JobId, job: &Job| {
            let is_left_out = job.outcome() == Some(Outcome::Skipped) && !job.needs.is_empty();
            let is_stopped = job.outcome() == Some(Outcome::Cancelled) || self.is_rejected_job(id);
            is_left_out || job.form == JobForm::Job && is_stopped
        };
        Some(if has_check(&is_hidden) {
            Checks::Hidden
        } else if self.count_unserved_jobs(run) > 0 || has_check(&|_, job| awaits_own_result(job)) {
            Checks::Incomplete
        } else {
            Checks::Passed
        })
    }

    /// Returns the job itself if it has an environment. A group whose members all have the same one has its first member.
    pub fn job_with_environment(&self, id: JobId) -> Option<JobId> {
        let mut members = self.group_members(id);
        let (first, job) = members.next().or_else(|| Some((id, self.job(id)?)))?;
        (job.environment.is_some() && members.all(|(_, other)| other.environment == job.environment))
            .then_some(first)
    }

    /// Fails for a matrix or a called workflow, and names its members.
    pub(crate) fn refuse_group(&self, id: JobId) -> Result<(), Problem> {
        let keys = Vec::from_iter(self.group_members(id).map(|(_, job)| &*job.key));
        if keys.is_empty() {
            return Ok(());
        }
        let keys = common::text::shorten(&keys.join(", "), 300);
        Err(Problem::new(Code::Conflict, format!("job {id} is a group; name one of its jobs: {keys}")))
    }

    /// Returns whether a job downloads an artifact of its run that is not there. Ignores steps with a condition.
    pub(crate) fn lacks_artifact(&self, id: JobId) -> bool {
        self.step_specs(id).iter().any(|step| {
            let Action::Native { what: BuiltinAction::DownloadArtifact, with, .. } = &step.action else {
                return false;
            };
            let input = |wanted| {
                with.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
            };
            let name = input("name").filter(|name| !name.is_empty() && !name.contains("${{"));
            ["", "success()"].contains(&step.condition.as_str())
                && input("run-id").is_none()
                && !self
                    .run_artifacts(id.run)
                    .any(|one| name.is_none_or(|name| one.name.eq_ignore_ascii_case(name)))
        })
    }

    /// Returns the commit of the run that began a `workflow_run` chain, or else the run's own.
    pub(crate) fn root_commit<'a>(&'a self, run: &'a Run) -> &'a str {
        &self.state.root_run(run).event.commit
    }
}
