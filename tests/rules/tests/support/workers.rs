//! Pools, workers and their tokens. A worker's number gives its id, its name and its request.

use std::sync::Arc;

use domain::{
    BootId, Capacity, Labels, NewJob, NodeId, NodeName, NodeProperties, PoolSettings, Requirements,
    Resources, Retry, Timestamp, TokenId, WorkerGrant,
};
use state_machine::{
    AddMachines, AnnounceTraits, CreateJoinToken, CreateWorkerToken, Join, NodeRegistration, PutPool,
};

use super::{Cluster, START, node_facts};

/// An elastic pool whose workers have the labels `cloud` and `name`.
pub fn pool(name: &str, slots: u16) -> PoolSettings {
    PoolSettings {
        provider: Some("cloud".to_owned()),
        min: 0,
        max: 10,
        labels: Labels::from_iter(["cloud", name]),
        capacity: Capacity { resources: Resources { cpu_millis: 64_000, memory_mib: 64_000 }, slots },
        properties: Arc::new(NodeProperties { pool: name.to_owned(), ..Default::default() }),
        is_single_job: false,
        cooldown_seconds: 0,
        idle_seconds: 300,
        start_seconds: 600,
        chosen_trust: None.into(),
    }
}

pub fn job_for(label: &str) -> NewJob {
    NewJob { labels: Labels::from_iter([label]), retry: Retry::only_on_loss(5), ..NewJob::named("job") }
}

pub fn job_requiring(label: &str, expression: &str) -> NewJob {
    let require = Some(expression.parse().expect("a good expression"));
    NewJob { requirements: Requirements { require, ..Default::default() }.stored(), ..job_for(label) }
}

pub fn name(number: u64) -> NodeName {
    format!("n{number}").parse().expect("a good name")
}

pub fn hash(number: u64) -> [u8; 32] {
    std::array::from_fn(|at| number.to_be_bytes()[at % 8])
}

/// Expires an hour after [`START`].
pub fn worker_token(number: u64, pool: &str, is_reusable: bool) -> CreateWorkerToken {
    let id = TokenId(number.into());
    let expires_at = Timestamp(START + 3_600_000);
    CreateWorkerToken {
        token: CreateJoinToken { id, name: "workers".to_owned(), hash: hash(number), expires_at },
        grant: WorkerGrant { pool: pool.to_owned(), is_reusable },
    }
}

pub fn join(node: u64, token: u64) -> Join {
    let token_hash = hash(token);
    let request = hash(node);
    Join { token_hash, node: NodeId(node), name: name(node), cluster_addr: String::new(), request }
}

pub fn registration(node: u64, offer: &PoolSettings) -> NodeRegistration {
    NodeRegistration { labels: offer.labels.clone(), capacity: offer.capacity, ..node_facts(node) }
}

pub fn announcement(node: u64, offer: &PoolSettings) -> AnnounceTraits {
    let mut traits = Arc::clone(&offer.properties);
    Arc::make_mut(&mut traits).attributes.insert("os".to_owned(), "linux".to_owned());
    AnnounceTraits { node: NodeId(node), boot: BootId(1), traits }
}

impl Cluster {
    pub fn with_pools(pools: impl IntoIterator<Item = PoolSettings>) -> Self {
        let mut cluster = Self::new();
        pools.into_iter().for_each(|pool| cluster.done(PutPool(pool.into())));
        cluster
    }

    /// Each machine has the token of its own number.
    pub fn add_machines(&mut self, pool: &str, numbers: &[u64]) {
        let machines = numbers.iter().map(|number| (name(*number), hash(*number))).collect();
        self.done(AddMachines { pool: pool.to_owned(), counted: u32::MAX, machines });
    }

    /// Lets a machine join, register and announce what its pool offers.
    pub fn boot(&mut self, number: u64) {
        self.done(join(number, number));
        let offer = self.state.pool_settings_of(NodeId(number)).expect("it has a pool").clone();
        self.register(registration(number, &offer));
        self.done(announcement(number, &offer));
    }

    pub fn place_all(&mut self) {
        for command in self.plan().commands() {
            self.reply(command);
        }
    }
}

pub const PEER: NodeId = NodeId(2);
pub const WORKER: NodeId = NodeId(3);

/// Returns a cluster with a second peer, and a worker in the pool `spot`.
pub fn with_peer_and_worker() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.register(node_facts(PEER.0));
    cluster.done(worker_token(3, "spot", false));
    cluster.done(join(WORKER.0, 3));
    cluster.register(node_facts(WORKER.0));
    cluster
}
