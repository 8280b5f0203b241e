//! Rebuilds: side runs that repeat an attempt from its materials, to see whether the same files come out
//! (docs/adr/0047).

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::side_runs::{side_job, side_run};
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::queue::{NodeProfile, PoolOffer};
use crate::{
    Amount, ArtifactEntry, AttemptId, Authority, ClusterState, Concurrency, Job, JobDefinition, JobId,
    JobView, KeyTarget, Material, MaterialKind, Materials, Outcome, Refusal, Reply, Requirements, Right, Run,
    RunId, RunKind, Subject, limits,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rebuild {
    /// Whether it gets the secrets, the environment and the permissions of the job.
    pub has_secrets: bool,
    /// None until it has succeeded and the leader has compared its files.
    pub files: Option<FileCounts>,
}

/// How the files of two attempts compare.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileCounts {
    pub same: u64,
    /// Includes files that only one attempt has.
    pub different: u64,
}

impl FileCounts {
    #[must_use]
    pub fn is_reproduced(self) -> bool {
        self.different == 0 && self.same > 0
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildJob {
    /// Id of the new run.
    pub id: RunId,
    pub job: JobId,
    /// Must be true for a job that may deploy.
    pub with_secrets: bool,
    /// Whether the node that ran the job may also rebuild it.
    pub on_any_node: bool,
    /// None if the job has asked for it.
    pub sender: Option<String>,
    /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
    pub key: String,
}

impl ApplyCommand for RebuildJob {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.job.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if self.key.is_empty() {
            return context.rebuild(self);
        }
        if self.key.len() > limits::MAX_KEY_BYTES {
            return Err(invalid(
                "Idempotency-Key",
                format!("it has more than {} bytes", limits::MAX_KEY_BYTES),
            ));
        }
        let (stored, mut request): (Arc<str>, _) = (format!("rebuild:{}", self.key).into(), [0; 32]);
        request[..16].copy_from_slice(&self.job.run.0.to_be_bytes());
        request[16..18].copy_from_slice(&self.job.index.to_be_bytes());
        request[18..20].copy_from_slice(&[self.with_secrets.into(), self.on_any_node.into()]);
        if let Some(reply) = context.find_run_by_key(&stored, &self.key, request)? {
            return Ok(reply);
        }
        let reply = context.rebuild(self)?;
        context.remember_key(stored, KeyTarget::Run(self.id), request);
        Ok(reply)
    }
}

fn refused(job: &Job, why: impl Into<String>) -> Refusal {
    Refusal::NotRebuildable { job: job.key.to_string(), why: why.into() }
}

impl ApplyContext<'_> {
    fn rebuild(&mut self, request: &RebuildJob) -> ApplyResult {
        let (state, id) = (&*self.state, request.id);
        let (origin, run, job) = state.check_rebuildable(request.job)?;
        if let Some(what) = state.deployment_rights(origin).filter(|_| !request.with_secrets) {
            return Err(refused(
                job,
                format!(
                    "it may deploy, because it has {what}. To run it with them again, use `troupe rebuild --with-secrets`"
                ),
            ));
        }
        if state.runs.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("making the run {id}") });
        }
        state.check_open_limits(run.repo, 1)?;
        // A rebuild that may deploy waits for other deployments, and cancels none.
        let in_turn = |of: Option<&Concurrency>| {
            let of = of.filter(|_| request.with_secrets)?;
            Some(Arc::new(Concurrency { cancel_in_progress: false, queue_all: true, ..of.clone() }))
        };
        let groups = Vec::from_iter(
            state
                .job_and_enclosing_groups(origin.job)
                .filter_map(|id| state.jobs.get(&id)?.concurrency.as_deref()),
        );
        if request.with_secrets && groups.len() > 1 {
            return Err(refused(
                job,
                "it has a concurrency group inside that of a calling job, and a rebuild can wait for only one",
            ));
        }
        let repo = run.repo.and_then(|repo| state.repos.get(&repo));
        let mut new_job = JobDefinition {
            environment: job.environment.clone(),
            concurrency: in_turn(groups.first().copied()),
            closed_pools: state.policy().closed_pools(repo.map(|repo| &repo.name)).into(),
            ..side_job(job)
        };
        if !request.on_any_node {
            state.require_other_node(job, &mut new_job)?;
        }
        let new_run = RunKind {
            rerun_by: request.sender.as_deref().map(Arc::from),
            concurrency: in_turn(run.concurrency.as_deref()),
            ..side_run(run, format!("Rebuild of {}", job.name))
        };
        let number = run.number;
        self.state.rebuild_origins.insert(id, origin);
        self.state.rebuilds.insert((origin, id), Rebuild { has_secrets: request.with_secrets, files: None });
        if let Some(by) = self.token {
            self.state.askers.insert(id, by);
        }
        self.create_side_run(id, origin.job, new_run, new_job);
        Ok(Reply::Run { id, number, duplicate: false })
    }

    /// Rebuilds an attempt that has succeeded and asks for it, or warns why not.
    pub(super) fn queue_rebuild(&mut self, attempt: AttemptId) {
        let succeeded =
            self.state.attempts.get(&attempt).filter(|one| one.outcome == Some(Outcome::Succeeded));
        let Some(id) = succeeded.and_then(|one| one.details.as_ref()?.rebuild) else { return };
        let request = RebuildJob {
            id,
            job: attempt.job,
            with_secrets: false,
            on_any_node: false,
            sender: None,
            key: String::new(),
        };
        if let Err(refusal) = self.rebuild(&request) {
            self.add_warning(attempt.job.run, &format!("x-troupe.reproduce: {refusal}"));
        }
    }

    pub(super) fn conclude_rebuild(&mut self, run: RunId, files: FileCounts) {
        if let Some(origin) = self.state.purpose(run).rebuild_origin() {
            self.state.rebuilds.update(&(origin, run), |rebuild| rebuild.files = Some(files));
        }
    }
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
        Err(refused(job, why))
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

    fn require_other_node(&self, origin: &Job, new: &mut JobDefinition) -> Result<(), Refusal> {
        let Some(name) = self.last_name_of(origin.node) else { return Ok(()) };
        let own = origin.requirements().require.iter().map(|own| format!("({own}) && "));
        let require = format!("{}name != {name}", String::from_iter(own));
        let require = require.parse().map_err(|error| invalid("x-troupe.require", format!("{error}")))?;
        new.requirements = Requirements { require: Some(require), ..origin.requirements().clone() }.stored();
        let wanted = Amount::required_by(new);
        let pools =
            self.pools.iter().flat_map(|(_, pool)| PoolOffer::from_state(self, pool).expected().to_vec());
        let mut nodes =
            self.nodes.iter().map(|(id, node)| NodeProfile::from_state(self, *id, node)).chain(pools);
        if nodes.any(|node| node.mismatch(new, &wanted).is_none()) {
            return Ok(());
        }
        Err(refused(
            origin,
            format!(
                "no node but {name}, which ran it, can take it. To use that node, use `troupe rebuild --any-node`"
            ),
        ))
    }

    /// Returns the runs that rebuild an attempt, oldest first.
    pub fn rebuilds_of(&self, attempt: AttemptId) -> impl Iterator<Item = RunId> {
        let origin = self.original_attempt(attempt);
        self.rebuilds.range((origin, RunId(0))..=(origin, RunId(u128::MAX))).map(|((_, run), _)| *run)
    }

    fn lacks_inputs(&self, attempt: AttemptId) -> bool {
        let (kept, own) = (self.inputs_of(attempt), attempt.job);
        let mut used =
            self.materials(attempt).into_iter().flat_map(|all| all.of_kind(MaterialKind::Artifact));
        used.any(|one| {
            one.resolved.parse().is_ok_and(|by: JobId| by.run == own.run && by != own)
                && !kept.contains_key(&*one.name)
        })
    }
}
