//! A model of a node's runners: they send heartbeats, obey the leader, and stop their jobs when the lease ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{
    AttemptDetails, AttemptId, BootId, Fence, HeldAttempt, JobState, NodeId, NodeProperties, Outcome, Reuse,
    RunId, SetupReport,
};
use planner::{Correction, Heartbeat, RenewError};
use state_machine::{AnnounceTraits, AttemptReport, Command, FreeSlot, NodeRegistration, Progress};

use super::{Event, INTERVAL, Workload, World};
use crate::scheduling::seen::Fact;
use crate::scheduling::{MINUTE, SECOND};

pub struct Runner {
    pub facts: NodeRegistration,
    pub traits: Arc<NodeProperties>,
    is_registered: bool,
    /// The end of its lease.
    pub deadline: u64,
    down_until: u64,
    pub cut_until: u64,
    /// It sends heartbeats, but starts nothing.
    pub stuck_until: u64,
    /// It keeps its lease, but offers no slots.
    pub full_until: u64,
    held: BTreeMap<AttemptId, Held>,
}

struct Held {
    fence: Fence,
    /// False while its end waits to be reported.
    is_running: bool,
    outcome: Outcome,
}

impl World {
    pub(super) fn add_runner(&mut self) {
        // Ids are random, so that a new node moves others in the planner's index.
        let id = NodeId(self.draw.within(1..=u64::MAX));
        let runner = Runner {
            facts: self.draw.node(id),
            traits: self.draw.traits(),
            is_registered: false,
            deadline: 0,
            down_until: 0,
            cut_until: 0,
            stuck_until: 0,
            full_until: 0,
            held: BTreeMap::new(),
        };
        self.runners.insert(id, runner);
        self.within(INTERVAL, Event::Heartbeat(id));
    }

    fn final_report(&self, attempt: AttemptId, outcome: Outcome) -> Progress {
        let mut finished = Progress::finished(outcome, "");
        if let Progress::Finished { details, .. } = &mut finished
            && self.workload == Workload::Snapshots
            && self.log.state.repo_of(attempt.job.run).is_some()
        {
            let reuse = Reuse::Miss { why: String::new(), builder: Some(RunId(self.log.index.into())) };
            let setup = Some(SetupReport { lost_millis: 0.into(), steps: 1, millis: 1, reuse });
            **details = Some(Arc::new(AttemptDetails { setup, ..AttemptDetails::default() }));
        }
        finished
    }

    /// Does nothing if the node was removed.
    pub(super) fn on_runner(&mut self, node: NodeId, act: impl FnOnce(&mut Runner, &mut Self)) {
        let Some(mut runner) = self.runners.remove(&node) else { return };
        if runner.deadline <= self.now {
            for held in runner.held.values_mut().filter(|held| held.is_running) {
                held.is_running = false;
                held.outcome = Outcome::Lost;
                self.log.seen.note(Fact::SelfFenced);
            }
        }
        act(&mut runner, self);
        self.runners.insert(node, runner);
    }
}

impl Runner {
    pub fn is_idle(&self) -> bool {
        self.held.is_empty()
    }

    fn is_connected(&self, now: u64) -> bool {
        now >= self.down_until.max(self.cut_until)
    }

    fn runs(&self, attempt: AttemptId, now: u64) -> bool {
        self.deadline > now && self.held.get(&attempt).is_some_and(|held| held.is_running)
    }

    /// The node may come back with other labels and another size.
    pub fn crash(&mut self, world: &mut World, until: u64) {
        let facts = if world.draw.one_in(2) { world.draw.node(self.facts.node) } else { self.facts.clone() };
        self.facts = NodeRegistration { boot: BootId(self.facts.boot.0 + 1), ..facts };
        self.is_registered = false;
        self.deadline = 0;
        self.down_until = until;
        self.held.clear();
    }

    pub fn announcement(&self) -> Command {
        AnnounceTraits { node: self.facts.node, boot: self.facts.boot, traits: self.traits.clone() }.into()
    }

    pub fn beat(&mut self, world: &mut World) {
        world.after(INTERVAL, Event::Heartbeat(self.facts.node));
        if self.is_connected(world.now) {
            if !std::mem::replace(&mut self.is_registered, true) {
                world.log.must_apply(Command::RegisterNode(self.facts.clone()));
                world.log.must_apply(self.announcement());
            }
            self.report_ends(world);
        }
        if self.is_registered && !world.fails(30) {
            self.renew(world);
        }
    }

    fn renew(&mut self, world: &mut World) {
        let NodeRegistration { node, boot, capacity, .. } = &self.facts;
        let now = world.now;
        let (leader, state) = match &mut world.deposed {
            _ if self.is_connected(now) => (&mut world.leader, &world.log.state),
            Some((leader, state)) => (leader, &*state),
            None => return,
        };
        if !state.is_registered(*node, *boot) {
            self.is_registered = false;
            return;
        }
        let holdings = self.held.iter().map(|(id, held)| HeldAttempt {
            job: id.job,
            number: id.number,
            fence: held.fence,
        });
        let slots = if (self.full_until..self.deadline).contains(&now) {
            capacity.slots.saturating_sub(self.held.len() as u16)
        } else {
            0
        };
        let heartbeat = Heartbeat {
            node: *node,
            boot: *boot,
            received_at: leader.clock(now),
            holdings: holdings.collect(),
            slots,
        };
        match leader.leases.renew(heartbeat) {
            Ok(granted) => {
                self.deadline = self.deadline.max(now + granted.as_millis() as u64);
                world.log.seen.note_if(!self.is_connected(now), Fact::LeaseFromDeposedLeader);
            }
            Err(RenewError::Expired) => {
                self.is_registered = false;
                world.log.seen.note(Fact::ExpiredLeaseRefused);
            }
            Err(RenewError::NotLeader) => world.log.seen.note(Fact::DeposedLeaderRefused),
        }
    }

    pub fn obey(&mut self, world: &mut World, correction: Correction) {
        let (Correction::Start(attempt, fence) | Correction::Cancel(attempt, fence)) = correction;
        if !self.is_connected(world.now) {
            return;
        }
        let state =
            world.log.state.jobs.get(&attempt.job).filter(|job| job.fence == fence).map(|job| job.state);
        match (correction, self.held.get_mut(&attempt), state) {
            (Correction::Start(..), None, Some(JobState::Placed)) => self.start(world, attempt, fence),
            (Correction::Start(..), None, Some(JobState::Running)) => {
                world.log.must_apply(self.report(attempt, fence, Progress::finished(Outcome::Lost, "")));
            }
            (Correction::Cancel(..), None, Some(JobState::Placed | JobState::Running)) => {
                world.log.must_apply(self.report(attempt, fence, Progress::finished(Outcome::Cancelled, "")));
            }
            (Correction::Cancel(..), Some(held), _) if held.is_running => {
                held.outcome = Outcome::Cancelled;
                world.within(10 * SECOND, Event::Exit(self.facts.node, attempt));
            }
            _ => {}
        }
    }

    fn start(&mut self, world: &mut World, attempt: AttemptId, fence: Fence) {
        if !(self.stuck_until..self.deadline).contains(&world.now) {
            return;
        }
        for (earlier, record) in world.log.state.attempts_of(attempt.job) {
            let runner = world.runners.get(&record.node).unwrap_or(self);
            let may_overlap = world.abandoned.contains(earlier);
            assert!(
                may_overlap || !runner.runs(*earlier, world.now),
                "{attempt} starts while {earlier} runs"
            );
        }
        let outcome = if world.fails(8) {
            world.draw.pick(&[Outcome::Failed, Outcome::Failed, Outcome::Lost])
        } else {
            Outcome::Succeeded
        };
        self.held.insert(attempt, Held { fence, is_running: true, outcome });
        world.log.must_apply(self.report(attempt, fence, Progress::Started { at: world.log.now() }));
        let longest = if world.fails(2) { 2 * MINUTE } else { 5 * SECOND };
        world.within(longest, Event::Exit(self.facts.node, attempt));
    }

    pub fn exit(&mut self, world: &mut World, attempt: AttemptId) {
        let node = self.facts.node;
        let is_connected = self.is_connected(world.now);
        let Some(held) = self.held.get_mut(&attempt).filter(|held| held.is_running) else { return };
        if held.outcome != Outcome::Cancelled && world.log.state.paused_runs.contains(&attempt.job.run) {
            return world.after(INTERVAL, Event::Exit(node, attempt));
        }
        held.is_running = false;
        if is_connected && world.draw.one_in(4) {
            // Its output is copied until the node's next report.
            world.log.try_apply(FreeSlot { attempt, fence: held.fence, node }.into(), Fact::SlotFreed);
        } else if is_connected {
            self.report_ends(world);
        }
    }

    fn report_ends(&mut self, world: &mut World) {
        for (attempt, held) in self.held.iter().filter(|(_, held)| !held.is_running) {
            let finished = world.final_report(*attempt, held.outcome);
            world.log.apply(self.report(*attempt, held.fence, finished));
        }
        self.held.retain(|_, held| held.is_running);
    }

    fn report(&self, attempt: AttemptId, fence: Fence, what: Progress) -> Command {
        Command::Report(AttemptReport { attempt, fence, node: self.facts.node, what })
    }
}
