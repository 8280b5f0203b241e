//! Sets and removes the pools that follow the demand.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, truncate_reason};
use crate::limits::{MAX_POOLS, MAX_WORKERS};
use crate::machine_trust::needed_trust;
use crate::{
    Authority, ClusterState, Influence, InfluenceCause, Labels, MachineState, NodeName, Pool, PoolSettings,
    Refusal, Release, Reply, Right, Subject, Timestamp, TrustLevel, check_identifier,
};

/// While a pool has this label, every job of a fork asks for it.
pub const FORKS_LABEL: &str = "troupe-forks";
/// Leaves room for the rest of a machine's name.
const MAX_POOL_NAME_BYTES: usize = 40;
const DAY_SECONDS: u32 = 24 * 3600;

/// Adds a pool, or replaces its settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPool(pub Arc<PoolSettings>);

impl ApplyCommand for PutPool {
    fn since(&self) -> Release {
        if self.0.chosen_trust.is_some() { Release::FOURTH } else { Release::THIRD }
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (state, name) = (&mut *context.state, self.0.name());
        self.0.check()?;
        match state.pools.get(name) {
            Some(old) if old.settings.provider != self.0.provider => {
                state.check_no_machines(name, "another provider")?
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

impl PoolSettings {
    fn check(&self) -> Result<(), Refusal> {
        if self.name().len() > MAX_POOL_NAME_BYTES || self.name().parse::<NodeName>().is_err() {
            return Err(invalid(
                "the pool's name",
                format!("use 1 to {MAX_POOL_NAME_BYTES} characters of a-z, 0-9 and -"),
            ));
        }
        self.properties.check().map_err(|why| invalid("the pool", why))?;
        self.provider
            .iter()
            .try_for_each(|name| check_identifier("provider", name))
            .map_err(|why| invalid("provider", why))?;
        if self.is_single_job && self.provider.is_none() {
            return Err(invalid("single_job", "name a provider, which deletes each machine after its job"));
        }
        if self.is_single_job && self.capacity.slots > 1 {
            return Err(invalid("slots", "a machine for a single job has 1 slot"));
        }
        if *self.chosen_trust == Some(TrustLevel::OutsideEvent) {
            return Err(invalid(
                "trust",
                "outside events get the secrets of a protected ref; use protected_ref",
            ));
        }
        let ranges = [
            ("max", self.max, 0, MAX_WORKERS as u32),
            ("min", self.min, 0, self.max),
            ("slots", self.capacity.slots.into(), 1, 1024),
            ("cpu_millis", self.capacity.resources.cpu_millis, 100, 4_096_000),
            ("memory_mib", self.capacity.resources.memory_mib, 16, 1 << 26),
            ("cooldown_seconds", self.cooldown_seconds, 0, DAY_SECONDS),
            ("idle_seconds", self.idle_seconds, 1, DAY_SECONDS),
            ("start_seconds", self.start_seconds, 1, DAY_SECONDS),
        ];
        let wrong = ranges.into_iter().find(|(_, value, from, to)| !(from..=to).contains(&value));
        wrong.map_or(Ok(()), |(field, value, from, to)| {
            Err(invalid(field, format!("it is {value}, expected {from} to {to}")))
        })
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
        context.state.check_no_machines(&self.name, "removing the pool")?;
        let removed = context.state.pools.remove(&self.name).ok_or_else(|| not_found("pool", &self.name))?;
        context.follow_pool_trust(&self.name, removed.settings.trust());
        context.state.remove_runner_images(|key| key.pool.as_ref() == Some(&self.name));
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
        if level == old || !self.has_release_0_4() {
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

impl ClusterState {
    fn check_no_machines(&self, pool: &str, wanted: &str) -> Result<(), Refusal> {
        match self.machines_of(pool).next() {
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

    /// Returns the labels of each node, and of the workers that each pool can get.
    pub fn offered_labels(&self) -> impl Iterator<Item = &Labels> {
        let of_pools = self.pools.iter().map(|(_, pool)| &pool.settings.labels);
        of_pools.chain(self.nodes.iter().map(|(_, node)| &node.labels))
    }
}
