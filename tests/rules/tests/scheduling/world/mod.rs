//! A cluster with faults, as a queue of events in virtual time. Consensus is taken for granted: there is one log.

mod faults;
mod leader;
mod runner;

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::{AttemptId, BootId, JobState, LogIndex, NewJob, NodeId, Release, RepoId};
use leader::Leader;
use planner::{Correction, Plan};
use runner::Runner;
use state_machine::{Command, PutPolicy, RaiseRelease};

use crate::scheduling::draw::{Draw, REPOS};
use crate::scheduling::log::Log;
use crate::scheduling::oracle::suits;
use crate::scheduling::{HOUR, MINUTE, SECOND};
use crate::support::put_named_repo;

const LEASE: u64 = 45 * SECOND;
/// Between heartbeats, and between the leader's comparisons. After a sixth of the lease, a node counts as silent.
const INTERVAL: u64 = 7 * SECOND;
/// Jobs arrive and faults begin until this time.
const HEALING: u64 = 4 * MINUTE;
const SUBMITS: u64 = 16;
const FAULTS: u64 = 16;

enum Event {
    Submit,
    Fault,
    Heal,
    Tick,
    Plan {
        term: u64,
    },
    /// `term` is None if the leader no longer waits for the result.
    Commit {
        term: Option<u64>,
        plan: Plan,
        known: LogIndex,
    },
    Lose {
        term: u64,
        node: NodeId,
        boot: BootId,
    },
    Heartbeat(NodeId),
    Tell(NodeId, Correction),
    Exit(NodeId, AttemptId),
}

/// How the jobs of repositories arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// In pushes that grow with the cluster.
    Batches,
    /// In schedules, pull requests and pushes, which overtake and replace each other.
    Events,
    /// As `Batches`, and each job that succeeds asks for a snapshot.
    Snapshots,
}

pub struct World {
    workload: Workload,
    draw: Draw,
    log: Log,
    now: u64,
    /// By time, and then in the order of their creation.
    events: BTreeMap<(u64, u64), Event>,
    created: u64,
    leader: Leader,
    /// The leader before, with its last state. Only nodes that are cut off talk to it.
    deposed: Option<(Leader, ClusterState)>,
    /// How far all wall clocks have jumped ahead.
    jumped: u64,
    runners: BTreeMap<NodeId, Runner>,
    /// The attempts that the leader has given up while their node still had a lease.
    abandoned: BTreeSet<AttemptId>,
    repos: [RepoId; REPOS.len()],
    /// Jobs are copies of these, so that lines have several jobs.
    examples: Vec<NewJob>,
    /// Multiplies jobs and limits.
    scale: u64,
}

impl World {
    pub fn play(seed: u64, nodes: u64) -> Log {
        Self::play_with(Workload::Batches, seed, nodes)
    }

    /// Plays a history until every job has ended.
    pub fn play_with(workload: Workload, seed: u64, nodes: u64) -> Log {
        let mut world = Self::new(workload, seed, nodes);
        while !world.has_ended() {
            let ((at, _), event) = world.events.pop_first().expect("ticks never end");
            assert!(at < 2 * HOUR, "jobs do not end after healing: {:?}", world.log.state.job_counts());
            world.now = at;
            world.log.clock = at + world.jumped + world.leader.skew;
            let index = world.log.index;
            world.handle(event);
            if world.log.index > index {
                world.dispatch();
                world.wake_scheduler();
            }
        }
        world.log.replay();
        world.log
    }

    fn new(workload: Workload, seed: u64, nodes: u64) -> Self {
        let mut draw = Draw::new(seed);
        let mut world = Self {
            examples: (0..draw.within(3..=10)).map(|_| draw.job()).collect(),
            workload,
            draw,
            log: Log::judged(),
            now: 0,
            events: BTreeMap::new(),
            created: 0,
            leader: Leader::new(1, 0, 0),
            deposed: None,
            jumped: 0,
            runners: BTreeMap::new(),
            abandoned: BTreeSet::new(),
            repos: [1, 2, 3, 4].map(RepoId),
            scale: nodes.div_ceil(6).min(250),
        };
        (0..nodes).for_each(|_| world.add_runner());
        let first = world.runners.values().next().expect("there are nodes").facts.clone();
        world.log.must_apply(Command::RegisterNode(first));
        world.log.must_apply(RaiseRelease { to: Release::current() }.into());
        for (id, name) in world.repos.into_iter().zip(REPOS) {
            world.log.must_apply(put_named_repo(id, name));
        }
        world.change_policy();
        (0..SUBMITS).for_each(|_| world.within(HEALING, Event::Submit));
        (0..FAULTS).for_each(|_| world.within(HEALING, Event::Fault));
        world.after(HEALING, Event::Heal);
        world.after(0, Event::Tick);
        world
    }

    fn after(&mut self, delay: u64, event: Event) {
        self.created += 1;
        self.events.insert((self.now + delay, self.created), event);
    }

    fn within(&mut self, longest: u64, event: Event) {
        let delay = self.draw.within(0..=longest - 1);
        self.after(delay, event);
    }

    /// True in one of so many cases, and never after healing.
    fn fails(&mut self, one_in: u64) -> bool {
        self.now < HEALING && self.draw.one_in(one_in)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Submit => self.submit(),
            Event::Fault => self.fault(),
            Event::Heal => self.heal(),
            Event::Tick => {
                self.reconcile();
                self.cancel_hopeless();
                self.after(INTERVAL, Event::Tick);
            }
            Event::Plan { term } | Event::Lose { term, .. } if term != self.leader.term => {}
            Event::Plan { .. } => self.plan(),
            Event::Lose { node, boot, .. } => self.lose(node, boot),
            Event::Commit { term, plan, known } => self.commit(term, plan, known),
            Event::Heartbeat(node) => self.on_runner(node, Runner::beat),
            Event::Tell(node, what) => self.on_runner(node, |runner, world| runner.obey(world, what)),
            Event::Exit(node, attempt) => self.on_runner(node, |runner, world| runner.exit(world, attempt)),
        }
    }

    /// The faults of nodes end by themselves.
    fn heal(&mut self) {
        let state = self.log.state.clone();
        self.log.must_apply(PutPolicy { policy: Default::default() }.into());
        for (run, _) in state.paused_runs.iter() {
            self.log.must_apply(Command::from(state_machine::ResumeRun { run: *run }));
        }
        for (node, _) in state.nodes.iter().filter(|(_, node)| node.drain) {
            self.log.must_apply(Command::from(state_machine::SetDrain {
                node: *node,
                drain: false,
                until: None,
                boot: None,
            }));
        }
    }

    /// Cancels the jobs that no node suits, once only they are left.
    fn cancel_hopeless(&mut self) {
        let state = &self.log.state;
        if self.now <= HEALING || !state.held.is_empty() || state.nodes.iter().any(|(_, node)| node.lost) {
            return;
        }
        let queued = || state.jobs.iter().filter(|(_, job)| job.state == JobState::Queued);
        if !queued().any(|(_, job)| state.nodes.iter().any(|(node, _)| suits(state, *node, job))) {
            let mut runs: Vec<_> = queued().map(|(id, _)| id.run).collect();
            runs.dedup();
            runs.into_iter().for_each(|run| {
                self.log.must_apply(Command::from(state_machine::CancelRun { run, force: false }))
            });
        }
    }

    fn has_ended(&self) -> bool {
        self.now > HEALING && self.log.state.open_jobs == 0 && self.runners.values().all(Runner::is_idle)
    }
}
