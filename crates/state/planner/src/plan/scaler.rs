//! Decides when pools get machines, and when they hand them back (docs/adr/0050).

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{ClusterState, Unavailability};
use domain::{
    MachineState, NodeId, NodeName, Pool, PoolMachine, PoolSettings, Release, Timestamp, WorkerKind,
};
use state_machine::{Command, RemoveWorker, RetireMachine, is_used_up};

use super::Demand;

/// Most machines that a pool adds in one round.
const MAX_GROWTH: u32 = 100;

/// A machine that refuses jobs for this long is replaced. A sound one does so for a heartbeat or two, when its lease is new.
const UNFIT_MILLIS: u64 = 10_000;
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

/// Asks for [`state_machine::AddMachines`].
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
    /// Since when each machine offers no slots, or rests after it has lost jobs.
    unfit_since: BTreeMap<NodeId, Timestamp>,
}

impl Demand {
    #[must_use]
    pub fn growth(&self, state: &ClusterState, now: Timestamp) -> Vec<Growth> {
        let ready = state
            .pools
            .iter()
            .filter(|(_, pool)| pool.settings.provider.is_some() && pool.next_growth() <= now);
        let all = ready.map(|(name, pool)| {
            let counted = state.machines_of(name).count() as u32;
            let missing = self.pools.get(name).map_or(0, |own| own.missing);
            let wanted = missing.max(pool.settings.min.saturating_sub(staying_machines(state, name)));
            let most = self.growth_after_failure(state, pool, now).unwrap_or(MAX_GROWTH);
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
            // Such a worker can never connect again, and the cluster does no work while it waits for it.
            let is_too_old =
                state.nodes.get(id).is_some_and(|node| !Release::from_version(&node.version).is_supported());
            let (activity, millis) = self.activity(**id, now);
            worker.kind == WorkerKind::Ephemeral
                && activity == Activity::Absent
                && (has_left || is_too_old || millis >= EPHEMERAL_MILLIS)
        });
        let mut commands = Vec::from_iter(gone.map(|(node, _)| Command::from(RemoveWorker { node: *node })));
        for (_, pool) in state.pools.iter() {
            self.shrink_pool(state, demand, &pool.settings, now, &mut commands);
        }
        commands
    }

    fn shrink_pool(
        &self,
        state: &ClusterState,
        demand: &Demand,
        settings: &PoolSettings,
        now: Timestamp,
        commands: &mut Vec<Command>,
    ) {
        let idle_millis = u64::from(settings.idle_seconds) * 1000;
        let mut machines = Vec::new();
        for (name, machine) in state.machines_of(settings.name()) {
            let (node, (activity, millis)) = match machine.state {
                MachineState::Deleting => continue,
                MachineState::Starting => (None, (Activity::Absent, 0)),
                MachineState::Joined(id) => (state.nodes.get(&id), self.activity(id, now)),
            };
            let is_idle = !state.is_starting(machine) && activity == Activity::Idle && millis >= idle_millis;
            let is_dismissed =
                node.is_some_and(|node| node.drain) || !machine.settings.has_same_machines(settings);
            let is_passed_over = is_idle && !is_dismissed && demand.short.contains(settings.name());
            let failure = self.failure(state, machine, is_passed_over, now);
            let is_done = is_dismissed || node.is_some_and(|node| node.lost) || self.is_unfit(machine, now);
            if failure.is_none() && !is_done {
                machines.push((activity == Activity::Busy, !is_idle, name));
            } else if activity != Activity::Busy || node.is_some_and(|node| !node.drain) {
                commands.push(RetireMachine { name: name.clone(), failure }.into());
            }
        }
        machines.sort();
        let count = machines.len();
        let idle = machines.iter().filter(|(_, is_recent, _)| !is_recent).count();
        let kept = (count - idle).clamp(settings.min as usize, settings.max as usize);
        let surplus = machines.into_iter().take(count.saturating_sub(kept));
        commands.extend(
            surplus.map(|(_, _, name)| Command::from(RetireMachine { name: name.clone(), failure: None })),
        );
    }

    /// Returns why a machine counts as bought in vain. `is_passed_over` says that it is idle while jobs wait for more
    /// machines of its pool.
    fn failure(
        &self,
        state: &ClusterState,
        machine: &PoolMachine,
        is_passed_over: bool,
        now: Timestamp,
    ) -> Option<String> {
        let start_millis = u64::from(machine.settings.start_seconds) * 1000;
        let within = |what| format!("it {what} within {}", common::duration::format(start_millis));
        let is_overdue = machine.is_overdue(now);
        let MachineState::Joined(id) = machine.state else {
            return is_overdue.then(|| within("did not join"));
        };
        let is_lost = state.nodes.get(&id).is_some_and(|node| node.lost);
        let is_starting = state.is_starting(machine);
        let is_unused = !state.has_worked(machine);
        let is_used_up = is_used_up(state, id) && state.held_jobs(id).next().is_none();
        match self.activity(id, now) {
            _ if is_starting && is_overdue => {
                Some(within("joined, but did not get its Docker engine to answer"))
            }
            // An old machine that waits for the minimum may be lost without being faulty.
            _ if is_lost && is_unused && !is_overdue => Some(within("joined, but was lost")),
            _ if is_unused && self.is_unfit(machine, now) => Some("it joined, but cannot work".to_owned()),
            _ if is_unused && is_used_up => Some("it did not start its job".to_owned()),
            _ if is_unused && is_passed_over => Some("it suited none of the waiting jobs".to_owned()),
            (Activity::Needed, millis) if millis >= start_millis => {
                Some(within("took none of the waiting jobs"))
            }
            _ => None,
        }
    }

    fn is_unfit(&self, machine: &PoolMachine, now: Timestamp) -> bool {
        let MachineState::Joined(id) = machine.state else { return false };
        self.unfit_since.get(&id).is_some_and(|since| now.millis_since(*since) >= UNFIT_MILLIS)
    }

    fn observe(&mut self, state: &ClusterState, demand: &Demand, now: Timestamp) {
        let unfit_before = std::mem::take(&mut self.unfit_since);
        for (id, absence) in &demand.absences {
            // Silence begins no trouble, because all are silent to a new leader. Nor does it end any.
            let since = unfit_before.get(id).copied().or((*absence != Unavailability::Silent).then_some(now));
            if state.machine_of(*id).is_some_and(|machine| !state.is_starting(machine)) {
                self.unfit_since.extend(since.map(|since| (*id, now.min(since))));
            }
        }
        let before = std::mem::take(&mut self.seen);
        for (id, worker) in state.workers.iter() {
            let activity = match state.nodes.get(id).filter(|node| !node.lost) {
                None => Activity::Absent,
                Some(_) if state.held_jobs(*id).next().is_some() => Activity::Busy,
                Some(_) if demand.needed.contains(id) => Activity::Needed,
                Some(_) => Activity::Idle,
            };
            let same = before.get(id).filter(|seen| (seen.0, seen.1) == (activity, worker.attempts));
            // A time in the future is from a clock that has been corrected since.
            let since = same.map_or(now, |(_, _, since)| now.min(*since));
            self.seen.insert(*id, (activity, worker.attempts, since));
        }
    }

    /// Returns what a worker does, and for how many milliseconds.
    fn activity(&self, id: NodeId, now: Timestamp) -> (Activity, u64) {
        self.seen
            .get(&id)
            .map_or((Activity::Absent, 0), |(activity, _, since)| (*activity, now.millis_since(*since)))
    }
}

impl Demand {
    /// Returns how many machines a failing pool may add now: one at a time finds out whether they work again. None if
    /// the pool does not fail.
    pub(super) fn growth_after_failure(
        &self,
        state: &ClusterState,
        pool: &Pool,
        now: Timestamp,
    ) -> Option<u32> {
        // A fit machine that no job needs proves nothing, but must not keep the pool below its minimum.
        let is_on_trial = |machine: &PoolMachine| match machine.state {
            MachineState::Starting => true,
            MachineState::Joined(id) => {
                let is_tested = machine.probation.is_some()
                    || self.needed.contains(&id)
                    || self.absences.contains_key(&id);
                state.is_starting(machine) || is_tested && !state.has_worked(machine)
            }
            MachineState::Deleting => false,
        };
        pool.is_failing().then(|| {
            let mut machines = state.machines_of(pool.settings.name()).map(|(_, machine)| machine);
            let is_trying = machines.any(|machine| machine.added_at >= pool.grown_at && is_on_trial(machine));
            u32::from(!is_trying && pool.next_growth() <= now)
        })
    }
}

/// Returns the listed machines that have no record. The state must be newer than the list. Ignores names that
/// Troupe does not give, in case a provider lists too much.
#[must_use]
pub fn stray_machines(state: &ClusterState, pool: &str, listed: &BTreeSet<NodeName>) -> Vec<NodeName> {
    let is_ours = |name: &NodeName| {
        let digits =
            name.as_str().rsplit_once('-').and_then(|(_, digits)| u64::from_str_radix(digits, 16).ok());
        digits.and_then(|digits| machine_name(pool, digits)).as_ref() == Some(name)
    };
    listed.iter().filter(|name| is_ours(name) && !state.machines.contains(name)).cloned().collect()
}

/// Retires machines that have not joined, and that a list from the time `asked` lacks. `created_at` says when this
/// leader's call for a machine returned, or will. The others may never have been created.
pub fn unlisted_machines(
    state: &ClusterState,
    pool: &str,
    listed: &BTreeSet<NodeName>,
    asked: Timestamp,
    created_at: impl Fn(&NodeName) -> Option<Timestamp>,
) -> Vec<RetireMachine> {
    let missing = state.machines_of(pool).filter(|(name, machine)| {
        let age = asked.millis_since(created_at(name).unwrap_or(machine.added_at));
        machine.state == MachineState::Starting && !listed.contains(name) && age >= LISTING_LAG_MILLIS
    });
    let failure = |name| created_at(name).map(|_| "the provider created it, but does not list it".to_owned());
    missing.map(|(name, _)| RetireMachine { name: name.clone(), failure: failure(name) }).collect()
}
