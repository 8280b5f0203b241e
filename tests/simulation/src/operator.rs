//! Simulates the cluster's operator: removes lost nodes, admits new ones, and transfers leadership.
//!
//! Repeats each action until the state shows that it succeeded, as a person would.

use std::sync::Arc;

use clock::Clock;
use domain::{NodeId, Reply, Timestamp, TokenId};
use raft_store::{Bearer, Store};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use sha2::{Digest, Sha256};
use state_machine::Command;

use crate::counts::Counts;
use crate::network::SimNetwork;
use crate::node::{ADMIN, SimNode, Slot, leave, take};

/// The interval between two checks in milliseconds.
const INTERVAL: u64 = 400;
/// The lifetime of a join token in milliseconds.
const TOKEN: u64 = 3_600_000;

/// An action in progress, and the process that carries it out.
#[derive(Debug)]
struct Work {
    node: usize,
    life: u64,
    done: Slot<()>,
}

#[derive(Debug)]
pub struct Operator {
    rng: SmallRng,
    next: u64,
    work: Option<Work>,
    tokens: u64,
    counts: Counts,
}

impl Operator {
    #[must_use]
    pub fn new(seed: u64, counts: Counts) -> Self {
        Self { rng: SmallRng::seed_from_u64(seed), next: 0, work: None, tokens: 0, counts }
    }

    /// Checks the nodes and starts the next action if one is needed.
    pub fn step(&mut self, now: u64, nodes: &mut [SimNode]) {
        if now < self.next {
            return;
        }
        self.next = now + INTERVAL;
        self.learn(nodes);
        let ended = |work: &Work| {
            let life = nodes[work.node].process.as_ref().map(|process| process.life);
            take(&work.done).is_some() || life != Some(work.life)
        };
        if self.work.as_ref().is_some_and(|work| !ended(work)) {
            return;
        }
        self.work = None;
        let lost = nodes.iter().find_map(|node| node.lost);
        let outside = nodes.iter().find(|node| node.outside && node.store().is_some());
        match (lost, outside.and_then(|node| Some((node.index, node.id?)))) {
            (Some(id), _) => self.at_some_node(nodes, |store, done| async move {
                // Ignore the result: the state shows whether it succeeded.
                drop(store.on_behalf_of(&ADMIN).remove_member(id).await);
                leave(&done, ());
            }),
            (None, Some((index, id))) => {
                self.tokens += 1;
                let number = self.tokens;
                let at = nodes[index].clock.now();
                self.at_some_node(nodes, move |store, done| async move {
                    drop(let_in(&store, index, id, number, at).await);
                    leave(&done, ());
                });
            }
            (None, None) => {}
        }
    }

    /// Transfers leadership to a random node, or lets the leader choose.
    pub fn transfer(&mut self, nodes: &[SimNode]) -> bool {
        let Some(from) = self.choose(nodes) else { return false };
        let to =
            if self.rng.random_bool(0.5) { None } else { nodes[self.rng.random_range(0..nodes.len())].id };
        let counts = self.counts.clone();
        if let Some(store) = nodes[from].store().cloned() {
            nodes[from].spawn(async move {
                if store.on_behalf_of(&ADMIN).transfer_leader(to).await.is_ok() {
                    counts.add("leadership handed over");
                }
            });
        }
        true
    }

    /// Checks the nodes' states for actions that have succeeded.
    fn learn(&mut self, nodes: &mut [SimNode]) {
        let stores: Vec<Store> = nodes.iter().filter_map(|node| node.store().cloned()).collect();
        let any = |test: &dyn Fn(&Store) -> bool| stores.iter().any(test);
        for node in nodes {
            if let Some(id) = node.lost
                && any(&|store| store.state().removed.contains(&id))
            {
                self.counts.add("member removed");
                node.lost = None;
            }
            if let Some(id) = node.id.filter(|_| node.outside && node.store().is_some())
                && any(&|store| store.state().admitted.contains(&id))
            {
                let cluster = stores.iter().find_map(|store| store.state().cluster);
                // If the disk fails, this is repeated at the next check.
                if cluster.is_some_and(|cluster| node.mark(cluster).is_ok()) {
                    self.counts.add("member let in");
                    node.outside = false;
                    node.let_in = true;
                }
            }
        }
    }

    fn choose(&mut self, nodes: &[SimNode]) -> Option<usize> {
        let begun = |node: &&SimNode| node.store().is_some_and(|store| store.state().cluster.is_some());
        let able: Vec<usize> = nodes.iter().filter(begun).map(|node| node.index).collect();
        (!able.is_empty()).then(|| able[self.rng.random_range(0..able.len())])
    }

    fn at_some_node<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        nodes: &[SimNode],
        work: impl FnOnce(Store, Slot<()>) -> F,
    ) {
        let Some(node) = self.choose(nodes) else { return };
        let Some((store, life)) =
            nodes[node].store().cloned().zip(nodes[node].process.as_ref().map(|p| p.life))
        else {
            return;
        };
        let done = Slot::default();
        nodes[node].spawn(work(store, Arc::clone(&done)));
        self.work = Some(Work { node, life, done });
    }
}

async fn let_in(store: &Store, index: usize, node: NodeId, number: u64, at: Timestamp) -> Option<Reply> {
    let secret = format!("join {number}");
    let hash = Sha256::digest(&secret).into();
    let token = Command::from(state_machine::CreateJoinToken {
        id: TokenId(u128::from(number)),
        name: format!("token {number}"),
        hash,
        expires_at: at.plus_millis(TOKEN),
    });
    store.on_behalf_of(&ADMIN).propose(token).await.ok()?;
    let join = Command::from(state_machine::Join {
        token_hash: hash,
        node,
        name: SimNetwork::name(index).parse().ok()?,
        cluster_addr: SimNetwork::addr(index),
        request: hash,
    });
    store.on_behalf_of(&Bearer::new(&secret)).propose(join).await.ok().map(|committed| committed.reply)
}
