//! The replicated log and its state. Every entry and every plan passes through here, so that the oracle sees it.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use cluster_state::invariants::{check_state, check_step};
use domain::{DeliveryId, Fence, LogIndex, NewJob, NodeId, Reply, RepoId, RunId, Timestamp};
use planner::{Plan, Planner};
use state_machine::{Apply, Command, Effect, Entry};

use crate::scheduling::oracle::Oracle;
use crate::scheduling::seen::{Fact, Seen};
use crate::support::{START, accept_for, expanded, run};

#[derive(Default)]
pub struct Log {
    pub state: ClusterState,
    pub index: LogIndex,
    /// The leader's wall clock, counted from [`START`].
    pub clock: u64,
    /// None in histories that only measure. These record nothing below.
    pub oracle: Option<Oracle>,
    pub entries: Vec<Entry>,
    /// Those that the leader has not taken yet.
    pub effects: Vec<Effect>,
    /// Of a single entry.
    pub most_effects: usize,
    pub seen: Seen,
}

fn is_accepted(reply: &Reply) -> bool {
    match reply {
        Reply::Refused(_) => false,
        Reply::Placed { refused, .. } => refused.is_empty(),
        _ => true,
    }
}

impl Log {
    pub fn judged() -> Self {
        Self { oracle: Some(Oracle::default()), ..Self::default() }
    }

    pub fn now(&self) -> Timestamp {
        Timestamp(START + self.clock)
    }

    /// Returns false if any part of the command was refused.
    pub fn apply(&mut self, command: impl Into<Command>) -> bool {
        let command: Command = command.into();
        let entry = Entry::new(self.now(), command);
        self.index += 1;
        let Some(oracle) = &mut self.oracle else {
            return is_accepted(&self.state.apply(self.index, &entry).0);
        };
        let before = self.state.clone();
        let (reply, effects) = self.state.apply(self.index, &entry);
        oracle.judge_entry(self.index, &before, &self.state, &mut self.seen);
        // These read the whole state, so they run less often in larger clusters.
        if self.index.is_multiple_of(1 + 2 * self.state.nodes.len() as u64) {
            assert_eq!(check_state(&self.state).and(check_step(&before, &self.state)), Ok(()));
        }
        self.seen.note(Fact::Entry);
        self.most_effects = self.most_effects.max(effects.len());
        self.effects.extend(effects);
        self.entries.push(entry);
        is_accepted(&reply)
    }

    #[track_caller]
    pub fn must_apply(&mut self, command: Command) {
        assert!(self.apply(command), "refused: {:?}", self.entries.last());
    }

    /// Counts the fact if the command is accepted.
    pub fn try_apply(&mut self, command: Command, fact: Fact) -> bool {
        let is_accepted = self.apply(command);
        self.seen.note_if(is_accepted, fact);
        is_accepted
    }

    /// Adds a run as a push does. None if all nodes are lost.
    pub fn push(&mut self, repo: RepoId, mut jobs: Vec<NewJob>) -> Option<RunId> {
        let node = *self.state.nodes.iter().find(|(_, node)| !node.lost)?.0;
        let delivery = DeliveryId(self.index.into());
        jobs.iter_mut().enumerate().for_each(|(index, job)| job.key = format!("j{index}"));
        self.must_apply(accept_for(repo, delivery));
        self.must_apply(Command::from(state_machine::AssignExpansion { delivery, node }));
        self.must_apply(expanded((delivery, Fence(self.index)), vec![run(delivery.0, jobs)], None, None));
        Some(RunId(delivery.0))
    }

    pub fn plan(&mut self, planner: &mut Planner, candidates: &BTreeSet<NodeId>) -> Plan {
        let now = self.now();
        let plan = planner.plan(&self.state, candidates, now);
        let Some(oracle) = self.oracle.as_ref().filter(|_| !self.state.queue.is_empty()) else { return plan };
        self.seen.note(Fact::Plan);
        oracle.judge_plan(&self.state, candidates, now.max(self.state.now), &plan, &mut self.seen);
        if !plan.is_empty() {
            let mut copy = self.state.clone();
            copy.recount();
            assert_eq!(Planner::default().plan(&copy, candidates, now), plan, "a new planner disagrees");
            for (index, command) in (self.index + 1..).zip(plan.clone().commands()) {
                let (reply, _) = copy.apply(index, &Entry::new(now, command));
                assert!(is_accepted(&reply), "a fresh plan was refused: {plan:?}: {reply:?}");
            }
        }
        plan
    }

    /// Applies a plan that was made knowing all plans up to the index `known`. A plan that is refused in part counts
    /// as knowing none: it may have given away the room of a reservation that it expected to end.
    pub fn commit(&mut self, plan: Plan, mut known: LogIndex) {
        for reserve in plan.reservations {
            let fact = if reserve.out_of_turn { Fact::OutOfTurn } else { Fact::Reservation };
            if !self.try_apply(reserve.into(), fact) {
                self.seen.note(Fact::ReservationRefused);
                known = 0;
            }
        }
        if !plan.displacements.is_empty() {
            self.must_apply(state_machine::DisplaceHiddenWork { displacements: plan.displacements }.into());
        }
        if !plan.placements.is_empty() {
            if !self.apply(state_machine::Place { placements: plan.placements }) {
                self.seen.note(Fact::PlacementRefused);
                known = 0;
            }
            if let Some(oracle) = &mut self.oracle {
                oracle.planned_at.insert(Fence(self.index), known);
            }
        }
    }

    /// Replaces the state with its serialized form. A new planner must then agree with the old one.
    pub fn reload(&mut self, planner: &mut Planner) {
        let bytes = serde_json::to_vec(&self.state).expect("it can be written");
        let loaded: ClusterState = serde_json::from_slice(&bytes).expect("it can be read");
        let all = loaded.nodes.iter().map(|(id, _)| *id).collect();
        let now = self.now();
        assert_eq!(loaded.hash(), self.state.hash());
        assert_eq!(Planner::default().plan(&loaded, &all, now), planner.plan(&self.state, &all, now));
        self.state = loaded;
        self.seen.note(Fact::Reload);
    }

    /// A follower that never reloads must reach the same state.
    pub fn replay(&self) {
        let mut follower = ClusterState::default();
        for (index, entry) in (1..).zip(&self.entries) {
            follower.apply(index, entry);
        }
        assert_eq!(follower.hash(), self.state.hash(), "the same log gave another state");
        assert_eq!(check_state(&self.state), Ok(()));
    }
}
