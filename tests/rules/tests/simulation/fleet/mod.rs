//! Histories of workers and elastic pools, in steps of one second (docs/internals/simulation.md).

mod attempt;
mod copies;
mod effects;
mod faults;
mod health;
mod host;
mod leader;
mod ledger;
mod log;
mod provider;
mod time;
mod waste;

use std::collections::{BTreeMap, BTreeSet};

use domain::{AttemptId, BootId, Job, NodeId, NodeName, Pool, Timestamp, WorkerKind};
use health::Stalls;
use host::Host;
use leader::{Answer, Leader};
use log::{FACTS, Log};
use provider::Provider;
use state_machine::{CancelRun, Command};
use time::ClockError;

use crate::scheduling::draw::Draw;
use crate::scheduling::for_seeds;
use crate::support::START;

/// All times are in seconds.
const FAULTS_END: u64 = 400;
const LEASE: u64 = 15;
const SAFE_JOB_TIME: u64 = 50;
const POOLS: [&str; 2] = ["a", "b"];
/// What a provider's machines can be. No pool's settings name it.
const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

enum Event {
    /// A command that nobody waits for any more reaches the log.
    Commit(Box<Command>),
    Create(Box<Host>),
    Delete(NodeName),
    Answer {
        term: u64,
        answer: Answer,
    },
}

struct World {
    now: u64,
    draw: Draw,
    log: Log,
    leader: Leader,
    /// The peers have the numbers from 1 to this one.
    peers: u64,
    provider: Provider,
    /// The machines that are running, with or without a provider.
    hosts: BTreeMap<NodeName, Host>,
    /// Further processes with the identity of a host.
    copies: Vec<Host>,
    /// The processes that a ping reaches in this step.
    answering: BTreeSet<(NodeId, BootId)>,
    started: BTreeSet<AttemptId>,
    events: BTreeMap<u64, Vec<Event>>,
    last_number: u64,
    /// Faults are this many times rarer than in the worst histories.
    calm: u64,
    faults_end: u64,
    clock_error: ClockError,
    stalls: Stalls,
    /// A planted bug: hosts do not shorten an attempt's permit at its mark.
    keeps_long_permits: bool,
}

impl World {
    /// Returns a world without nodes, which will have faults for `seconds`.
    fn new(seed: u64, seconds: u64) -> Self {
        let (log, provider, hosts, copies, answering, started, events) = Default::default();
        let draw = Draw::new(seed);
        let leader = Leader::new(0, 0, 0);
        let calm = 1 + seed % 3;
        Self {
            now: 0,
            draw,
            log,
            leader,
            peers: 3,
            provider,
            hosts,
            copies,
            answering,
            started,
            events,
            last_number: 0,
            calm,
            faults_end: seconds,
            clock_error: ClockError::default(),
            stalls: Stalls::new(),
            keeps_long_permits: false,
        }
    }

    /// Returns a world with its peers and pools, after `seconds` of jobs and faults.
    fn disturbed(seed: u64, seconds: u64) -> Self {
        let mut world = Self::new(seed, seconds);
        world.set_up();
        while world.now < world.faults_end {
            world.disturb();
            world.step();
        }
        world
    }

    fn play(seed: u64) -> Log {
        let mut world = Self::disturbed(seed, FAULTS_END);
        world.step_until("all jobs that a pool suits have ended", Self::has_served_all);
        for (id, _) in world.log.state.jobs.clone().iter() {
            world.log.apply(CancelRun { run: id.run, force: true });
        }
        world.step_until("the pools are at their minimum", Self::is_at_rest);
        let index = world.log.index;
        (0..100).for_each(|_| world.step());
        assert_eq!(world.log.index, index, "a cluster at rest writes nothing");
        world.log.check_end();
        world.log
    }

    fn step(&mut self) {
        self.now += 1;
        self.log.clock = Timestamp(START + (self.now + self.clock_lead()) * 1000);
        for event in self.events.remove(&self.now).unwrap_or_default() {
            match event {
                Event::Commit(command) => {
                    let fact = format!("late {}", command.name());
                    self.log.try_apply(*command, &fact);
                }
                Event::Create(host) => self.create_now(*host),
                Event::Delete(name) => self.delete_now(&name),
                Event::Answer { term, answer } if term == self.leader.term => _ = self.hear(answer),
                Event::Answer { .. } => self.log.note("call outlived its leader"),
            }
        }
        self.step_hosts();
        _ = self.lead();
        self.check_health();
    }

    fn step_until(&mut self, what: &str, is_reached: fn(&Self) -> bool) {
        let deadline = self.now + 8 * 3600;
        while !is_reached(self) {
            let state = &self.log.state;
            assert!(
                self.now < deadline,
                "never true: {what}\n{:?}\n{:?}\n{:?}",
                state.pools,
                state.machines,
                state.jobs
            );
            self.step();
        }
    }

    fn has_served_all(&self) -> bool {
        let state = &self.log.state;
        let suits = |pool: &Pool, job: &Job| {
            let settings = &pool.settings;
            let is_met = job.requirements().require.as_ref().is_none_or(|require| {
                // A pool that is always full cannot try whether its provider's machines have changed.
                let other = ARCHITECTURES[1 - self.provider.architecture(settings.name())];
                settings.min < settings.max && require.to_string() == format!("arch != {other}")
            });
            settings.max > 0 && settings.labels.covers(&job.labels, state.release) && is_met
        };
        !state.jobs.iter().any(|(_, job)| state.pools.iter().any(|(_, pool)| suits(pool, job)))
    }

    fn is_at_rest(&self) -> bool {
        let state = &self.log.state;
        let works = |name: &NodeName| self.hosts.get(name).is_some_and(|host| host.is_settled(self));
        let is_ready = |name| {
            let node = state.find_member(name).and_then(|id| state.nodes.get(&id));
            works(name) && node.is_some_and(|node| !node.drain)
        };
        // A copy may have outlived a machine that its provider has lost.
        let is_at_provider = |name: &&NodeName| {
            !self.hosts.get(name).is_some_and(Host::is_copy)
                || self.provider.names(self.now).any(|listed| listed == *name)
        };
        self.events.is_empty()
            && !state.needs_time(self.log.clock)
            && self.copies.is_empty()
            && state.jobs.is_empty()
            && state
                .pools
                .iter()
                .all(|(name, pool)| state.machines_of(name).count() == pool.settings.min as usize)
            && state.machines.iter().all(|(name, machine)| is_ready(name) && !state.is_starting(machine))
            && state
                .machines
                .iter()
                .map(|(name, _)| name)
                .filter(is_at_provider)
                .eq(self.provider.names(self.now))
            && state.workers.iter().all(|(_, one)| one.kind == WorkerKind::Permanent || works(&one.name))
            && state.nodes.iter().all(|(_, node)| node.lost || works(&node.name))
            && self.hosts.keys().all(works)
    }

    /// Never true once the faults have ended.
    fn fails(&mut self, one_in: u64) -> bool {
        self.now < self.faults_end && self.draw.one_in(one_in * self.calm)
    }

    fn after(&mut self, seconds: u64, event: Event) {
        self.events.entry(self.now + seconds).or_default().push(event);
    }

    fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

#[test]
fn histories_with_faults_leak_no_machine_and_end_every_job() {
    let mut seen = BTreeMap::<String, u64>::new();
    let histories = for_seeds(10, |seed| {
        World::play(seed).seen.into_iter().for_each(|(fact, count)| *seen.entry(fact).or_default() += count);
    });
    println!("{histories} histories: {seen:?}");
    let missing = Vec::from_iter(FACTS.iter().filter(|fact| !seen.contains_key(**fact)));
    assert!(histories < 40 || missing.is_empty(), "never happened: {missing:?}");
}

#[test]
fn same_seed_gives_the_same_state() {
    let [one, again, other] = [7, 7, 8].map(|seed| World::play(seed).state.hash());
    assert!(one == again && one != other);
}
