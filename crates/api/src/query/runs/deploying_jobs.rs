//! Answers what a review asks about one job that may deploy.

use domain::{Action, BuiltinAction, Job, JobForm, JobId, JobState, Outcome, Run, RunId};

use super::RunQueries;
use crate::problem::{Code, Problem};

impl RunQueries {
    /// Returns whether running this job would deploy.
    pub fn is_deploying_job(&self, id: JobId) -> bool {
        self.job(id).is_some_and(|job| history::is_deploying_job(&self.state, id, job))
    }

    /// Returns whether a rejected run has a job that is no deployment and has ended without a result, such as a smoke test.
    pub(crate) fn rejection_hides_check(&self, run: RunId) -> bool {
        self.is_rejected_run(run)
            && self.jobs_of(run).any(|(id, job)| {
                let is_left_out = job.outcome() == Some(Outcome::Skipped) && !job.needs.is_empty();
                let is_stopped = job.outcome() == Some(Outcome::Cancelled) || self.is_rejected_job(id);
                (is_left_out || job.form == JobForm::Job && is_stopped) && !self.is_deploying_job(id)
            })
    }

    /// Returns whether rejections are a run's only failures, and all its jobs that do not deploy have their results.
    pub(crate) fn has_passed_but_for_rejections(&self, run: RunId) -> bool {
        let is_open_check = |(id, job): (JobId, &Job)| {
            job.outcome().is_none() && job.state != JobState::Open && !self.is_deploying_job(id)
        };
        self.is_rejected_run(run)
            && !self.rejection_hides_check(run)
            && self.count_unserved_jobs(run) == 0
            && !self.jobs_of(run).any(is_open_check)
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
