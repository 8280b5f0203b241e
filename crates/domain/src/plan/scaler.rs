//! Decides when pools get machines, and when they hand them back (docs/adr/0050).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::Backoff;

use super::Demand;
use crate::{
    ClusterState, Command, MachineState, NodeId, NodeName, Pool, RemoveWorker, RetireMachine, Timestamp,
    WorkerKind,
};

/// Most machines that a pool adds in one round.
const MAX_GROWTH: u32 = 100;
/// The pause after a failed round. It doubles with each further one.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));
/// A worker that joined with a reusable token is removed once it is gone for this long.
const EPHEMERAL_MILLIS: u64 = 300_000;
/// A cloud may take this long to list a machine that it has created.
const LISTING_LAG_MILLIS: u64 = 30_000;
const NAME_DIGITS: usize = 10;

/// None if the pool's name is not valid.
#[must_use]
pub fn machine_name(pool: &str, random: u64) -> Option<NodeName> {
    format!("{pool}-{}", &format!("{random:016x}")[16 - NAME_DIGITS..]).parse().ok()
}

/// Asks for [`crate::AddMachines`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Growth {
    pub pool: String,
    pub counted: u32,
    pub machines: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    Busy,
    Idle,
    /// Has no job, although queued ones fit.
    Needed,
    /// Is lost, or has not registered.
    Absent,
}

/// Remembers since when each worker is idle or gone. A new leader starts to count anew, which only delays.
#[derive(Debug, Default)]
pub struct Scaler {
    /// With the worker's number of attempts, which shows jobs that came and went between two looks.
    seen: BTreeMap<NodeId, (Activity, u64, Timestamp)>,
}

impl Pool {
    fn next_growth(&self) -> Timestamp {
        let cooled = self.grown_at.plus_millis(u64::from(self.settings.cooldown_seconds) * 1000);
        let Some(doublings) = self.failed_rounds.checked_sub(1) else { return cooled };
        cooled.max(self.grown_at.plus_millis(BACKOFF.delay(doublings).as_millis() as u64))
    }
}

impl Demand {
    #[must_use]
    pub fn growth(&self, state: &ClusterState, now: Timestamp) -> Vec<Growth> {
        let ready = state
            .pools
            .iter()
            .filter(|(_, pool)| pool.settings.provider.is_some() && pool.next_growth() <= now);
        let all = ready.map(|(name, pool)| {
            let (counted, missing) =
                (state.machines_of(name).count() as u32, self.pools.get(name).map_or(0, |own| own.missing));
            let wanted = missing.max(pool.settings.min.saturating_sub(staying_machines(state, name)));
            let most = state.growth_after_failure(pool, now).unwrap_or(MAX_GROWTH);
            Growth {
                pool: name.clone(),
                counted,
                machines: wanted.min(pool.settings.max.saturating_sub(counted)).min(most),
            }
        });
        all.filter(|growth| growth.machines > 0).collect()
    }
}

fn staying_machines(state: &ClusterState, pool: &str) -> u32 {
    let staying = state.machines_of(pool).filter(|(_, machine)| match machine.state {
        MachineState::Starting => true,
        MachineState::Joined(id) => state.nodes.get(&id).is_none_or(|node| !node.drain),
        MachineState::Deleting => false,
    });
    staying.count() as u32
}

impl Scaler {
    /// Returns the commands that remove what is idle, used up, broken or gone.
    pub fn shrink(&mut self, state: &ClusterState, demand: &Demand, now: Timestamp) -> Vec<Command> {
        self.observe(state, demand, now);
        let gone = state.workers.iter().filter(|(id, worker)| {
            let has_left = state.nodes.get(id).is_some_and(|node| node.leave.is_some());
            let (activity, millis) = self.activity(**id, now);
            worker.kind == WorkerKind::Ephemeral
                && activity == Activity::Absent
                && (has_left || millis >= EPHEMERAL_MILLIS)
        });
        let mut commands = Vec::from_iter(gone.map(|(node, _)| Command::from(RemoveWorker { node: *node })));
        for (_, pool) in state.pools.iter() {
            self.shrink_pool(state, pool, now, &mut commands);
        }
        commands
    }

    fn shrink_pool(
        &self,
        state: &ClusterState,
        Pool { settings, .. }: &Pool,
        now: Timestamp,
        commands: &mut Vec<Command>,
    ) {
        let [idle_millis, start_millis] =
            [settings.idle_seconds, settings.start_seconds].map(|seconds| u64::from(seconds) * 1000);
        let mut machines = Vec::new();
        for (name, machine) in state.machines_of(settings.name()) {
            let (node, (activity, millis)) = match machine.state {
                MachineState::Deleting => continue,
                MachineState::Starting => (None, (Activity::Absent, 0)),
                MachineState::Joined(id) => (state.nodes.get(&id), self.activity(id, now)),
            };
            let (is_starting, is_lost) = (state.is_starting(machine), node.is_some_and(|node| node.lost));
            let is_late = is_starting && now.millis_since(machine.added_at) >= start_millis;
            let failure = match activity {
                _ if is_late && machine.state == MachineState::Starting => Some("did not join"),
                _ if is_late => Some("joined, but did not get its Docker engine to answer"),
                _ if is_starting && is_lost => Some("joined, but was lost"),
                Activity::Needed if millis >= start_millis => Some("took none of the waiting jobs"),
                _ => None,
            };
            let is_done = is_lost
                || node.is_some_and(|node| node.drain)
                || !machine.settings.has_same_machines(settings);
            if failure.is_some() || is_done {
                let failure = failure
                    .map(|what| format!("it {what} within {}", common::duration::format(start_millis)));
                if activity != Activity::Busy || node.is_some_and(|node| !node.drain) {
                    commands.push(RetireMachine { name: name.clone(), failure }.into());
                }
            } else {
                machines.push((
                    activity == Activity::Busy,
                    is_starting || activity != Activity::Idle || millis < idle_millis,
                    name,
                ));
            }
        }
        machines.sort();
        let (count, idle) = (machines.len(), machines.iter().filter(|(_, is_recent, _)| !is_recent).count());
        let kept = (count - idle).clamp(settings.min as usize, settings.max as usize);
        let surplus = machines.into_iter().take(count.saturating_sub(kept));
        commands.extend(
            surplus.map(|(_, _, name)| Command::from(RetireMachine { name: name.clone(), failure: None })),
        );
    }

    fn observe(&mut self, state: &ClusterState, demand: &Demand, now: Timestamp) {
        let before = std::mem::take(&mut self.seen);
        for (id, worker) in state.workers.iter() {
            let activity = match state.nodes.get(id).filter(|node| !node.lost) {
                None => Activity::Absent,
                Some(_) if state.held_jobs(*id).next().is_some() => Activity::Busy,
                Some(_) if demand.needed.contains(id) => Activity::Needed,
                Some(_) => Activity::Idle,
            };
            let same = before.get(id).filter(|seen| (seen.0, seen.1) == (activity, worker.attempts));
            self.seen.insert(*id, same.copied().unwrap_or((activity, worker.attempts, now)));
        }
    }

    /// Returns what a worker does, and for how many milliseconds.
    fn activity(&self, id: NodeId, now: Timestamp) -> (Activity, u64) {
        self.seen
            .get(&id)
            .map_or((Activity::Absent, 0), |(activity, _, since)| (*activity, now.millis_since(*since)))
    }
}

impl ClusterState {
    /// Returns how many machines a failing pool may add now: one at a time finds out whether its provider works again.
    /// None if the pool does not fail.
    pub(super) fn growth_after_failure(&self, pool: &Pool, now: Timestamp) -> Option<u32> {
        (pool.failed_rounds > 0).then(|| {
            let mut machines = self.machines_of(pool.settings.name());
            let is_trying = machines.any(|(_, one)| one.added_at >= pool.grown_at && self.is_starting(one));
            u32::from(!is_trying && pool.next_growth() <= now)
        })
    }

    /// Returns the listed machines that have no record. The state must be newer than the list. Ignores names that
    /// Troupe does not give, in case a provider lists too much.
    #[must_use]
    pub fn stray_machines(&self, pool: &str, listed: &BTreeSet<NodeName>) -> Vec<NodeName> {
        let is_ours = |name: &NodeName| {
            let digits =
                name.as_str().rsplit_once('-').and_then(|(_, digits)| u64::from_str_radix(digits, 16).ok());
            digits.and_then(|digits| machine_name(pool, digits)).as_ref() == Some(name)
        };
        listed.iter().filter(|name| is_ours(name) && !self.machines.contains(name)).cloned().collect()
    }

    /// Retires machines that have not joined, and that a list from the time `asked` lacks. `created_at` says when this
    /// leader's call for a machine returned, or will. The others may never have been created.
    pub fn unlisted_machines(
        &self,
        pool: &str,
        listed: &BTreeSet<NodeName>,
        asked: Timestamp,
        created_at: impl Fn(&NodeName) -> Option<Timestamp>,
    ) -> Vec<RetireMachine> {
        let missing = self.machines_of(pool).filter(|(name, machine)| {
            let age = asked.millis_since(created_at(name).unwrap_or(machine.added_at));
            machine.state == MachineState::Starting && !listed.contains(name) && age >= LISTING_LAG_MILLIS
        });
        let failure =
            |name| created_at(name).map(|_| "the provider created it, but does not list it".to_owned());
        missing.map(|(name, _)| RetireMachine { name: name.clone(), failure: failure(name) }).collect()
    }
}
