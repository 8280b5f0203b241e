//! Stands in for the leader's actors. The decisions are the real ones: only their timing and their losses are drawn.

use std::mem;
use std::time::Duration;

use domain::{BootId, LogIndex, NodeId};
use planner::{Correction, LeaseTable, Plan, Planner, UnacknowledgedPlacements};
use state_machine::{Command, Effect};

use super::{Event, INTERVAL, LEASE, World};
use crate::scheduling::SECOND;
use crate::scheduling::seen::Fact;

const ACKNOWLEDGE: Duration = Duration::from_secs(10);

pub struct Leader {
    pub term: u64,
    began: u64,
    /// How far its wall clock is ahead.
    pub skew: u64,
    pub leases: LeaseTable,
    unheld: UnacknowledgedPlacements,
    pub planner: Planner,
    is_planning: bool,
}

impl Leader {
    pub fn new(term: u64, began: u64, skew: u64) -> Self {
        // These runners stop every job with their lease.
        let lease = Duration::from_millis(LEASE);
        let leases = LeaseTable::new(lease).with_safe_job_time(lease);
        let (unheld, planner) = Default::default();
        Self { term, began, skew, leases, unheld, planner, is_planning: false }
    }

    /// Its monotonic clock.
    pub fn clock(&self, now: u64) -> Duration {
        Duration::from_millis(now - self.began)
    }
}

impl World {
    pub(super) fn change_leader(&mut self) {
        let next = Leader::new(self.leader.term + 1, self.now, self.draw.within(0..=30 * SECOND));
        self.deposed = Some((mem::replace(&mut self.leader, next), self.log.state.clone()));
        self.log.seen.note(Fact::LeaderChange);
    }

    pub(super) fn wake_scheduler(&mut self) {
        if !mem::replace(&mut self.leader.is_planning, true) {
            // Plans for large clusters are rarer, because they take long to judge.
            self.within(4 * SECOND + 80 * self.scale, Event::Plan { term: self.leader.term });
        }
    }

    pub(super) fn plan(&mut self) {
        let now = self.leader.clock(self.now);
        let candidates = self.leader.leases.candidates(&self.log.state, now);
        let plan = self.log.plan(&mut self.leader.planner, &candidates);
        let term = Some(self.leader.term);
        let known = self.log.index;
        self.leader.is_planning = false;
        if plan.is_empty() {
            return;
        }
        if self.leader.leases.is_premature(&plan, &self.log.state, &candidates, now) {
            self.log.seen.note(Fact::PlanPremature);
        } else if self.fails(12) {
            self.log.seen.note(Fact::PlanDropped);
        } else if self.fails(8) {
            self.log.seen.note(Fact::PlanLate);
            self.within(40 * SECOND, Event::Commit { term: None, plan, known });
        } else if self.fails(4) {
            self.log.seen.note(Fact::PlanDelayed);
            self.leader.is_planning = true;
            self.within(INTERVAL, Event::Commit { term, plan, known });
        } else {
            self.commit(term, plan, known);
        }
    }

    pub(super) fn commit(&mut self, term: Option<u64>, plan: Plan, known: LogIndex) {
        let is_awaited = term == Some(self.leader.term);
        self.leader.is_planning &= !is_awaited;
        // Other plans may have overtaken one that nobody waited for.
        self.log.commit(plan, if is_awaited { known } else { 0 });
    }

    pub(super) fn dispatch(&mut self) {
        for effect in mem::take(&mut self.log.effects) {
            match effect {
                _ if self.fails(10) => self.log.seen.note(Fact::EffectLost),
                Effect::StartAttempt { node, attempt, fence } => {
                    self.tell(node, Correction::Start(attempt, fence))
                }
                Effect::CancelAttempt { node, attempt, fence } => {
                    self.tell(node, Correction::Cancel(attempt, fence))
                }
                _ => {
                    let rest = self.leader.leases.observe_effect(
                        &self.log.state,
                        &effect,
                        self.leader.clock(self.now),
                    );
                    self.log.seen.note_if(rest.is_some(), Fact::Rest);
                }
            }
        }
    }

    fn tell(&mut self, node: NodeId, correction: Correction) {
        let longest = if self.fails(20) { LEASE } else { SECOND / 10 };
        self.within(longest, Event::Tell(node, correction));
    }

    pub(super) fn reconcile(&mut self) {
        let state = self.log.state.clone();
        let now = self.leader.clock(self.now);
        self.leader.leases.confirm(now);
        self.leader.leases.set_wall_time(self.log.now());
        for (node, boot) in self.leader.leases.expire(&state, now) {
            self.within(INTERVAL, Event::Lose { term: self.leader.term, node, boot });
        }
        for command in self.leader.leases.abandon(&state, now) {
            self.abandoned.extend(command.attempts.iter().map(|(attempt, _)| *attempt));
            self.log.try_apply(command.into(), Fact::Abandoned);
        }
        let heartbeats = self.leader.leases.heartbeats();
        for (node, attempt, fence) in self.leader.unheld.find_overdue(now, ACKNOWLEDGE, &state, &heartbeats) {
            self.log.try_apply(
                Command::from(state_machine::Unplace { attempt, fence, reason: String::new() }),
                Fact::TakenBack,
            );
            self.leader.leases.start_cooldown(node, now);
        }
        for end in self.leader.leases.stranded_reservations(&state, now) {
            self.log.try_apply(end.into(), Fact::ReservationEnded);
        }
        for heartbeat in heartbeats {
            for correction in heartbeat.corrections(&state) {
                self.log.seen.note(Fact::Correction);
                self.tell(heartbeat.node, correction);
            }
        }
        for (job, _) in state.backoffs.iter() {
            self.log.try_apply(Command::from(state_machine::EndBackoff { job: *job }), Fact::BackoffEnded);
        }
        let runs: Vec<_> =
            state.runs.iter().filter(|(_, run)| run.outcome.is_some()).map(|(id, _)| *id).collect();
        if !runs.is_empty() {
            self.log.must_apply(Command::from(state_machine::ForgetRuns { runs }));
        }
        self.wake_scheduler();
    }

    pub(super) fn lose(&mut self, node: NodeId, boot: BootId) {
        if self.log.try_apply(Command::from(state_machine::LoseNode { node, boot }), Fact::NodeLost) {
            assert!(self.runners[&node].deadline <= self.now, "{node} was given up while it had a lease");
            self.leader.leases.forget(node, boot);
        }
    }
}
