//! A model of an attempt on a host: its steps, its mark and its permit. Its steps write to the ledger.

use cluster_state::Deadline;
use domain::{AttemptId, Fence, Mark, MarkCause, NodeId, Outcome, Timestamp};
use fixtures::effects::{End, Entry, Step};
use state_machine::{AttemptReport, Progress};

use super::ledger::EFFECT_NAME;
use super::{LEASE, SAFE_JOB_TIME, World};
use crate::support::START;

const STEP_SECONDS: [u64; 4] = [1, 3, 10, 40];

pub struct Attempt {
    id: AttemptId,
    pub fence: Fence,
    node: NodeId,
    phase: Phase,
    deadline: Deadline,
    is_marked: bool,
    has_outlived_lease: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// `entry` is the step's index in the job's part of the ledger.
    Running {
        step: Step,
        until: u64,
        entry: usize,
    },
    AwaitingMark,
    Ended(Outcome),
}

impl Attempt {
    /// Reports the start and begins the check, if the job has one. Otherwise the mark reports the start.
    pub fn start(world: &mut World, node: NodeId, id: AttemptId, fence: Fence) -> Self {
        let deadline = world.log.state.deadline_of(id.job, false);
        let phase = Phase::AwaitingMark;
        let mut attempt =
            Self { id, fence, node, phase, deadline, is_marked: false, has_outlived_lease: false };

        if world.log.ledger.job(id.job).has_check {
            let started = Progress::Started { at: world.log.clock };
            assert!(attempt.report(world, started));
            attempt.begin(world, Step::Check);
        }
        attempt
    }

    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. })
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended(_))
    }

    pub fn ends_with_lease(&self) -> bool {
        self.deadline == Deadline::Lease
    }

    /// Lets the time since the last call pass. This needs no link to the cluster.
    pub fn advance(&mut self, world: &mut World, lease_end: u64) {
        let permit_end = match self.deadline {
            Deadline::Lease => lease_end,
            Deadline::SafeJobTime => lease_end + SAFE_JOB_TIME - LEASE,
            Deadline::Never => u64::MAX,
        };

        if let Phase::Running { step, until, entry } = self.phase {
            let reached = world.now.min(until).min(permit_end);
            self.has_outlived_lease |= reached > lease_end;
            world.log.ledger.entry(self.id.job, entry).ended = reached;

            if reached == until {
                let has_more = step == Step::Check && world.log.ledger.job(self.id.job).has_effect;
                let next = if has_more { Phase::AwaitingMark } else { Phase::Ended(Outcome::Succeeded) };
                self.end_step(world, End::Completed, next);
            }
        }

        if permit_end <= world.now && !self.has_ended() {
            let end = if self.ends_with_lease() { End::Stopped } else { End::GivenUp };
            self.end_step(world, end, Phase::Ended(Outcome::Lost));
            world.log.note("fenced itself");
        }
    }

    /// Begins the effect, if it is next and the cluster commits the mark. The node must have a lease.
    pub fn ask_for_mark(&mut self, world: &mut World) {
        if self.phase != Phase::AwaitingMark {
            return;
        }

        let step = u16::from(world.log.ledger.job(self.id.job).has_check);
        let at = Timestamp(START + world.now * 1000);
        let mark = Mark { step, step_name: EFFECT_NAME.to_owned(), cause: MarkCause::Secret, at };
        if !self.report(world, Progress::Marked(mark)) {
            self.phase = Phase::Ended(Outcome::Lost);
            return world.log.note("mark refused");
        }

        self.is_marked = true;
        if !world.keeps_long_permits {
            self.deadline = world.log.state.deadline_of(self.id.job, true);
        }
        self.begin(world, Step::Effect);
    }

    pub fn report_end(&self, world: &mut World) {
        let Phase::Ended(outcome) = self.phase else { return };
        let counts = self.report(world, Progress::finished(outcome, ""));
        world.log.note_if(
            counts && self.has_outlived_lease && outcome == Outcome::Succeeded,
            "outlived its lease",
        );
    }

    /// Stops the attempt, because the cluster no longer counts on it.
    pub fn give_up(&mut self, world: &mut World) {
        self.end_step(world, End::GivenUp, Phase::Ended(Outcome::Lost));
    }

    /// Ends the attempt by a fault of its machine.
    pub fn crash(&mut self, outcome: Outcome) {
        self.phase = Phase::Ended(outcome);
    }

    /// Sets the machine back to a moment before the mark. An attempt without one is lost with its container.
    pub fn restore(&mut self) {
        self.phase = if self.is_marked { Phase::AwaitingMark } else { Phase::Ended(Outcome::Lost) };
    }

    fn begin(&mut self, world: &mut World, step: Step) {
        let entry = Entry {
            step,
            attempt: self.id.number.into(),
            began: world.now,
            ended: world.now,
            // This stays if the host vanishes.
            end: End::Crashed,
            has_other_peer: world.peers > 1 || self.node.0 > world.peers,
        };

        let until = world.now + world.draw.pick(&STEP_SECONDS);
        self.phase = Phase::Running { step, until, entry: world.log.ledger.add_entry(self.id.job, entry) };
    }

    fn end_step(&mut self, world: &mut World, end: End, next: Phase) {
        if let Phase::Running { entry, .. } = self.phase {
            world.log.ledger.entry(self.id.job, entry).end = end;
        }
        self.phase = next;
    }

    fn report(&self, world: &mut World, what: Progress) -> bool {
        world.log.apply(AttemptReport { attempt: self.id, fence: self.fence, node: self.node, what })
    }
}
