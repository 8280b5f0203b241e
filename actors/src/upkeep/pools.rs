//! Grows and shrinks the elastic pools (docs/operations/pools.md), and publishes the demand of all pools as
//! metrics.
//!
//! An *elastic* pool creates and deletes its machines on demand, by calling a *provider*: an operator's
//! command or webhook. To *retire* a machine is to mark it in the state as one to delete.
//!
//! The planner's [`Demand`] and [`Scaler`] decide. This task commits each decision to the replicated state,
//! and only then calls the pool's provider to create or delete the machine. It also asks each provider
//! regularly for a *list* of its machines, to find those that only the provider has (*strays*), and those
//! that only the state has.
//!
//! Calls can take minutes, so they run in the background, and each ends with an [`EndedCall`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::{ClusterState, PoolDemand};
use common::tasks::Task;
use domain::{MachineState, NodeId, NodeName, PoolMachine, PoolSettings, Reply, Timestamp};
use futures::future::join_all;
use metrics::{counter, gauge};
use planner::{Demand, Growth, Scaler, machine_name};
use ractor::ActorProcessingErr;
use raft_store::JoinTicket;
use state_machine::{AddMachines, Command, ForgetMachine, ReportPool, RetireMachine};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::fitness::Obstacle;
use crate::gateway::{Answer, Request};
use crate::leader::LeaderContext;
use crate::metrics::{
    POOL_MACHINES_ADDED, POOL_MACHINES_UNUSED, POOL_NODES, POOL_PROVIDER_FAILURES, POOL_UNMET_JOBS,
    POOL_WANTED_NODES, start_pool_at_zero,
};
use crate::providers::PoolProvider;
use crate::wakeups::ticker;

const SCALING_INTERVAL: Duration = Duration::from_secs(1);
/// In a cluster without elastic pools, the demand is only a metric, and is calculated less often.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two requests for a pool's list, and before a failed deletion is repeated.
const PROVIDER_INTERVAL: Duration = Duration::from_secs(15);
const MAX_CALLS_PER_POOL: usize = 16;

/// A call of a provider that has ended, or the pause that follows a failed deletion.
enum EndedCall {
    /// The creation has succeeded, failed or been skipped.
    Create(NodeName),
    SuccessfulDelete(NodeName),
    FailedDelete(NodeName),
    /// The deletion may now be tried again.
    PauseAfterFailedDelete(NodeName),
    /// The list is None if the call has failed, or this node may no longer lead.
    List(Arc<PoolSettings>, Option<MachineList>),
}

/// The machines that a provider has.
struct MachineList {
    asked_at: Timestamp,
    names: BTreeSet<NodeName>,
}

/// The state of the last request for a pool's list.
enum Listing {
    UnderWay,
    EndedAt(Instant),
}

struct Pools {
    leader: LeaderContext,
    scaler: Scaler,
    calls: JoinSet<EndedCall>,
    /// The machines that get no further call now, because one is under way or a deletion has just failed.
    /// A deletion must not overtake the creation.
    busy: BTreeSet<NodeName>,
    /// When this leader's call to create each machine returned.
    created_at: BTreeMap<NodeName, Timestamp>,
    /// The key is a pool's name.
    listings: BTreeMap<String, Listing>,
    /// Limits the concurrent calls for each pool.
    permits: BTreeMap<String, Arc<Semaphore>>,
    gauges: Gauges,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let pools = Pools {
        leader,
        scaler: Scaler::default(),
        calls: JoinSet::new(),
        busy: BTreeSet::new(),
        created_at: BTreeMap::new(),
        listings: BTreeMap::new(),
        permits: BTreeMap::new(),
        gauges: Gauges::default(),
    };
    stop.run_until_cancelled(pools.run()).await.unwrap_or(Ok(()))
}

impl Pools {
    async fn run(mut self) -> Result<(), ActorProcessingErr> {
        let mut ticker = ticker(SCALING_INTERVAL);
        let mut last_round = Instant::now();

        loop {
            tokio::select! {
                Some(ended) = self.calls.join_next() => self.handle_ended_call(ended?).await,
                now = ticker.tick() => {
                    let has_pools = !self.leader.replica.state().pools.is_empty();
                    if has_pools || now >= last_round + METRICS_INTERVAL {
                        last_round = now;
                        self.scale().await?;
                    }
                }
            }
        }
    }

    /// Runs one round: calculates the demand, commits what follows from it, and starts the calls that are
    /// due.
    async fn scale(&mut self) -> Result<(), ActorProcessingErr> {
        let state = self.leader.replica.state();
        let unavailable_nodes =
            self.leader.leases.with_table(|table, now| table.unavailable_nodes(&state, now));
        let now = self.now();
        let (demand, state) =
            tokio::task::spawn_blocking(move || (planner::demand(&state, &unavailable_nodes, now), state))
                .await?;
        self.gauges.record(&demand);

        let removals = self.scaler.shrink(&state, &demand, now);
        join_all(removals.into_iter().map(|command| commit_removal(&self.leader, command))).await;
        // Before the agreement on a supported release, no job could run on a new machine.
        if state.release.is_supported() {
            for growth in demand.growth(&state, now) {
                self.grow(growth).await;
            }
        }

        let updated = self.leader.replica.state();
        self.created_at.retain(|name, _| updated.machines.contains(name));
        for created_at in self.created_at.values_mut() {
            // A time in the future is from a clock that has been corrected since.
            *created_at = now.min(*created_at);
        }
        self.start_due_calls(&updated);
        Ok(())
    }

    /// Starts the deletions that the state asks for, and the lists that are due.
    fn start_due_calls(&mut self, state: &ClusterState) {
        for (name, machine) in state.machines.iter() {
            if machine.state == MachineState::Deleting {
                self.start_deletion(&machine.settings, name.clone());
            }
        }

        for (name, pool) in state.pools.iter() {
            let is_due = match self.listings.get(name) {
                None => true,
                Some(Listing::UnderWay) => false,
                Some(Listing::EndedAt(at)) => at.elapsed() >= PROVIDER_INTERVAL,
            };
            if is_due && pool.settings.provider.is_some() {
                self.start_listing(&pool.settings);
            }
        }
    }

    /// Records new machines in the state, and starts the calls that create them.
    ///
    /// Creating a machine needs its *ticket*, the secret with which it joins the cluster. The state gets only
    /// the ticket's hash, so no later leader can create the same machine again.
    ///
    /// `counted` is the pool's size when the demand was calculated. The command carries it, so that a pool
    /// which has grown since then does not grow twice for the same demand.
    async fn grow(&mut self, Growth { pool, counted, machines: count }: Growth) {
        let Some(identity) = &self.leader.options.providers.identity else { return };
        let new_machines = names_and_tickets(&self.leader.replica.state(), identity, &pool, count);

        let machines = new_machines.iter().map(|(name, ticket)| (name.clone(), ticket.hash())).collect();
        commit(&self.leader, AddMachines { pool, counted, machines }.into()).await;

        // Go by the state, because a proposal that has failed may still have been applied.
        let state = self.leader.replica.state();
        for (name, ticket) in new_machines {
            let Some(machine) = state.machines.get(&name) else { continue };
            if machine.token_hash != ticket.hash() {
                continue;
            }

            tracing::info!(machine = %name, "creating a machine");
            counter!(POOL_MACHINES_ADDED, "pool" => machine.settings.name().clone()).increment(1);
            self.busy.insert(name.clone());
            self.start_call(&machine.settings, |leader, provider| {
                create_machine(leader, provider, name, ticket)
            });
        }
    }

    /// Does nothing while the machine is busy.
    fn start_deletion(&mut self, pool: &Arc<PoolSettings>, name: NodeName) {
        if !self.busy.insert(name.clone()) {
            return;
        }

        tracing::info!(machine = %name, "deleting a machine");
        self.start_call(pool, |leader, provider| delete_machine(leader, provider, name));
    }

    fn start_listing(&mut self, pool: &Arc<PoolSettings>) {
        self.listings.insert(pool.name().clone(), Listing::UnderWay);
        let asked_at = self.now();
        self.start_call(pool, |leader, provider| list_machines(leader, provider, asked_at));
    }

    /// Spawns a call of a pool's provider. It begins once the pool has room for another call.
    fn start_call<F: Future<Output = EndedCall> + Send + 'static>(
        &mut self,
        pool: &Arc<PoolSettings>,
        make_call: impl FnOnce(LeaderContext, PoolProvider) -> F,
    ) {
        let provider = PoolProvider {
            providers: self.leader.options.providers.clone(),
            cluster: self.leader.replica.state().cluster,
            pool: Arc::clone(pool),
        };
        let call = make_call(self.leader.clone(), provider);

        let entry = self.permits.entry(pool.name().clone());
        let permits = Arc::clone(entry.or_insert_with(|| Arc::new(Semaphore::new(MAX_CALLS_PER_POOL))));
        self.calls.spawn(async move {
            let _permit = permits.acquire().await;
            call.await
        });
    }

    async fn handle_ended_call(&mut self, ended: EndedCall) {
        match ended {
            EndedCall::Create(name) => {
                self.busy.remove(&name);
                self.created_at.insert(name, self.now());
            }
            EndedCall::SuccessfulDelete(name) | EndedCall::PauseAfterFailedDelete(name) => {
                self.busy.remove(&name);
            }
            EndedCall::FailedDelete(name) => {
                // The machine stays busy during the pause, so that its deletion is not repeated at once.
                let pause = sleep(PROVIDER_INTERVAL);
                self.calls.spawn(async move {
                    pause.await;
                    EndedCall::PauseAfterFailedDelete(name)
                });
            }
            EndedCall::List(pool, list) => {
                self.listings.insert(pool.name().clone(), Listing::EndedAt(Instant::now()));
                if let Some(list) = list {
                    self.reconcile(&pool, list).await;
                }
            }
        }
    }

    /// Deletes the machines that only the provider has, and retires those that only the state has.
    async fn reconcile(&mut self, pool: &Arc<PoolSettings>, MachineList { asked_at, names }: MachineList) {
        let state = self.leader.replica.state();
        for stray in planner::stray_machines(&state, pool.name(), &names) {
            self.start_deletion(pool, stray);
        }

        // A provider needs some time to list a new machine, so the planner spares recent ones. A busy machine
        // counts as created at `asked_at`, so that the planner spares it too.
        let created_at = |name: &NodeName| {
            if self.busy.contains(name) { Some(asked_at) } else { self.created_at.get(name).copied() }
        };
        let retirements = planner::unlisted_machines(&state, pool.name(), &names, asked_at, created_at);
        join_all(retirements.into_iter().map(|retire| commit(&self.leader, retire.into()))).await;
    }

    fn now(&self) -> Timestamp {
        clock::now().max(self.leader.replica.state().now)
    }
}

/// Makes up the names of new machines, and the tickets with which they join the cluster.
fn names_and_tickets(
    state: &ClusterState,
    identity: &transport::Identity,
    pool: &str,
    count: u32,
) -> Vec<(NodeName, JoinTicket)> {
    let mut peers = Vec::from_iter(state.peers().map(|(_, peer)| peer));
    let mut machines = Vec::new();
    for _ in 0..count {
        let Some(name) = machine_name(pool, rand::random()) else { continue };

        // Each ticket lists the peers in a random order, with the lost ones last.
        peers.sort_by_cached_key(|peer| (peer.lost, rand::random::<u32>()));
        let addrs = peers.iter().map(|peer| peer.cluster_addr.clone());
        let ticket = JoinTicket::new(rand::random(), identity.ca_fingerprint(), addrs).for_workers();
        machines.push((name, ticket));
    }
    machines
}

async fn create_machine(
    leader: LeaderContext,
    provider: PoolProvider,
    name: NodeName,
    ticket: JoinTicket,
) -> EndedCall {
    // The machine may have been retired while this call waited for its turn.
    let machine_state = leader.replica.state().machines.get(&name).map(|machine| machine.state);
    if machine_state != Some(MachineState::Starting) {
        return EndedCall::Create(name);
    }

    if let Err(error) = provider.create(&name, &ticket.to_string()).await {
        count_failure(&provider);
        let retire = RetireMachine { name: name.clone(), failure: Some(error.to_string()) };
        commit(&leader, retire.into()).await;
    }
    EndedCall::Create(name)
}

async fn delete_machine(leader: LeaderContext, provider: PoolProvider, name: NodeName) -> EndedCall {
    match provider.delete(&name).await {
        Ok(()) => {
            commit(&leader, ForgetMachine { name: name.clone() }.into()).await;
            EndedCall::SuccessfulDelete(name)
        }
        Err(error) => {
            report_failure(&leader, &provider, format!("{name}: {error}")).await;
            EndedCall::FailedDelete(name)
        }
    }
}

async fn list_machines(leader: LeaderContext, provider: PoolProvider, asked_at: Timestamp) -> EndedCall {
    let list = match provider.list().await {
        Ok(names) => {
            // If another node leads by now, this node's state may lack the machines that the new leader has
            // created. They would look like strays, and be deleted.
            let still_leads = leader.replica.confirm().await.is_ok();
            still_leads.then_some(MachineList { asked_at, names })
        }
        Err(error) => {
            report_failure(&leader, &provider, error.to_string()).await;
            None
        }
    };
    EndedCall::List(provider.pool, list)
}

/// Counts a failed call, and records it in the pool's state.
async fn report_failure(leader: &LeaderContext, provider: &PoolProvider, why: String) {
    count_failure(provider);
    commit(leader, ReportPool { pool: provider.pool.name().clone(), why }.into()).await;
}

fn count_failure(provider: &PoolProvider) {
    counter!(POOL_PROVIDER_FAILURES, "pool" => provider.pool.name().clone()).increment(1);
}

/// Commits one of the scaler's commands, which retire machines and remove workers.
async fn commit_removal(leader: &LeaderContext, command: Command) {
    if let Command::RetireMachine(retire) = command {
        retire_machine(leader, retire).await;
    } else {
        commit(leader, command).await;
    }
}

/// Retires a machine for the scaler, and counts it in the metrics if it was never used.
async fn retire_machine(leader: &LeaderContext, RetireMachine { name, failure }: RetireMachine) {
    let state = leader.replica.state();
    let machine = state.machines.get(&name);

    // The machine's own log is about to be deleted with it, so keep what its worker has reported.
    let failure = match (failure, machine.map(|machine| machine.state)) {
        (Some(why), Some(MachineState::Joined(worker))) => Some(with_obstacle(leader, worker, why).await),
        (unchanged, _) => unchanged,
    };
    let is_applied = commit(leader, RetireMachine { name, failure }.into()).await;

    if is_applied && let Some(unused) = machine.filter(|machine| is_unused(&state, machine)) {
        counter!(POOL_MACHINES_UNUSED, "pool" => unused.settings.name().clone()).increment(1);
    }
}

/// Returns whether a machine has no job now, and has not worked before.
fn is_unused(state: &ClusterState, machine: &PoolMachine) -> bool {
    let has_jobs = matches!(machine.state, MachineState::Joined(id) if state.held_jobs(id).next().is_some());
    !has_jobs && !state.has_worked(machine)
}

/// Appends the worker's obstacle to the text of a failure, if the worker has reported one.
async fn with_obstacle(leader: &LeaderContext, worker: NodeId, failure: String) -> String {
    match obstacle_of(leader, worker).await {
        Some(obstacle) => format!("{failure}: {obstacle}"),
        None => failure,
    }
}

/// Asks a worker's peer why the worker cannot work. None if it can, or the peer does not answer.
async fn obstacle_of(leader: &LeaderContext, worker: NodeId) -> Option<Obstacle> {
    let peer = leader.replica.state().peer_of(worker)?;
    let Ok(Answer::Checkup(checkup)) = leader.gateway.call(peer, Request::Checkup).await else { return None };

    let mut obstacles = checkup.workers.obstacles.into_iter();
    let (_, obstacle) = obstacles.find(|(id, obstacle)| *id == worker && obstacle.makes_unfit())?;
    Some(obstacle)
}

/// Proposes a command, and logs any failure that it reports. Returns whether the command is known to be
/// applied. If it is not, a later round decides again.
async fn commit(leader: &LeaderContext, command: Command) -> bool {
    match &command {
        Command::RetireMachine(RetireMachine { name, failure: Some(why) }) => {
            tracing::warn!(machine = %name, why, "a machine has failed")
        }
        Command::ReportPool(ReportPool { pool, why }) => tracing::warn!(pool, why, "a provider has failed"),
        _ => {}
    }

    match leader.propose(Task::Pools, command).await {
        Ok(Reply::Done) => true,
        answer => {
            tracing::debug!(?answer, "cannot change a pool now");
            false
        }
    }
}

/// The pools whose gauges were ever set. The gauges go to zero when the pool or the leadership ends.
#[derive(Default)]
struct Gauges(BTreeSet<String>);

impl Gauges {
    fn record(&mut self, demand: &Demand) {
        self.0.extend(demand.pools.keys().cloned());
        for pool in &self.0 {
            start_pool_at_zero(pool);
            let pool_demand: PoolDemand = demand.pools.get(pool).copied().unwrap_or_default();
            gauge!(POOL_NODES, "pool" => pool.clone()).set(pool_demand.nodes);
            gauge!(POOL_UNMET_JOBS, "pool" => pool.clone()).set(pool_demand.unmet_jobs);
            gauge!(POOL_WANTED_NODES, "pool" => pool.clone()).set(pool_demand.wanted);
        }
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.record(&Demand::default());
    }
}
