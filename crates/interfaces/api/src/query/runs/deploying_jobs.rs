//! Answers what a review asks about one job that may deploy.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{RerunScope, RollbackPlan};
use domain::{
    Action, BuiltinAction, Job, JobForm, JobId, JobState, Outcome, Run, RunId, Timestamp, WorkflowRunTrigger,
};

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

    pub fn job_with_environment(&self, id: JobId) -> Option<JobId> {
        self.job(id).and_then(|_| self.state.job_with_environment(id))
    }

    /// Fails with the same refusals as the rollback itself.
    pub fn plan_rollback(&self, id: JobId) -> Result<RollbackPlan, Problem> {
        Ok(self.state.plan_rollback(id, "")?)
    }

    /// Returns a run's jobs that deploy to an environment, and that have neither succeeded nor been skipped.
    pub(crate) fn unsuccessful_deployments(&self, run: RunId, environment: &str) -> Vec<JobId> {
        let environment = environment.to_lowercase();
        let all = self.jobs_of(run).filter(|(id, job)| {
            !matches!(job.outcome(), Some(Outcome::Succeeded | Outcome::Skipped))
                && job.environment.as_deref().is_some_and(|own| own.to_lowercase() == environment)
                && self.is_deploying_job(*id)
        });
        all.map(|(id, _)| id).collect()
    }

    /// Returns whether a check after a deployment has failed in an attempt of this run, and no later attempt has succeeded.
    pub(crate) fn has_unmended_later_check(&self, run: RunId) -> bool {
        let attempts = self.state.run_attempts(run).into_iter().rev();
        let mut unsuccessful = attempts.take_while(|(_, run)| run.outcome != Some(Outcome::Succeeded));
        unsuccessful.any(|(id, _)| self.state.has_failed_after_deployment(id))
    }

    pub(crate) fn end_before_reviews(&self, run: RunId) -> Option<Timestamp> {
        self.state.end_before_reviews(run)
    }

    /// Returns the outputs of the jobs that a job or one of its groups needs, by `JOB.NAME`.
    pub(crate) fn needed_outputs(&self, id: JobId) -> BTreeMap<String, String> {
        let enclosing = self.state.job_and_enclosing_groups(id).filter_map(|id| self.job(id));
        let needs =
            Vec::from_iter(enclosing.flat_map(|job| job.needs.iter()).map(|&index| JobId { index, ..id }));
        let is_needed =
            |other: JobId| self.state.job_and_enclosing_groups(other).any(|one| needs.contains(&one));

        let mut all = BTreeMap::new();
        for (other, job) in self.jobs_of(id.run).filter(|(other, _)| is_needed(*other)) {
            let outputs = self.state.outputs.get(&other).into_iter().flat_map(|outputs| outputs.iter());
            all.extend(outputs.map(|(name, value)| (format!("{}.{name}", job.key), value.clone())));
        }
        all
    }

    /// Returns the other environments that the rerun of a job would deploy to, and the workflows that would follow it.
    pub(crate) fn side_effects_of_rerun(&self, id: JobId) -> (BTreeSet<String>, BTreeSet<String>) {
        let scope = RerunScope::Job(id.index);
        let stands_alone = self.reruns_as_rollback(id);
        let (Some(run), Ok(jobs), false) =
            (self.run(id.run), self.jobs_to_rerun(id.run, scope), stands_alone)
        else {
            return Default::default();
        };

        let environment_of = |id: &JobId| self.job(*id)?.environment.as_deref().map(str::to_lowercase);
        let mut environments = BTreeSet::from_iter(jobs.iter().filter_map(environment_of));
        environments.retain(|other| Some(other) != environment_of(&id).as_ref());

        let Some(triggers) = run.repo.and_then(|repo| self.triggers(repo)) else {
            return (environments, BTreeSet::new());
        };
        let is_started = |one: &&WorkflowRunTrigger| one.names(run) || one.may_match(run);
        let name = |follower: &WorkflowRunTrigger| {
            let named =
                triggers.workflows.iter().find(|one| one.path == follower.path && !one.name.is_empty());
            named.map_or(&follower.path, |one| &one.name).clone()
        };
        (environments, triggers.follows.iter().filter(is_started).map(name).collect())
    }

    /// Returns the commit of a run's branch. The inner None means that the branch was deleted.
    pub(crate) fn head_of_branch(&self, run: &Run) -> Option<Option<&str>> {
        let git_ref =
            Some(&run.event.git_ref).filter(|name| name.starts_with("refs/heads/") && run.event.is_real())?;
        Some(self.state.ref_history(run.repo?, git_ref)?.head().map(|commit| &**commit))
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
