//! A model of a peer or a worker: it joins, links, keeps its lease, and runs what the state places on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{AttemptId, BootId, HeldAttempt, NodeName, Outcome, PoolSettings};
use planner::Heartbeat;
use state_machine::{AnnounceTraits, Command, Join, NodeRegistration, Unplace};

use super::attempt::Attempt;
use super::copies::Admission;
use super::{LEASE, World};
use crate::support::workers::{announcement, join, registration};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    NeverJoins,
    /// Registers, but never announces its properties.
    NoEngine,
    NoOffer,
    /// Ends as soon as it has announced its properties.
    Crashes,
    /// Offers its slots, but starts no job.
    IgnoresJobs,
}

pub const FLAWS: [Flaw; 5] =
    [Flaw::NeverJoins, Flaw::NoEngine, Flaw::NoOffer, Flaw::Crashes, Flaw::IgnoresJobs];

pub struct Host {
    pub facts: NodeRegistration,
    pub flaw: Option<Flaw>,
    pub cut_until: u64,
    /// It offers no slots until then, because a job has filled its disk.
    full_until: u64,
    announcement: AnnounceTraits,
    /// None once it knows that it has joined.
    token: Option<u64>,
    /// The end of its lease.
    deadline: u64,
    held: BTreeMap<AttemptId, Attempt>,
}

impl Host {
    pub fn new(number: u64, name: NodeName, token: Option<u64>, offer: &PoolSettings) -> Self {
        let facts = NodeRegistration { name, ..registration(number, offer) };
        let announcement = announcement(number, offer);
        Self {
            facts,
            flaw: None,
            cut_until: 0,
            full_until: 0,
            announcement,
            token,
            deadline: 0,
            held: BTreeMap::new(),
        }
    }

    pub fn pool(&self) -> &String {
        &self.announcement.traits.pool
    }

    pub fn set_architecture(&mut self, architecture: &str) {
        Arc::make_mut(&mut self.announcement.traits)
            .attributes
            .insert("arch".to_owned(), architecture.to_owned());
    }

    /// Returns a new process on a copy of this one's disk, once that has an identity.
    pub fn copy(&self, boot: BootId) -> Option<Self> {
        self.token.is_none().then(|| Self {
            facts: NodeRegistration { boot, ..self.facts.clone() },
            announcement: self.announcement.clone(),
            cut_until: 0,
            deadline: 0,
            held: BTreeMap::new(),
            ..*self
        })
    }

    pub fn is_copy(&self) -> bool {
        !self.facts.boot.has_home_of(BootId(1))
    }

    pub fn is_busy(&self) -> bool {
        self.held.values().any(Attempt::is_running)
    }

    /// Returns whether it runs a job that holds a lock, and may do so at this time.
    pub fn runs_job_with_lock(&self, now: u64) -> bool {
        self.deadline > now && self.held.values().any(|held| held.is_running() && held.ends_with_lease())
    }

    /// Starts the machine again from an earlier snapshot.
    pub fn restore(&mut self) {
        self.facts.boot.0 += 1;
        self.held.values_mut().for_each(Attempt::restore);
    }

    /// Lets a running job fill the disk. It fails, and the jobs beside it are lost. Returns false if no job runs.
    pub fn fill_disk(&mut self, now: u64, seconds: u64) -> bool {
        let mut running = self.held.values_mut().filter(|held| held.is_running());
        let Some(filler) = running.next() else { return false };
        filler.crash(Outcome::Failed);
        running.for_each(|bystander| bystander.crash(Outcome::Lost));
        self.full_until = now + seconds;
        true
    }

    pub fn is_settled(&self, world: &World) -> bool {
        self.flaw.is_none_or(|flaw| flaw == Flaw::IgnoresJobs)
            && self.cut_until < world.now
            && self.deadline > world.now
            && !self.needs_link(world)
    }

    fn needs_link(&self, world: &World) -> bool {
        let state = &world.log.state;
        let node = self.facts.node;
        state.is_worker(node)
            && state.peer_of(node).and_then(|peer| state.nodes.get(&peer)).is_none_or(|peer| peer.lost)
    }

    /// Returns false if the process ends.
    pub fn step(&mut self, world: &mut World) -> bool {
        let NodeRegistration { node, boot, .. } = self.facts;
        for held in self.held.values_mut() {
            held.advance(world, self.deadline);
        }
        if world.now < self.cut_until || self.flaw == Some(Flaw::NeverJoins) {
            return true;
        }
        if let Some(token) = self.token {
            return self.join(world, token);
        }
        match world.admit(&self.facts) {
            Admission::Admitted => {}
            Admission::Waiting => return true,
            Admission::Refused => return false,
        }
        if self.needs_link(world) || world.log.state.is_worker(node) && world.fails(100) {
            let old = world.log.state.peer_of(node);
            let link = world.link(&self.facts);
            assert!(world.log.apply(link));
            world.log.note_if(old.is_some_and(|old| old != link.peer), "relinked");
        }
        if !world.log.state.is_registered(node, boot) {
            world.log.apply(Command::RegisterNode(self.facts.clone()));
            return !world.log.state.removed.contains(&node);
        }
        if self.flaw != Some(Flaw::NoEngine)
            && *world.log.state.node_properties(node) != self.announcement.traits
        {
            assert!(world.log.apply(AnnounceTraits { boot, ..self.announcement.clone() }));
        }
        // A machine with one flaw often has another.
        if self.flaw == Some(Flaw::NoEngine) && world.fails(20) {
            self.cut_until = world.now + 3 * LEASE;
        }
        match self.flaw {
            Some(Flaw::Crashes) => return false,
            Some(Flaw::IgnoresJobs) => self.ignore_jobs(world),
            _ => self.work(world),
        }
        self.renew(world);
        true
    }

    fn join(&mut self, world: &mut World, token: u64) -> bool {
        let is_repeated = world.log.state.is_worker(self.facts.node);
        let is_admitted =
            world.log.apply(Join { name: self.facts.name.clone(), ..join(self.facts.node.0, token) });
        assert!(is_admitted || !is_repeated, "a repeated join was refused");
        world.log.note_if(is_repeated, "join repeated");
        self.token = world.fails(5).then_some(token);
        is_admitted
    }

    /// Stands in for the leader, which takes back what a node does not start.
    fn ignore_jobs(&self, world: &mut World) {
        let node = self.facts.node;
        let placed = world.log.state.held_jobs(node).map(|(id, job)| (job.attempt_id(id), job.fence));
        for (attempt, fence) in Vec::from_iter(placed) {
            assert!(world.log.apply(Unplace { attempt, fence, reason: "not started".to_owned() }));
            let clock = world.leader.clock(world.now);
            world.leader.leases.start_cooldown(node, clock);
        }
    }

    fn work(&mut self, world: &mut World) {
        let node = self.facts.node;
        let has_lease = self.deadline > world.now;
        let placed = world.log.state.held_jobs(node).map(|(id, job)| (job.attempt_id(id), job.fence));
        let placed = BTreeMap::from_iter(placed);

        for (&id, &fence) in placed.iter().filter(|_| has_lease) {
            if !self.held.contains_key(&id) {
                world.note_start(self, id);
                self.held.insert(id, Attempt::start(world, node, id, fence));
            }
        }

        for (id, held) in &mut self.held {
            // It asks even if it was replaced, as a node does whose state is stale.
            if has_lease {
                held.ask_for_mark(world);
            }
            if !placed.contains_key(id) {
                held.give_up(world);
            }
            held.report_end(world);
        }
        self.held.retain(|_, held| !held.has_ended());
    }

    fn renew(&mut self, world: &mut World) {
        let NodeRegistration { node, boot, capacity, .. } = self.facts;
        let holdings = self.held.iter().map(|(id, held)| HeldAttempt {
            job: id.job,
            number: id.number,
            fence: held.fence,
        });
        let offers = matches!(self.flaw, None | Some(Flaw::IgnoresJobs)) && self.full_until <= world.now;
        let slots = if offers { capacity.slots - self.held.len() as u16 } else { 0 };
        let received_at = world.leader.clock(world.now);
        if let Ok(granted) = world.leader.leases.renew(Heartbeat {
            node,
            boot,
            received_at,
            holdings: holdings.collect(),
            slots,
        }) {
            self.deadline = world.now + granted.as_secs();
        }
    }
}
