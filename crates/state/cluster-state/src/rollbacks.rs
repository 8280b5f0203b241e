//! Decides whether an earlier deployment can be repeated exactly, and what would run (docs/adr/0103).

use std::collections::BTreeSet;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Action, BuiltinAction, Capability, Job, JobId, JobSpec, LostArtifact, Material, MaterialKind, Materials,
    Outcome, Refusal, Rollback, RunId, not_found, wrong_state,
};

use crate::{ClusterState, JobView, RerunAction, RerunScope};

#[derive(Debug)]
pub struct RollbackPlan {
    /// What becomes of each job of the deployment's run.
    pub actions: Vec<RerunAction>,
    /// The jobs that run, subject to their conditions. Has no groups.
    pub jobs: Vec<JobId>,
    pub rollback: Rollback,
}

impl JobView {
    /// Fails if the run is a rollback, and one of its artifacts is gone from the run itself or from `source`.
    pub fn check_rollback_artifacts(&self, run: RunId, source: RunId) -> Result<(), LostArtifact> {
        let Some(rollback) = self.rollback_of(run) else { return Ok(()) };
        LostArtifact::find(&rollback.own_artifacts, &self.artifact_materials(run))?;
        self.check_foreign_artifacts(rollback, source)
    }

    fn check_foreign_artifacts(&self, rollback: &Rollback, source: RunId) -> Result<(), LostArtifact> {
        let is_of_source =
            |one: &&Material| uploader(one).is_some_and(|by| self.is_same_family(by.run, source));
        LostArtifact::find(
            rollback.foreign_artifacts.iter().filter(is_of_source),
            &self.artifact_materials(source),
        )
    }

    pub(crate) fn artifact_materials(&self, run: RunId) -> Vec<Material> {
        let all = self.artifacts_of_run(run).into_iter();
        all.map(|(name, (by, entry))| Material::artifact(name, by.job, entry)).collect()
    }
}

impl ClusterState {
    /// Plans the rollback to a deployment. All jobs of its run that deploy to its environment go back together.
    pub fn plan_rollback(&self, id: JobId, reason: &str) -> Result<RollbackPlan, Refusal> {
        let job = self.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        let refuse = |state: &str| wrong_state(format!("job {id}"), state, "a rollback to it");
        let environment = self.single_environment(id).ok_or_else(|| refuse("not for one environment"))?;
        if job.outcome() != Some(Outcome::Succeeded) {
            return Err(refuse("no deployment that has succeeded"));
        }
        self.check_rerunnable(id.run)?;

        let shipping = self.shipping_jobs(id.run, environment);
        if shipping.is_empty() {
            return Err(refuse("only using its environment, without deploying to it"));
        }
        let actions = self.rerun_actions(id.run, shipping.clone());
        let again = self.jobs_run_again(id.run, &actions);
        let jobs = self.without_other_environments(id.run, &again, environment);
        let is_unknown = |id: &JobId| self.materials_of_job(*id).is_some_and(|all| all.is_incomplete);
        if jobs.iter().any(is_unknown) {
            return Err(refuse(
                "without a full record of the files that it has used (`troupe run rerun` does not check them)",
            ));
        }

        let (own_artifacts, foreign_artifacts) = self.downloads_of(&jobs, &again);
        let mut rollback = Rollback {
            to: self.rollback_of(id.run).map_or(id, |earlier| earlier.to),
            environment: environment.to_owned(),
            reason: reason.to_owned(),
            own_artifacts,
            foreign_artifacts,
            jobs: Vec::new().into(),
            decisions: Vec::new().into(),
        };
        if self.release.has(Capability::RecordedDeployments) {
            if let Some(name) = jobs.iter().find_map(|id| self.ambiguous_checkout(*id)) {
                return Err(refuse(&format!(
                    "of a deployment that got two commits for the checkout {name:?}"
                )));
            }
            let deploying = Vec::from_iter(again.iter().copied().filter(|id| shipping.contains(&id.index)));
            if deploying.iter().any(|id| !jobs.contains(id)) {
                return Err(refuse("of a deployment that has a job for another environment between its own"));
            }
            *rollback.decisions = self.recorded_decisions(id.run, &actions, deploying.iter().copied());
            *rollback.jobs = self.job_records(&jobs, &deploying);
        }

        if let Err(LostArtifact(name)) = self.check_kept(&rollback, id.run, &again) {
            return Err(refuse(&format!(
                "without its artifact {name:?}, which has expired or was deleted or replaced"
            )));
        }
        Ok(RollbackPlan { actions, jobs, rollback })
    }

    /// Returns the jobs that a run has deployed with. A build may have the environment only for its secrets, and must
    /// not make new files.
    fn shipping_jobs(&self, run: RunId, environment: &str) -> BTreeSet<u16> {
        let own = Vec::from_iter(self.jobs_of(run).filter(|(id, job)| {
            job.environment.is_some()
                && !is_for_other(job, environment)
                && job.outcome() != Some(Outcome::Skipped)
                && !self.skips_deployment(*id)
        }));
        let downloads =
            own.iter().flat_map(|(id, _)| self.downloaded_artifacts(*id).map(move |one| (*id, one)));
        let uploaders = downloads.filter_map(|(id, one)| uploader(one).filter(|by| by.index != id.index));
        let is_of_run = |by: &JobId| self.is_same_family(by.run, run);
        let uploaders = BTreeSet::from_iter(uploaders.filter(is_of_run).map(|by| by.index));

        if self.release.has(Capability::RecordedDeployments) {
            let is_build = |id: JobId| uploaders.contains(&id.index) && self.ends_with_upload(id);
            return own.iter().filter(|(id, _)| !is_build(*id)).map(|(id, _)| id.index).collect();
        }

        // Release 0.6 also goes by the name.
        let needed = BTreeSet::from_iter(own.iter().flat_map(|(_, job)| job.needs.iter()));
        let is_build = |id: JobId, job: &Job| {
            let is_needed = self.job_and_enclosing_groups(id).any(|one| needed.contains(&one.index));
            uploaders.contains(&id.index) || is_needed && job.key.to_lowercase().contains("build")
        };
        own.iter().filter(|(id, job)| !is_build(*id, job)).map(|(id, _)| id.index).collect()
    }

    /// A job that goes on after its last upload, or that names the address of its deployment, does more than build.
    fn ends_with_upload(&self, id: JobId) -> bool {
        let Ok(Some(spec)) = self.job_spec::<JobSpec>(id) else { return false };
        let actions = Vec::from_iter(spec.steps.iter().map(|step| &step.action));
        let is_upload =
            |action: &&Action| matches!(action, Action::Native { what: BuiltinAction::UploadArtifact, .. });

        let later = actions.iter().rposition(is_upload).map_or(&[][..], |last| &actions[last..]);
        spec.environment_url.is_empty() && later.iter().all(|action| matches!(action, Action::Native { .. }))
    }

    /// A run that is archived is checked only when a job downloads from it.
    fn check_kept(&self, rollback: &Rollback, run: RunId, again: &[JobId]) -> Result<(), LostArtifact> {
        let mut kept = self.artifact_materials(run);
        kept.retain(|one| uploader(one).is_some_and(|by| !again.contains(&by)));
        LostArtifact::find(&rollback.own_artifacts, &kept)?;

        let sources =
            BTreeSet::from_iter(rollback.foreign_artifacts.iter().filter_map(uploader).map(|by| by.run));
        let mut present = sources.into_iter().filter(|source| self.runs.contains(source));
        present.try_for_each(|source| self.check_foreign_artifacts(rollback, source))
    }

    pub(crate) fn materials_of_job(&self, id: JobId) -> Option<&Materials> {
        self.materials(self.jobs.get(&id)?.attempt_id(id))
    }

    /// Returns the job if its rerun must be a rollback: it has deployed, and what it needs was built again since.
    /// A partial rerun would take that later build, which a reviewer may have rejected.
    #[must_use]
    pub fn implied_rollback(&self, run: RunId, scope: RerunScope) -> Option<JobId> {
        let RerunScope::Job(index) = scope else { return None };
        let id = JobId { run, index };
        let has_deployed = self.release.has(Capability::Rollbacks)
            && !is_lifted(Rule::RollbackKeepsFiles)
            && self.jobs.get(&id)?.outcome() == Some(Outcome::Succeeded)
            && self.single_environment(id).is_some();
        if !has_deployed {
            return None;
        }

        let (newest, _) = self.run_attempts(run).pop()?;
        let first_copy = |job: JobId| self.reused.get(&job).copied().unwrap_or(job);
        let kept = BTreeSet::from_iter(self.jobs_of(newest).map(|(job, _)| first_copy(job)));
        self.needed_jobs(id).into_iter().any(|needed| !kept.contains(&first_copy(needed))).then_some(id)
    }

    /// Returns whether a job is part of a rollback, but for another environment.
    #[must_use]
    pub fn is_outside_rollback(&self, id: JobId) -> bool {
        let rollback = self.rollback_of(id.run).zip(self.jobs.get(&id));
        rollback.is_some_and(|(rollback, job)| is_for_other(job, &rollback.environment))
    }

    /// Returns the job itself if it has an environment. A group whose members all have the same one has its first member.
    #[must_use]
    pub fn job_with_environment(&self, id: JobId) -> Option<JobId> {
        let mut members = self.members(id.run, id.index);
        let (first, job) = members.next().or_else(|| Some((id, self.jobs.get(&id)?)))?;
        let environment = job.environment.as_deref()?;
        members.all(|(_, job)| job.environment.is_some() && !is_for_other(job, environment)).then_some(first)
    }

    fn single_environment(&self, id: JobId) -> Option<&str> {
        self.jobs.get(&self.job_with_environment(id)?)?.environment.as_deref()
    }

    /// Leaves out the jobs for other environments, and those that come after them.
    fn without_other_environments(&self, run: RunId, jobs: &[JobId], environment: &str) -> Vec<JobId> {
        let others = self.for_other_environments(jobs.iter().copied(), environment);
        let behind = self.jobs_behind(run, &others);
        jobs.iter().copied().filter(|id| !others.contains(&id.index) && !behind.contains(&id.index)).collect()
    }

    fn for_other_environments(&self, jobs: impl Iterator<Item = JobId>, environment: &str) -> BTreeSet<u16> {
        let others = jobs.filter(|id| self.jobs.get(id).is_some_and(|job| is_for_other(job, environment)));
        others.map(|id| id.index).collect()
    }

    /// Returns what `jobs` have downloaded from their own run and from others. What the jobs in `again` had uploaded
    /// is made anew.
    fn downloads_of(&self, jobs: &[JobId], again: &[JobId]) -> (Vec<Material>, Vec<Material>) {
        let mut own = BTreeSet::new();
        let mut foreign = BTreeSet::new();
        for &id in jobs {
            for one in self.downloaded_artifacts(id) {
                let Some(by) = uploader(one) else { continue };
                if !self.is_same_family(by.run, id.run) {
                    foreign.insert(one.clone());
                } else if !again.contains(&JobId { index: by.index, ..id }) {
                    own.insert(one.clone());
                }
            }
        }
        (Vec::from_iter(own), Vec::from_iter(foreign))
    }

    /// Returns the artifacts that a job's last attempt has downloaded.
    pub fn downloaded_artifacts(&self, id: JobId) -> impl Iterator<Item = &Material> {
        self.materials_of_job(id).into_iter().flat_map(|all| all.of_kind(MaterialKind::Artifact))
    }

    /// Returns whether a job of a rollback comes after one that was left out for its environment.
    #[must_use]
    pub fn is_behind_other_environment(&self, id: JobId) -> bool {
        let Some(rollback) = self.rollback_of(id.run) else { return false };
        let again = self.jobs_of(id.run).map(|(id, _)| id).filter(|id| !self.reused.contains(id));
        let others = self.for_other_environments(again, &rollback.environment);
        self.jobs_behind(id.run, &others).contains(&id.index)
    }
}

fn is_for_other(job: &Job, environment: &str) -> bool {
    job.environment.as_deref().is_some_and(|own| own.to_lowercase() != environment.to_lowercase())
}

pub(crate) fn uploader(artifact: &Material) -> Option<JobId> {
    artifact.resolved.parse().ok()
}
