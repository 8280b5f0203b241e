//! Sets and removes the pools that follow the demand.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::MAX_POOLS;
use domain::{
    Capability, Influence, InfluenceCause, MachineState, Pool, PoolSettings, Refusal, Reply, Right, Subject,
    Timestamp, TrustLevel, invalid, needed_trust, not_found,
};
use serde::{Deserialize, Serialize};

use super::runner_images::remove_runner_images;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Adds a pool, or replaces its settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPool(pub Arc<PoolSettings>);

impl ApplyCommand for PutPool {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let name = self.0.name();
        self.0.check()?;
        match state.pools.get(name) {
            Some(old) if old.settings.provider != self.0.provider => {
                check_no_machines(state, name, "another provider")?
            }
            None if state.pools.len() >= MAX_POOLS => {
                return Err(invalid("another pool", format!("the limit is {MAX_POOLS}")));
            }
            _ => {}
        }
        let unchanged = state.pools.get(name).filter(|old| {
            old.settings.provider == self.0.provider && old.settings.has_same_machines(&self.0)
        });
        let pool = Pool {
            settings: Arc::clone(&self.0),
            grown_at: Timestamp(0),
            failed_rounds: 0,
            last_failure: None,
            wasted_rounds: 0.into(),
            wasted_at: Timestamp(0).into(),
            samples: unchanged.map(|old| old.samples.clone()).unwrap_or_default(),
            sampled_at: Timestamp(0).into(),
        };
        let old_trust = state.pool_trust(name);
        state.pools.insert(name.clone(), pool);
        context.follow_pool_trust(name, old_trust);
        Ok(Reply::Done)
    }
}

/// Refused while the pool has machines, because nobody would delete them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePool {
    pub name: String,
    /// Gives up on the machines that are being deleted, for a provider that is broken for good.
    pub is_forced: bool,
}

impl ApplyCommand for RemovePool {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let machines = || context.state.machines_of(&self.name);
        if self.is_forced && machines().all(|(_, machine)| machine.state == MachineState::Deleting) {
            for name in Vec::from_iter(machines().map(|(name, _)| name.clone())) {
                context.state.machines.remove(&name);
            }
        }
        check_no_machines(context.state, &self.name, "removing the pool")?;
        let removed = context.state.pools.remove(&self.name).ok_or_else(|| not_found("pool", &self.name))?;
        context.follow_pool_trust(&self.name, removed.settings.trust());
        remove_runner_images(context.state, |key| key.pool.as_ref() == Some(&self.name));
        super::kept_downloads::remove_downloads(context.state, |key| key.pool() == Some(&self.name));
        Ok(Reply::Done)
    }
}

/// Records that a pool's provider has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportPool {
    pub pool: String,
    pub why: String,
}

impl ApplyCommand for ReportPool {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let failure = (context.state.now, truncate_reason(&self.why));
        let known = context.state.pools.update(&self.pool, |pool| pool.last_failure = Some(failure));
        known.map(|()| Reply::Done).ok_or_else(|| not_found("pool", &self.pool))
    }
}

impl ApplyContext<'_> {
    /// Applies a pool's new level to the jobs that wait, and to those that already run on its machines.
    pub(super) fn follow_pool_trust(&mut self, pool: &str, old: TrustLevel) {
        let level = self.state.pool_trust(pool);
        if level == old || !self.has(Capability::MachineTrust) {
            return;
        }
        self.state.refresh_closed_pools();
        let state = self.state.clone();
        for (&(node, id), ()) in state.held.iter() {
            let Some((run, job)) = state.runs.get(&id.run).zip(state.jobs.get(&id)) else { continue };
            if state.pool_of(node) == pool && level < needed_trust(run, job) {
                let influence = Influence { cause: InfluenceCause::Pool(pool.into()), level };
                self.influence_open_attempt(job.attempt_id(id), [influence]);
            }
        }
    }
}

fn check_no_machines(state: &ClusterState, pool: &str, wanted: &str) -> Result<(), Refusal> {
    match state.machines_of(pool).next() {
        None => Ok(()),
        Some(_) => Err(invalid(
            wanted,
            format!(
                "it has machines; run `troupe pool set {pool} --min 0 --max 0`, and wait until they are gone. If \
                 the provider cannot delete them, then run `troupe pool remove {pool} --force`"
            ),
        )),
    }
}
