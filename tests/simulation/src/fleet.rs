//! Joins, links and removes workers and machines through whichever node believes that it leads.

use std::sync::{Arc, Mutex, PoisonError};

use cluster_state::ClusterState;
use domain::{
    BootId, Capacity, DEFAULT_POOL, Labels, MachineState, NodeId, NodeName, PoolSettings, Release, Reply,
    Resources, TokenId, WorkerGrant,
};
use planner::machine_name;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{Rng, RngExt, SeedableRng};
use state_machine::{
    AddMachines, Command, CreateJoinToken, CreateWorkerToken, ForgetMachine, Join, LinkWorker,
    NodeRegistration, PutPool, RemoveWorker, RetireMachine,
};

use crate::counts::Counts;
use crate::node::SimNode;
use crate::set_up;

/// The pause between two commands in milliseconds.
const INTERVAL: u64 = 25;
const TOKEN: TokenId = TokenId(u128::MAX);
const TOKEN_MILLIS: u64 = 24 * 3_600_000;
const CAPACITY: Capacity = Capacity { resources: Resources { cpu_millis: 1000, memory_mib: 1000 }, slots: 1 };

#[derive(Debug)]
pub struct Fleet {
    rng: SmallRng,
    acknowledged: Arc<Mutex<Vec<Command>>>,
    counts: Counts,
}

impl Fleet {
    pub fn new(seed: u64, counts: Counts) -> Self {
        Self { rng: SmallRng::seed_from_u64(seed), acknowledged: Arc::default(), counts }
    }

    /// Proposes a command if one is due. Does not wait for earlier ones.
    pub fn step(&mut self, now: u64, nodes: &[SimNode]) {
        if !now.is_multiple_of(INTERVAL) {
            return;
        }
        for node in nodes {
            let Some(store) = node.store().filter(|store| store.leadership().borrow().is_me).cloned() else {
                continue;
            };
            let state = store.state();
            if !set_up::is_complete(&state) {
                continue;
            }
            let Some(command) = preparation(&state).or_else(|| self.choose(&state, node.id?)) else {
                continue;
            };
            let acknowledged = Arc::clone(&self.acknowledged);
            node.spawn(async move {
                if store.propose(command.clone()).await.is_ok_and(|committed| committed.reply == Reply::Done)
                {
                    acknowledged.lock().unwrap_or_else(PoisonError::into_inner).push(command);
                }
            });
        }
    }

    fn choose(&mut self, state: &ClusterState, peer: NodeId) -> Option<Command> {
        let number = self.rng.next_u64();
        let worker = state.workers.iter().choose(&mut self.rng);
        let machine = state.machines.iter().choose(&mut self.rng);
        let join = |name, token_hash| Join {
            token_hash,
            node: NodeId(number),
            name,
            cluster_addr: String::new(),
            request: hash(number),
        };
        Some(match self.rng.random_range(0..10) {
            0 | 1 => join(machine_name("own", number)?, state.join_tokens.get(&TOKEN)?.hash).into(),
            2 => registration(*worker?.0, &worker?.1.name, ""),
            3 => LinkWorker { worker: *worker?.0, peer, claim: None.into() }.into(),
            4 => RemoveWorker { node: *worker?.0 }.into(),
            5 | 6 => {
                let machines = vec![(machine_name(DEFAULT_POOL, number)?, hash(number))];
                AddMachines { pool: DEFAULT_POOL.to_owned(), counted: state.machines.len() as u32, machines }
                    .into()
            }
            _ => {
                let (name, machine) = machine.map(|(name, machine)| (name.clone(), machine))?;
                match machine.state {
                    MachineState::Starting => join(name, machine.token_hash).into(),
                    MachineState::Joined(_) => RetireMachine { name, failure: None }.into(),
                    MachineState::Deleting => ForgetMachine { name }.into(),
                }
            }
        })
    }

    /// Checks that the final state shows what was acknowledged.
    pub fn judge(&self, state: &ClusterState) -> Result<(), String> {
        for command in self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let is_kept = match command {
                Command::Join(join) => state.was_worker(join.node),
                Command::LinkWorker(link) => {
                    state.workers.get(&link.worker).is_none_or(|one| one.peer.is_some())
                }
                Command::RemoveWorker(remove) => state.removed.contains(&remove.node),
                Command::RetireMachine(retire) => state.find_member(&retire.name).is_none(),
                Command::ForgetMachine(forget) => !state.machines.contains(&forget.name),
                _ => continue,
            };
            if !is_kept {
                return Err(format!("the final state lacks the acknowledged {command:?}"));
            }
            self.counts.add(&format!("workers: {}", command.name()));
        }
        Ok(())
    }
}

/// Returns the next command that the cluster needs before workers can join.
fn preparation(state: &ClusterState) -> Option<Command> {
    if !state.join_tokens.contains(&TOKEN) {
        let expires_at = state.now.plus_millis(TOKEN_MILLIS);
        let token = CreateJoinToken { id: TOKEN, name: "workers".to_owned(), hash: hash(1), expires_at };
        return Some(
            CreateWorkerToken { token, grant: WorkerGrant { pool: "own".to_owned(), is_reusable: true } }
                .into(),
        );
    }
    state.pools.is_empty().then(|| PutPool(pool().into()).into())
}

fn pool() -> PoolSettings {
    PoolSettings {
        provider: Some("cloud".to_owned()),
        min: 0,
        max: 4,
        labels: Labels::default(),
        capacity: CAPACITY,
        properties: Arc::default(),
        is_single_job: false,
        cooldown_seconds: 0,
        idle_seconds: 1,
        start_seconds: 1,
        chosen_trust: None.into(),
    }
}

pub fn registration(node: NodeId, name: &NodeName, cluster_addr: &str) -> Command {
    Command::RegisterNode(NodeRegistration {
        node,
        name: name.clone(),
        boot: BootId(1),
        cluster_addr: cluster_addr.to_owned(),
        http_addr: String::new(),
        labels: Labels::default(),
        capacity: CAPACITY,
        version: Release::current().to_string(),
    })
}

fn hash(number: u64) -> [u8; 32] {
    std::array::from_fn(|at| number.to_be_bytes()[at % 8])
}
