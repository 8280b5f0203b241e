//! Publishes the demand of pools, and has their providers carry out what the [`Scaler`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::PoolDemand;
use common::tasks::Task;
use domain::{MachineState, NodeId, NodeName, PoolSettings, Reply, Timestamp};
use futures::FutureExt as _;
use futures::future::join_all;
use metrics::{counter, gauge};
use planner::{Demand, Growth, Scaler, machine_name};
use ractor::ActorProcessingErr;
use raft_store::JoinTicket;
use state_machine::{AddMachines, Command, ForgetMachine, ReportPool, RetireMachine};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, sleep};
use tokio_util::sync::CancellationToken;

use crate::fitness::Obstacle;
use crate::gateway::{Answer, Request};
use crate::leader::LeaderContext;
use crate::metrics::{
    POOL_MACHINES_ADDED, POOL_MACHINES_UNUSED, POOL_NODES, POOL_PROVIDER_FAILURES, POOL_UNMET_JOBS,
    POOL_WANTED_NODES, start_pool_at_zero,
};
use crate::providers::PoolProvider;

const INTERVAL: Duration = Duration::from_secs(1);
/// Without pools that follow it, the demand is only a metric.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two lists of a pool, and before a failed deletion is repeated.
const PROVIDER_INTERVAL: Duration = Duration::from_secs(15);
const MAX_CALLS_PER_POOL: usize = 16;

enum Finished {
    Create(NodeName),
    Delete(NodeName),
    FailedDelete(NodeName),
    /// With the time at which the provider was asked. None if it has failed.
    List(Arc<PoolSettings>, Option<(Timestamp, BTreeSet<NodeName>)>),
}

struct Pools {
    queue: LeaderContext,
    scaler: Scaler,
    calls: JoinSet<Finished>,
    /// Machines with a call under way. A deletion must not overtake the creation.
    busy: BTreeSet<NodeName>,
    created_at: BTreeMap<NodeName, Timestamp>,
    /// When each pool's last list arrived. None while one is under way.
    listed_at: BTreeMap<String, Option<Instant>>,
    permits: BTreeMap<String, Arc<Semaphore>>,
    gauges: Gauges,
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let (scaler, calls, busy, created_at, listed_at, permits, gauges) = Default::default();
    let pools = Pools { queue, scaler, calls, busy, created_at, listed_at, permits, gauges };
    stop.run_until_cancelled(pools.run()).await.unwrap_or(Ok(()))
}

impl Pools {
    async fn run(mut self) -> Result<(), ActorProcessingErr> {
        let mut tick = tokio::time::interval(INTERVAL);
        let mut last = Instant::now();
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(finished) = self.calls.join_next() => self.finish(finished?).await,
                now = tick.tick() => if !self.queue.replica.state().pools.is_empty() || now >= last + METRICS_INTERVAL {
                    last = now;
                    self.scale().await?;
                },
            }
        }
    }

    async fn scale(&mut self) -> Result<(), ActorProcessingErr> {
        let state = self.queue.replica.state();
        let absences = self.queue.leases.with_table(|table, now| table.unavailable_nodes(&state, now));
        let now = self.now();
        let (demand, state) =
            tokio::task::spawn_blocking(move || (planner::demand(&state, &absences, now), state)).await?;
        self.gauges.record(&demand);
        let shrinking = self.scaler.shrink(&state, &demand, now);
        join_all(shrinking.into_iter().map(|command| shrink(&self.queue, command))).await;
        for growth in demand.growth(&state, now) {
            self.grow(growth).await;
        }
        let state = self.queue.replica.state();
        self.created_at.retain(|name, _| state.machines.contains(name));
        // A time in the future is from a clock that has been corrected since.
        self.created_at.values_mut().for_each(|at| *at = now.min(*at));
        for (name, machine) in
            state.machines.iter().filter(|(_, machine)| machine.state == MachineState::Deleting)
        {
            self.delete(&machine.settings, name.clone());
        }
        for (name, pool) in state.pools.iter().filter(|(_, pool)| pool.settings.provider.is_some()) {
            if self
                .listed_at
                .get(name)
                .is_none_or(|at| at.is_some_and(|at| at.elapsed() >= PROVIDER_INTERVAL))
            {
                self.list(&pool.settings);
            }
        }
        Ok(())
    }

    /// Only the leader that has recorded a machine knows its token, so no other can create it again.
    async fn grow(&mut self, Growth { pool, counted, machines }: Growth) {
        let Some(identity) = &self.queue.options.providers.identity else { return };
        let state = self.queue.replica.state();
        let mut peers = Vec::from_iter(state.peers().map(|(_, peer)| peer));
        let new = Vec::from_iter((0..machines).filter_map(|_| {
            peers.sort_by_cached_key(|peer| (peer.lost, rand::random::<u32>()));
            let addrs = peers.iter().map(|peer| peer.cluster_addr.clone());
            Some((
                machine_name(&pool, rand::random())?,
                JoinTicket::new(rand::random(), identity.ca_fingerprint(), addrs).for_workers(),
            ))
        }));
        let machines = new.iter().map(|(name, ticket)| (name.clone(), ticket.hash())).collect();
        commit(&self.queue, AddMachines { pool, counted, machines }.into()).await;
        let state = self.queue.replica.state();
        for (name, ticket) in new {
            let Some(machine) =
                state.machines.get(&name).filter(|machine| machine.token_hash == ticket.hash())
            else {
                continue;
            };
            tracing::info!(machine = %name, "creating a machine");
            counter!(POOL_MACHINES_ADDED, "pool" => machine.settings.name().clone()).increment(1);
            self.busy.insert(name.clone());
            self.call(&machine.settings, |queue, provider| async move {
                // It may have been retired while this call waited for its turn.
                let is_wanted = queue
                    .replica
                    .state()
                    .machines
                    .get(&name)
                    .is_some_and(|machine| machine.state == MachineState::Starting);
                if is_wanted && let Err(error) = provider.create(&name, &ticket.to_string()).await {
                    count_failure(&provider);
                    let failure = Some(error.to_string());
                    commit(&queue, RetireMachine { name: name.clone(), failure }.into()).await;
                }
                Finished::Create(name)
            });
        }
    }

    fn delete(&mut self, pool: &Arc<PoolSettings>, name: NodeName) {
        if !self.busy.insert(name.clone()) {
            return;
        }
        tracing::info!(machine = %name, "deleting a machine");
        self.call(pool, |queue, provider| async move {
            match provider.delete(&name).await {
                Ok(()) => _ = commit(&queue, ForgetMachine { name: name.clone() }.into()).await,
                Err(why) => {
                    count_failure(&provider);
                    commit(
                        &queue,
                        ReportPool { pool: provider.pool.name().clone(), why: format!("{name}: {why}") }
                            .into(),
                    )
                    .await;
                    return Finished::FailedDelete(name);
                }
            }
            Finished::Delete(name)
        });
    }

    fn list(&mut self, pool: &Arc<PoolSettings>) {
        self.listed_at.insert(pool.name().clone(), None);
        let asked = self.now();
        self.call(pool, move |queue, provider| async move {
            let listed = match provider.list().await {
                // A deposed leader would take its successor's machines for strays.
                Ok(names) => queue.replica.confirm().await.is_ok().then_some((asked, names)),
                Err(error) => {
                    count_failure(&provider);
                    let why = error.to_string();
                    commit(&queue, ReportPool { pool: provider.pool.name().clone(), why }.into()).await;
                    None
                }
            };
            Finished::List(provider.pool, listed)
        });
    }

    async fn finish(&mut self, finished: Finished) {
        match finished {
            Finished::Create(name) => {
                self.busy.remove(&name);
                self.created_at.insert(name, self.now());
            }
            Finished::Delete(name) => drop(self.busy.remove(&name)),
            Finished::FailedDelete(name) => {
                drop(self.calls.spawn(sleep(PROVIDER_INTERVAL).map(|()| Finished::Delete(name))))
            }
            Finished::List(pool, listed) => {
                self.listed_at.insert(pool.name().clone(), Some(Instant::now()));
                let (Some((asked, names)), state) = (listed, self.queue.replica.state()) else { return };
                planner::stray_machines(&state, pool.name(), &names)
                    .into_iter()
                    .for_each(|name| self.delete(&pool, name));
                let created_at = |name: &NodeName| {
                    if self.busy.contains(name) { Some(asked) } else { self.created_at.get(name).copied() }
                };
                let unlisted = planner::unlisted_machines(&state, pool.name(), &names, asked, created_at);
                join_all(unlisted.into_iter().map(|retire| commit(&self.queue, retire.into()))).await;
            }
        }
    }

    fn call<F: Future<Output = Finished> + Send + 'static>(
        &mut self,
        pool: &Arc<PoolSettings>,
        call: impl FnOnce(LeaderContext, PoolProvider) -> F,
    ) {
        let providers = self.queue.options.providers.clone();
        let cluster = self.queue.replica.state().cluster;
        let call = call(self.queue.clone(), PoolProvider { providers, cluster, pool: Arc::clone(pool) });
        let permits = Arc::clone(
            self.permits
                .entry(pool.name().clone())
                .or_insert_with(|| Semaphore::new(MAX_CALLS_PER_POOL).into()),
        );
        self.calls.spawn(async move {
            let _permit = permits.acquire().await;
            call.await
        });
    }

    fn now(&self) -> Timestamp {
        clock::now().max(self.queue.replica.state().now)
    }
}

fn count_failure(provider: &PoolProvider) {
    counter!(POOL_PROVIDER_FAILURES, "pool" => provider.pool.name().clone()).increment(1);
}

/// Commits one of the scaler's commands.
async fn shrink(queue: &LeaderContext, mut command: Command) {
    let state = queue.replica.state();
    let mut unused_in = None;
    if let Command::RetireMachine(RetireMachine { name, failure }) = &mut command
        && let Some(machine) = state.machines.get(name)
    {
        if let (MachineState::Joined(worker), Some(failure)) = (machine.state, failure)
            && let Some(obstacle) = obstacle_of(queue, worker).await
        {
            // The machine's own log is about to be deleted with it.
            *failure = format!("{failure}: {obstacle}");
        }
        let is_busy =
            matches!(machine.state, MachineState::Joined(id) if state.held_jobs(id).next().is_some());
        unused_in = (!is_busy && !state.has_worked(machine)).then(|| machine.settings.name().clone());
    }
    if commit(queue, command).await
        && let Some(pool) = unused_in
    {
        counter!(POOL_MACHINES_UNUSED, "pool" => pool).increment(1);
    }
}

/// Asks a worker's peer why the worker cannot work. None if it can, or the peer does not answer.
async fn obstacle_of(queue: &LeaderContext, worker: NodeId) -> Option<Obstacle> {
    let peer = queue.replica.state().peer_of(worker)?;
    let Ok(Answer::Checkup(checkup)) = queue.gateway.call(peer, Request::Checkup).await else { return None };
    checkup
        .workers
        .obstacles
        .into_iter()
        .find(|(id, obstacle)| *id == worker && obstacle.makes_unfit())
        .map(|(_, obstacle)| obstacle)
}

/// Returns whether the command is known to be applied. A later round decides again whatever fails.
async fn commit(queue: &LeaderContext, command: Command) -> bool {
    match &command {
        Command::RetireMachine(RetireMachine { name, failure: Some(why) }) => {
            tracing::warn!(machine = %name, why, "a machine has failed")
        }
        Command::ReportPool(ReportPool { pool, why }) => tracing::warn!(pool, why, "a provider has failed"),
        _ => {}
    }
    match queue.propose(Task::Pools, command).await {
        Ok(Reply::Done) => true,
        answer => {
            tracing::debug!(?answer, "cannot change a pool now");
            false
        }
    }
}

/// The pools with recorded gauges. They go to zero when the pool or the leadership ends.
#[derive(Default)]
struct Gauges(BTreeSet<String>);

impl Gauges {
    fn record(&mut self, demand: &Demand) {
        self.0.extend(demand.pools.keys().cloned());
        for pool in &self.0 {
            start_pool_at_zero(pool);
            let PoolDemand { nodes, unmet_jobs, wanted, .. } =
                demand.pools.get(pool).copied().unwrap_or_default();
            for (name, value) in
                [(POOL_NODES, nodes), (POOL_UNMET_JOBS, unmet_jobs), (POOL_WANTED_NODES, wanted)]
            {
                gauge!(name, "pool" => pool.clone()).set(value);
            }
        }
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.record(&Demand::default());
    }
}
