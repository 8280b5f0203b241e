//! Decides whether an earlier deployment can be repeated with the same files, and what would run (docs/adr/0103).

use std::collections::BTreeSet;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, Job, JobId, LostArtifact, Material, MaterialKind, Outcome, Refusal, Rollback, RunId,
    not_found, wrong_state,
};

use crate::{ClusterState, JobView, RerunScope};

#[derive(Debug)]
pub struct RollbackPlan {
    /// The job or group that runs again, with all that needs it.
    pub job: JobId,
    /// The jobs that run, subject to their conditions. Has no groups.
    pub jobs: Vec<JobId>,
    pub rollback: Rollback,
}

impl JobView {
    /// Fails if the run is a rollback, and its deployment had other files under the name of this artifact.
    pub fn check_download(&self, run: RunId, artifact: &Material) -> Result<(), LostArtifact> {
        self.rollback_of(run).map_or(Ok(()), |rollback| rollback.check_download(artifact))
    }

    /// Fails if the run is a rollback, and has lost one of its artifacts while it waited.
    pub fn check_rollback_artifacts(&self, run: RunId) -> Result<(), LostArtifact> {
        self.rollback_of(run).map_or(Ok(()), |rollback| rollback.check_present(&self.artifact_materials(run)))
    }

    fn artifact_materials(&self, run: RunId) -> Vec<Material> {
        let all = self.artifacts_of_run(run).into_iter();
        all.map(|(name, (by, entry))| Material::artifact(name, by.job, entry)).collect()
    }
}

impl ClusterState {
    /// Plans the rollback to a deployment. A matrix that deploys to one environment counts as one deployment.
    pub fn plan_rollback(&self, id: JobId, reason: &str) -> Result<RollbackPlan, Refusal> {
        let id = self.reused.get(&id).copied().filter(|first| self.jobs.contains(first)).unwrap_or(id);
        let job = self.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        let refuse = |state: &str| wrong_state(format!("job {id}"), state, "a rollback to it");
        let environment = self.single_environment(id).ok_or_else(|| refuse("not for one environment"))?;
        if job.outcome() != Some(Outcome::Succeeded) {
            return Err(refuse("no deployment that has succeeded"));
        }

        let group = job.group.map(|index| JobId { index, ..id });
        let whole = group.filter(|group| self.single_environment(*group).is_some()).unwrap_or(id);
        let again = self.jobs_run_again(id.run, RerunScope::Job(whole.index))?;
        let jobs = self.without_other_environments(&again, environment);

        let (own_artifacts, foreign_artifacts) = self.downloads_of(&jobs, &again);
        let rollback = Rollback {
            to: self.rollback_of(id.run).map_or(id, |earlier| earlier.to),
            environment: environment.to_owned(),
            reason: reason.to_owned(),
            own_artifacts,
            foreign_artifacts,
        };

        let mut kept = self.artifact_materials(id.run);
        kept.retain(|one| one.resolved.parse().is_ok_and(|by| !again.contains(&by)));
        if let Err(lost) = rollback.check_present(&kept) {
            let state =
                format!("without its artifact {:?}, which has expired or was deleted or replaced", lost.0);
            return Err(refuse(&state));
        }
        Ok(RollbackPlan { job: whole, jobs, rollback })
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

        let (newest, _) = self.run_family(run).into_iter().rfind(|(_, run)| run.rollback.is_none())?;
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

    /// Returns the environment of a job, or the one that all members of a group have.
    fn single_environment(&self, id: JobId) -> Option<&str> {
        let mut members = self.members(id.run, id.index).map(|(_, job)| job);
        let environment = members.next().or_else(|| self.jobs.get(&id))?.environment.as_deref()?;
        members.all(|job| job.environment.is_some() && !is_for_other(job, environment)).then_some(environment)
    }

    /// Leaves out the jobs for other environments, and those that come after them.
    fn without_other_environments(&self, jobs: &[JobId], environment: &str) -> Vec<JobId> {
        let others =
            jobs.iter().filter(|id| self.jobs.get(id).is_some_and(|job| is_for_other(job, environment)));
        let others = BTreeSet::from_iter(others.copied());
        let barriers = BTreeSet::from_iter(others.iter().flat_map(|id| self.job_and_enclosing_groups(*id)));
        let runs = |id: &JobId| !others.contains(id) && self.needed_jobs(*id).is_disjoint(&barriers);
        jobs.iter().copied().filter(runs).collect()
    }

    /// Returns what `jobs` have downloaded from their own run and from others. What the jobs in `again` had uploaded
    /// is made anew.
    fn downloads_of(&self, jobs: &[JobId], again: &[JobId]) -> (Vec<Material>, Vec<Material>) {
        let mut own = BTreeSet::new();
        let mut foreign = BTreeSet::new();
        for &id in jobs {
            for one in self.downloaded_artifacts(id) {
                let Ok(by) = one.resolved.parse::<JobId>() else { continue };
                if self.first_run_id(by.run) != self.first_run_id(id.run) {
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
        let materials = self.jobs.get(&id).and_then(|job| self.materials(job.attempt_id(id)));
        materials.into_iter().flat_map(|all| all.of_kind(MaterialKind::Artifact))
    }

    /// Returns whether a job of a rollback comes after one that was left out for its environment.
    #[must_use]
    pub fn is_behind_other_environment(&self, id: JobId) -> bool {
        let Some(rollback) = self.rollback_of(id.run) else { return false };
        let needed = self.needed_jobs(id);
        self.jobs_of(id.run).any(|(other, job)| {
            is_for_other(job, &rollback.environment)
                && !self.reused.contains(&other)
                && self.job_and_enclosing_groups(other).any(|one| needed.contains(&one))
        })
    }
}

fn is_for_other(job: &Job, environment: &str) -> bool {
    job.environment.as_deref().is_some_and(|own| own.to_lowercase() != environment.to_lowercase())
}
