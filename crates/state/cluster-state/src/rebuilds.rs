//! Looks up rebuilds and their inputs, and decides whether a job can be rebuilt.

use std::collections::BTreeMap;

use domain::{
    ArtifactEntry, AttemptId, Job, JobId, Material, MaterialKind, Materials, Outcome, Rebuild, Refusal, Run,
    RunId, not_found,
};

use crate::{ClusterState, JobView};

pub fn rebuild_refusal(job: &Job, why: impl Into<String>) -> Refusal {
    Refusal::NotRebuildable { job: job.key.to_string(), why: why.into() }
}

impl JobView {
    /// Returns the attempt that a run rebuilds, and the record of the rebuild.
    #[must_use]
    pub fn rebuild(&self, run: RunId) -> Option<(AttemptId, Rebuild)> {
        let origin = self.purpose(run).rebuild_origin()?;
        Some((origin, *self.rebuilds().get(&(origin, run))?))
    }

    /// Returns what a run must use, if it is a rebuild.
    #[must_use]
    pub fn pinned_materials(&self, run: RunId) -> Option<&Materials> {
        self.materials(self.purpose(run).rebuild_origin()?)
    }

    #[must_use]
    pub fn is_rebuild_without_secrets(&self, run: RunId) -> bool {
        self.rebuild(run).is_some_and(|(_, rebuild)| !rebuild.has_secrets)
    }

    /// Returns the artifacts that the attempt which this run rebuilds has downloaded from other jobs of its run.
    #[must_use]
    pub fn rebuild_inputs(&self, run: RunId) -> BTreeMap<&str, (AttemptId, &ArtifactEntry)> {
        self.purpose(run).rebuild_origin().map(|origin| self.inputs_of(origin)).unwrap_or_default()
    }

    fn inputs_of(&self, attempt: AttemptId) -> BTreeMap<&str, (AttemptId, &ArtifactEntry)> {
        let Some(used) = self.materials(attempt) else { return BTreeMap::new() };
        self.uploads(attempt.job.run)
            .filter(|((by, name), entry)| {
                by.job != attempt.job && used.list.contains(&Material::artifact(name, by.job, entry))
            })
            .map(|((by, name), entry)| (&**name, (*by, entry)))
            .collect()
    }
}

impl ClusterState {
    /// Returns the attempt that a rebuild of this job repeats, with its run and job.
    pub fn check_rebuildable(&self, id: JobId) -> Result<(AttemptId, &Run, &Job), Refusal> {
        let id = self.reused.get(&id).copied().unwrap_or(id);
        let (run, job) =
            self.runs.get(&id.run).zip(self.jobs.get(&id)).ok_or_else(|| not_found("job", id))?;
        self.check_active(run.repo, "a rebuild")?;
        let attempt = job.attempt_id(id);
        let why = match job.outcome() {
            _ if self.purpose(id.run).is_side_run() => "it only repeats another job; rebuild that one",
            _ if run.repo.is_some_and(|repo| !self.repos.contains(&repo)) => "its repository was removed",
            None => "it has not finished",
            Some(outcome) if outcome != Outcome::Succeeded => "it has not succeeded",
            _ if !self.has_artifacts(attempt) => "it has no artifacts to compare, or they have expired",
            _ if self.materials(attempt).is_none() => {
                "it ran before release 0.3, which records what jobs use"
            }
            _ if self.lacks_inputs(attempt) => "an artifact that it downloaded has expired, or was deleted",
            _ if !self.can_sign() => "no node has a secrets.key_file",
            _ => return Ok((attempt, run, job)),
        };
        Err(rebuild_refusal(job, why))
    }

    /// Names the environment, secrets and permissions with which an attempt could deploy.
    #[must_use]
    pub fn deployment_rights(&self, attempt: AttemptId) -> Option<String> {
        let environment =
            self.jobs.get(&attempt.job)?.environment.iter().map(|name| format!("the environment {name}"));
        let credentials =
            self.materials(attempt)?.of_kind(MaterialKind::Credential).map(|one| one.name.clone());
        Some(Vec::from_iter(environment.chain(credentials)).join(", ")).filter(|all| !all.is_empty())
    }

    /// Returns the runs that rebuild an attempt, oldest first.
    pub fn rebuilds_of(&self, attempt: AttemptId) -> impl Iterator<Item = RunId> {
        let origin = self.original_attempt(attempt);
        self.rebuilds.range((origin, RunId(0))..=(origin, RunId(u128::MAX))).map(|((_, run), _)| *run)
    }

    fn lacks_inputs(&self, attempt: AttemptId) -> bool {
        let kept = self.inputs_of(attempt);
        let own = attempt.job;
        let mut used =
            self.materials(attempt).into_iter().flat_map(|all| all.of_kind(MaterialKind::Artifact));
        used.any(|one| {
            one.resolved.parse().is_ok_and(|by: JobId| by.run == own.run && by != own)
                && !kept.contains_key(&*one.name)
        })
    }
}
