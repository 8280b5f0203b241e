//! Lets one node hang for good, and checks that the others make progress.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{PROOF_INTERVAL, ProofState, Task, TaskBoard, TaskEvent, TaskHost};
use raft_store::Store;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use tokio::time::Instant;

use crate::fleet::registration;
use crate::node::{SimNode, Slot, leave, take};
use crate::world::World;

/// The time in which the cluster must have worked around a hang, in milliseconds.
const WORK_AROUND: u64 = 30_000;
/// A hang lasts at least this long, so that a proof which is wrongly overdue shows too.
const SHORTEST_HANG: u64 = 15_000;
/// Half of the longest round trip that must work, which is half of the election timeout.
const FAR_MILLIS: u64 = 75;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hang {
    StalledDisk,
    /// Nothing reaches the node. What it sends arrives.
    Deaf,
    /// Large parcels to the node are lost.
    Narrow,
    /// The node works, but is far away. A near node then dies.
    Far,
}

const HANGS: [Hang; 4] = [Hang::StalledDisk, Hang::Deaf, Hang::Narrow, Hang::Far];

#[derive(Debug)]
struct RuntimeClock(Instant);

impl TaskHost for RuntimeClock {
    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    fn log(&self, _: Task, _: &str, _: TaskEvent<'_>) {}
}

/// Returns a board that tells the time of the current runtime.
pub fn new_board() -> TaskBoard {
    TaskBoard::new(Arc::new(RuntimeClock(Instant::now())))
}

pub fn has_overdue_proof(tasks: &TaskBoard) -> bool {
    tasks.proofs().iter().any(|(_, state)| *state >= ProofState::Overdue)
}

/// Does what the health monitor of a whole node does.
pub async fn step_down_when_unfit(store: &Store, tasks: &TaskBoard) -> Infallible {
    loop {
        tokio::time::sleep(PROOF_INTERVAL).await;
        if has_overdue_proof(tasks) && store.is_leader() {
            drop(store.step_down(&BTreeSet::new()).await);
        }
    }
}

/// Writes through one node, again and again until a write is acknowledged.
fn write_through(node: &SimNode) -> Slot<()> {
    let written = Slot::default();
    let Some((store, id)) = node.store().cloned().zip(node.id) else { return written };

    let result = Arc::clone(&written);
    node.spawn(async move {
        let members = store.known_members();
        let Some(name) = members.iter().find(|member| member.id == id).and_then(|me| me.name.parse().ok())
        else {
            return;
        };
        let command = registration(id, &name, "");
        while store.propose(command.clone()).await.is_err() {}
        leave(&result, ());
    });
    written
}

impl World {
    pub(crate) fn live_with_hang(&mut self, rng: &mut SmallRng) -> Result<(), String> {
        let all = Vec::from_iter(0..self.nodes.len());
        self.write_through_each(&all, self.now + WORK_AROUND)?;

        let leads =
            |index: &usize| self.nodes[*index].store().is_some_and(|store| store.leadership().borrow().is_me);
        let hits_leader = rng.random_bool(0.5);
        let Some(hit) = all.iter().copied().find(|index| leads(index) == hits_leader) else { return Ok(()) };
        let hang = *HANGS.choose(rng).expect("the list is not empty");
        let role = if hits_leader { "leader" } else { "follower" };
        self.trace.say(self.now, &format!("n{hit} hangs: {hang:?}"));
        self.counts.add(&format!("hang: {hang:?} {role}"));

        let began = self.now;
        let mut sound = Vec::from_iter(all.into_iter().filter(|index| *index != hit));
        self.begin_hang(hang, hit, &sound);
        self.wait_until(began + WORK_AROUND, "the hang has lasted", |world| {
            world.now >= began + SHORTEST_HANG
        })?;

        if hang == Hang::Far {
            // The far node must now be part of every quorum.
            for near in sound.split_off(sound.len() / 2) {
                self.nodes[near].kill(&self.network);
                self.nodes[near].down_until = u64::MAX;
            }
            sound.push(hit);
        }

        let deadline = began + WORK_AROUND;
        self.wait_until(deadline, "just the node that hangs is unready", |world| {
            world.nodes.iter().all(|node| node.is_unready() != sound.contains(&node.index))
        })?;
        self.write_through_each(&sound, deadline)
    }

    fn begin_hang(&self, hang: Hang, hit: usize, others: &[usize]) {
        for other in others.iter().copied() {
            match hang {
                Hang::StalledDisk => self.nodes[hit].disk.set_stalled(true),
                Hang::Deaf => self.network.cut(other, hit),
                Hang::Narrow => self.network.narrow(other, hit),
                Hang::Far => {
                    self.network.slow(other, hit, (FAR_MILLIS, FAR_MILLIS));
                    self.network.slow(hit, other, (FAR_MILLIS, FAR_MILLIS));
                }
            }
        }
    }

    fn write_through_each(&mut self, nodes: &[usize], deadline: u64) -> Result<(), String> {
        let mut open = Vec::from_iter(nodes.iter().map(|index| write_through(&self.nodes[*index])));
        self.wait_until(deadline, "each sound node has made a change", |_| {
            open.retain(|written| take(written).is_none());
            open.is_empty()
        })
    }

    fn wait_until(
        &mut self,
        deadline: u64,
        what: &str,
        mut holds: impl FnMut(&Self) -> bool,
    ) -> Result<(), String> {
        while !holds(self) {
            if self.now > deadline {
                return Err(format!("it does not come true in time that {what}:\n{}", self.describe_nodes()));
            }
            self.step(false)?;
        }
        Ok(())
    }
}
