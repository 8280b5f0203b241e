//! Rebuilds: side runs that repeat an attempt from its materials, to see whether the same files come out
//! (docs/adr/0047).

use std::sync::Arc;

use cluster_state::{ClusterState, NodeProfile, PoolOffer, rebuild_refusal};
use domain::{
    Amount, AttemptId, Concurrency, FileCounts, Job, JobDefinition, JobId, KeyTarget, Outcome, Rebuild,
    Refusal, Reply, Requirements, Right, RunId, RunKind, Subject, invalid, limits,
};
use serde::{Deserialize, Serialize};

use super::side_runs::{side_job, side_run};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        (!self.key.is_empty()).then_some(KeyTarget::Run(self.id))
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
        let stored: Arc<str> = format!("rebuild:{}", self.key).into();
        let mut request = [0; 32];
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

impl ApplyContext<'_> {
    fn rebuild(&mut self, request: &RebuildJob) -> ApplyResult {
        let state = &*self.state;
        let id = request.id;
        let (origin, run, job) = state.check_rebuildable(request.job)?;
        if let Some(what) = state.deployment_rights(origin).filter(|_| !request.with_secrets) {
            return Err(rebuild_refusal(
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
            return Err(rebuild_refusal(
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
            require_other_node(state, job, &mut new_job)?;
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

fn require_other_node(state: &ClusterState, origin: &Job, new: &mut JobDefinition) -> Result<(), Refusal> {
    let Some(name) = state.last_name_of(origin.node) else { return Ok(()) };
    let own = origin.requirements().require.iter().map(|own| format!("({own}) && "));
    let require = format!("{}name != {name}", String::from_iter(own));
    let require = require.parse().map_err(|error| invalid("x-troupe.require", format!("{error}")))?;
    new.requirements = Requirements { require: Some(require), ..origin.requirements().clone() }.stored();
    let wanted = Amount::required_by(new);
    let pools =
        state.pools.iter().flat_map(|(_, pool)| PoolOffer::from_state(state, pool).expected().to_vec());
    let mut nodes =
        state.nodes.iter().map(|(id, node)| NodeProfile::from_state(state, *id, node)).chain(pools);
    if nodes.any(|node| node.mismatch(new, &wanted).is_none()) {
        return Ok(());
    }
    Err(rebuild_refusal(
        origin,
        format!(
            "no node but {name}, which ran it, can take it. To use that node, use `troupe rebuild --any-node`"
        ),
    ))
}
