//! Stands in for the leader's actors, above all `actors/src/upkeep/pools.rs`. The decisions are the real ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::WaitExplainer;
use domain::{MachineState, NodeName, Timestamp};
use planner::{Growth, LeaseTable, Planner, Scaler, machine_name};
use state_machine::{
    AddMachines, Command, ForgetMachine, ForgetRuns, LoseNode, ReportPool, RetireMachine, SetTime,
};

use super::host::Host;
use super::{Event, LEASE, POOLS, SAFE_JOB_TIME, World};
use crate::support::workers::hash;

/// The pause between two lists, and before a failed deletion is repeated.
const PROVIDER_INTERVAL: u64 = 15;

pub struct Leader {
    pub term: u64,
    began: u64,
    /// How far its wall clock is ahead.
    pub skew: u64,
    pub leases: LeaseTable,
    planner: Planner,
    scaler: Scaler,
    /// Machines with a call under way.
    busy: BTreeSet<NodeName>,
    created_at: BTreeMap<NodeName, Timestamp>,
    next_list: BTreeMap<&'static str, u64>,
}

/// The end of a call to the provider.
pub enum Answer {
    Create { name: NodeName, is_ok: bool },
    Delete { pool: &'static str, name: NodeName, is_ok: bool },
    MayDeleteAgain(NodeName),
    List { pool: &'static str, asked: Timestamp, names: Option<BTreeSet<NodeName>> },
}

/// Ends whatever the leader was doing.
pub struct Deposed;

impl Leader {
    pub fn new(term: u64, began: u64, skew: u64) -> Self {
        let (planner, scaler, busy, created_at, next_list) = Default::default();
        let leases = LeaseTable::new(Duration::from_secs(LEASE))
            .with_safe_job_time(Duration::from_secs(SAFE_JOB_TIME));
        Self { term, began, skew, leases, planner, scaler, busy, created_at, next_list }
    }

    /// Its monotonic clock.
    pub fn clock(&self, now: u64) -> Duration {
        Duration::from_secs(now - self.began)
    }
}

impl World {
    pub(super) fn depose(&mut self, when: &str) -> Deposed {
        self.leader = Leader::new(self.leader.term + 1, self.now, self.draw.within(0..=10));
        self.log.note("new leader");
        self.log.note(&format!("deposed {when}"));
        Deposed
    }

    pub(super) fn wall_clock(&self) -> Timestamp {
        self.log.clock.max(self.log.state.now)
    }

    fn propose(&mut self, command: impl Into<Command>) -> Result<(), Deposed> {
        let command: Command = command.into();
        let name = command.name();
        let is_deposed = self.fails(15);
        if !is_deposed && !self.fails(15) {
            self.log.apply(command);
            return Ok(());
        }
        match self.draw.within(0..=2) {
            0 => self.log.note("command lost"),
            // Leases rely on Raft here: a term's entries come before those of the next.
            1 if !matches!(command, Command::LoseNode(_)) => {
                let delay = self.draw.within(1..=20);
                self.after(delay, Event::Commit(command.into()));
            }
            _ => self.log.try_apply(command, "reply lost"),
        }
        if is_deposed { Err(self.depose(&format!("at {name}"))) } else { Ok(()) }
    }

    pub(super) fn lead(&mut self) -> Result<(), Deposed> {
        let clock = self.leader.clock(self.now);
        self.leader.leases.confirm(clock);
        if self.log.state.needs_time(self.log.clock) {
            self.propose(SetTime { to: self.log.clock })?;
        }
        let now = self.wall_clock();
        self.leader.leases.set_wall_time(now);
        self.leader.created_at.values_mut().for_each(|at| *at = now.min(*at));
        for effect in std::mem::take(&mut self.log.effects) {
            self.leader.leases.observe_effect(&self.log.state, &effect, clock);
        }
        for (node, boot) in self.leader.leases.expire(&self.log.state, clock) {
            self.propose(LoseNode { node, boot })?;
            if !self.log.state.is_registered(node, boot) {
                self.leader.leases.forget(node, boot);
            }
        }
        for command in self.leader.leases.abandon(&self.log.state, clock) {
            self.propose(command)?;
        }
        for end in self.leader.leases.stranded_reservations(&self.log.state, clock) {
            self.propose(end)?;
        }
        let ended = self.log.state.runs.iter().filter(|(_, run)| run.outcome.is_some());
        let runs = Vec::from_iter(ended.map(|(id, _)| *id));
        if !runs.is_empty() {
            self.log.apply(ForgetRuns { runs });
        }
        // The scheduler and the scaler decide side by side, so either may act on an old state.
        let state = &self.log.state;
        let now = self.wall_clock();
        let leader = &mut self.leader;
        let plan = leader.planner.plan(state, &leader.leases.candidates(state, clock), now);
        let demand = planner::demand(state, &leader.leases.unavailable_nodes(state, clock), now);
        let shrinking = leader.scaler.shrink(state, &demand, now);
        let growth = demand.growth(state, now);
        let has_refusals = !WaitExplainer::new(state, now).refused_jobs().is_empty();
        self.log.note_if(has_refusals, "job refused by a pool");
        let mut batches = [Vec::from_iter(plan.commands()), shrinking];
        batches.rotate_left(self.draw.pick(&[0, 1]));
        for command in batches.into_iter().flatten() {
            self.note_retirement(&command);
            self.propose(command)?;
        }
        growth.into_iter().try_for_each(|growth| self.grow(growth))?;
        POOLS.into_iter().for_each(|pool| self.tidy(pool));
        Ok(())
    }

    fn note_retirement(&mut self, command: &Command) {
        let Command::RetireMachine(RetireMachine { name, failure }) = command else { return };
        self.log.note_if(self.holds_jobs(name), "busy machine retired");
        if let Some(why) = failure.as_ref().and_then(|why| why.split(" within").next()) {
            self.log.note(why);
        }
    }

    fn grow(&mut self, Growth { pool, counted, machines }: Growth) -> Result<(), Deposed> {
        let numbers = Vec::from_iter((0..machines).map(|_| self.new_number()));
        let name = |number| machine_name(&pool, number).expect("a good name");
        let machines = numbers.iter().map(|number| (name(*number), hash(*number))).collect();
        self.propose(AddMachines { pool: pool.clone(), counted, machines })?;
        for number in numbers {
            let Some(machine) = self.log.state.machines.get(&name(number)) else { continue };
            let host = Host::new(number, name(number), Some(number), &machine.settings);
            if self.fails(30) {
                return Err(self.depose("before create"));
            }
            self.leader.busy.insert(name(number));
            self.call_create(host);
        }
        Ok(())
    }

    fn tidy(&mut self, pool: &'static str) {
        let retired = self.log.state.machines_of(pool).filter(|(_, one)| one.state == MachineState::Deleting);
        for name in Vec::from_iter(retired.map(|(name, _)| name.clone())) {
            self.delete(pool, name);
        }
        if self.leader.next_list.get(pool).is_none_or(|at| *at <= self.now) {
            self.leader.next_list.insert(pool, u64::MAX);
            self.call_list(pool);
        }
    }

    fn delete(&mut self, pool: &'static str, name: NodeName) {
        if self.leader.busy.insert(name.clone()) {
            self.call_delete(pool, name);
        }
    }

    pub(super) fn hear(&mut self, answer: Answer) -> Result<(), Deposed> {
        let why = "the call failed".to_owned();
        match answer {
            Answer::Create { name, is_ok } => {
                self.leader.busy.remove(&name);
                self.leader.created_at.insert(name.clone(), self.wall_clock());
                if is_ok { Ok(()) } else { self.propose(RetireMachine { name, failure: Some(why) }) }
            }
            Answer::Delete { name, is_ok: true, .. } => {
                self.leader.busy.remove(&name);
                self.propose(ForgetMachine { name })
            }
            Answer::Delete { pool, name, .. } => {
                self.answer(PROVIDER_INTERVAL, Answer::MayDeleteAgain(name));
                self.propose(ReportPool { pool: pool.to_owned(), why })
            }
            Answer::MayDeleteAgain(name) => {
                self.leader.busy.remove(&name);
                Ok(())
            }
            Answer::List { pool, asked, names } => {
                self.leader.next_list.insert(pool, self.now + PROVIDER_INTERVAL);
                match names {
                    Some(names) => self.compare(pool, asked, &names),
                    None => self.propose(ReportPool { pool: pool.to_owned(), why }),
                }
            }
        }
    }

    fn compare(
        &mut self,
        pool: &'static str,
        asked: Timestamp,
        names: &BTreeSet<NodeName>,
    ) -> Result<(), Deposed> {
        for name in planner::stray_machines(&self.log.state, pool, names) {
            self.log.note("stray");
            self.delete(pool, name);
        }
        let Leader { busy, created_at, .. } = &self.leader;
        let created_at =
            |name: &NodeName| if busy.contains(name) { Some(asked) } else { created_at.get(name).copied() };
        for retire in planner::unlisted_machines(&self.log.state, pool, names, asked, created_at) {
            self.log.note("unlisted");
            self.propose(retire)?;
        }
        Ok(())
    }
}
