//! Makes one plan. Jobs with reservations come first, then jobs that go out of turn, then all others in turn.

use std::collections::BTreeMap;

use super::choosing::NodeChooser;
use super::lines::LineId;
use super::node_set::NodeSet;
use super::nodes::NodeIndex;
use super::preemption::{find_victims, preemptible_below, preemptible_on_node};
use super::shapes::{ShapeId, Shapes};
use super::turns::{QueuedJob, TurnOrder};
use super::{Plan, Planner};
use crate::limits::{MAX_BATCH, MAX_RESERVATIONS, OUT_OF_TURN_MILLIS};
use crate::queue::{PlannedUsage, Sign, size_of_job};
use crate::{ClusterState, Job, JobId, Placement, Release, Reserve, Scope, Timestamp};

/// A job reserves no room against other shares before it has waited this long. A reservation costs a log entry
/// and leaves room unused, which a short wait is not worth.
const MIN_WAIT_TO_RESERVE_MILLIS: u64 = 60_000;
/// A plan ends after this many reservations. Each is committed by itself, and the placements wait for that.
const RESERVATIONS_PER_PLAN: usize = 16;

struct Round<'a> {
    state: &'a ClusterState,
    now: Timestamp,
    nodes: &'a mut NodeIndex,
    shapes: &'a mut Shapes,
    turns: TurnOrder<'a>,
    chooser: NodeChooser<'a>,
    planned: PlannedUsage,
    /// The nodes that have a reservation.
    reserved: NodeSet,
    /// The lines whose heads had their turn, found no room, and may reserve some.
    passed: Vec<usize>,
    /// For each shape, the highest priority for which no victims were found.
    no_victims: BTreeMap<ShapeId, i8>,
    victims: usize,
    placed_from: Vec<(JobId, LineId)>,
    plan: Plan,
}

pub(super) fn plan(planner: &mut Planner, state: &ClusterState, now: Timestamp) -> Plan {
    let Planner { lines, shapes, nodes, locality, .. } = planner;
    let mut round = Round {
        state,
        now,
        turns: TurnOrder::new(state, lines, shapes, nodes, now),
        nodes,
        shapes,
        chooser: NodeChooser::new(state, locality),
        planned: PlannedUsage::default(),
        reserved: NodeSet::default(),
        passed: Vec::new(),
        no_victims: BTreeMap::new(),
        victims: 0,
        placed_from: Vec::new(),
        plan: Plan::default(),
    };
    round.serve_reservations();
    round.serve_out_of_turn();
    while !round.is_full()
        && (round.nodes.has_a_free_slot() || round.may_preempt())
        && let Some(line) = round.turns.first()
    {
        round.serve(line);
    }
    let Round { placed_from, plan, .. } = round;
    planner.lines.planned = placed_from;
    plan
}

impl<'a> Round<'a> {
    fn is_full(&self) -> bool {
        self.plan.placements.len() >= MAX_BATCH || self.plan.reservations.len() >= RESERVATIONS_PER_PLAN
    }

    fn serve_reservations(&mut self) {
        let state = self.state;
        let all = state.reservations.iter().filter_map(|(id, node)| {
            let (repo, shape) = (state.repo_of(id.run), self.shapes.id_of(&state.jobs.get(id)?.kind));
            let job = QueuedJob { turn: state.turn_of(*id)?, repo, shape, tenant: state.tenant(repo) };
            Some((job, self.nodes.position(*node)?))
        });
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(job, _)| job.turn);
        for (job, at) in &all {
            self.turns.charge(&job.tenant.share, size_of_job(&self.shapes.get(job.shape).example));
            self.set_reserved(job, *at, true);
        }
        for (job, at) in &all {
            self.serve_reserved(job, *at);
        }
    }

    /// Places a job that has a reservation, on any node, or preempts for it. Otherwise its room stays kept.
    fn serve_reserved(&mut self, job: &QueuedJob, at: usize) {
        self.set_reserved(job, at, false);
        if self.is_within_limits(job) {
            if let Some((at, record)) = self.choose(job) {
                return self.place(job, at, record);
            }
            if self.may_preempt()
                && self.state.preempted.iter().all(|(_, by)| *by != job.turn.job)
                && let Some((at, victims)) = self.victims_for(job, Some(at))
                && !victims.is_empty()
            {
                return self.reserve(job, at, victims, false);
            }
        }
        self.set_reserved(job, at, true);
    }

    /// Prevents starvation: now and then, each share's first job goes ahead of all shares. Otherwise a share that
    /// uses many common nodes would never get a scarce one.
    fn serve_out_of_turn(&mut self) {
        let (state, now) = (self.state, self.now);
        let is_long_ago = |at| now.millis_since(at) >= OUT_OF_TURN_MILLIS;
        let may_go =
            |share: &Scope| state.accounts.get(share).is_none_or(|it| is_long_ago(it.out_of_turn_at));
        for (_, line) in self.turns.due_lines(now, may_go) {
            let job = self.turns.head(line).clone();
            if self.has_waited(&job, OUT_OF_TURN_MILLIS)
                && self.is_within_limits(&job)
                && let Some(at) = self.node_to_reserve(&job)
            {
                self.reserve(&job, at, Vec::new(), true);
                self.turns.advance(line);
                self.serve_reserved(&job, at);
            }
        }
    }

    fn has_waited(&self, job: &QueuedJob, millis: u64) -> bool {
        self.state.jobs.get(&job.turn.job).is_some_and(|job| self.now.millis_since(job.queued_at) >= millis)
    }

    /// Places, reserves for or blocks the first job of the line whose turn it is.
    fn serve(&mut self, line: usize) {
        let job = self.turns.head(line).clone();
        if !self.is_within_limits(&job) {
            self.turns.block(line);
        } else if let Some((at, record)) = self.choose(&job) {
            if !self.reserve_for_passed(at, &job.tenant.share) {
                self.place(&job, at, record);
                self.turns.advance(line);
            }
        } else if let Some((at, victims)) = self.victims_for(&job, None) {
            self.reserve(&job, at, victims, false);
            self.turns.advance(line);
        } else {
            if job.turn.due <= self.now || self.has_waited(&job, MIN_WAIT_TO_RESERVE_MILLIS) {
                self.passed.push(line);
            }
            self.turns.block(line);
        }
    }

    /// A job of the share `taker` is about to take room on this node. If a job had its turn earlier and could use
    /// the node, it reserves the room. Otherwise small jobs would keep a large one waiting for ever, and take its
    /// share. Jobs of its own share may pass it until it is due.
    fn reserve_for_passed(&mut self, at: usize, taker: &Scope) -> bool {
        if self.reserved.contains(at) || !self.may_reserve() {
            return false;
        }
        while let Some(found) = self.passed.iter().map(|line| self.turns.head(*line)).position(|job| {
            self.shapes.get(job.shape).suitable.contains(at)
                && (job.turn.due <= self.now || job.tenant.share != *taker)
        }) {
            let line = self.passed.remove(found);
            let job = self.turns.head(line).clone();
            if self.is_within_limits(&job) {
                self.reserve(&job, at, Vec::new(), false);
                self.turns.advance(line);
                // The share has used its turn, and the line's next job may be ahead of its other passed jobs.
                self.turns.unblock_share_of(line, &mut self.passed);
                return true;
            }
        }
        false
    }

    /// `own` is the node that the job has reserved. It is tried first.
    fn victims_for(&mut self, job: &QueuedJob, own: Option<usize>) -> Option<(usize, Vec<JobId>)> {
        if !self.may_preempt() {
            return None;
        }
        let (shape, priority) = (self.shapes.get(job.shape), self.state.jobs.get(&job.turn.job)?.priority);
        let (state, nodes, wanted) = (self.state, &*self.nodes, &shape.amount);
        let is_usable =
            |at| shape.suitable.contains(at) && nodes.offered.contains(at) && !self.reserved.contains(at);
        let is_affordable = |jobs| state.may_preempt(self.victims + jobs, self.now);
        let found = own.and_then(|at| {
            find_victims(
                state,
                nodes,
                wanted,
                priority,
                preemptible_on_node(state, priority, nodes.id(at)),
                is_usable,
                is_affordable,
            )
        });
        if found.is_some() || self.no_victims.get(&job.shape) >= Some(&priority) {
            return found;
        }
        let found = find_victims(
            state,
            nodes,
            wanted,
            priority,
            preemptible_below(state, priority),
            is_usable,
            is_affordable,
        );
        if found.is_none() {
            self.no_victims.insert(job.shape, priority);
        }
        found
    }

    fn may_preempt(&self) -> bool {
        self.state.tally.preemptible.len() > 0
            && self.may_reserve()
            && self.state.may_preempt(self.victims + 1, self.now)
    }

    fn may_reserve(&self) -> bool {
        self.state.release >= Release::SECOND
            && !self.is_full()
            && self.state.reservations.len() + self.plan.reservations.len() < MAX_RESERVATIONS
    }

    fn is_within_limits(&self, job: &QueuedJob) -> bool {
        let labels = &self.shapes.get(job.shape).example.labels;
        self.state.reached_limit(&job.tenant, labels, &self.planned, self.now).is_none()
    }

    fn choose(&mut self, job: &QueuedJob) -> Option<(usize, &'a Job)> {
        self.chooser.choose(job.turn.job, job.repo, self.shapes.current(job.shape, self.nodes), self.nodes)
    }

    /// The suitable node with the least load.
    fn node_to_reserve(&mut self, job: &QueuedJob) -> Option<usize> {
        if !self.may_reserve() {
            return None;
        }
        let suitable = self.shapes.current(job.shape, self.nodes).suitable.iter();
        let usable = suitable.filter(|at| self.nodes.offered.contains(*at) && !self.reserved.contains(*at));
        usable.min_by_key(|at| self.nodes.load(*at))
    }

    fn place(&mut self, job: &QueuedJob, at: usize, record: &Job) {
        let shape = self.shapes.get(job.shape);
        self.nodes.adjust_free(at, Sign::Minus, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), 1, 1);
        self.placed_from.push((job.turn.job, (job.repo, job.shape)));
        self.chooser.note_placement(job.turn.job.run, at);
        self.plan.placements.push(Placement {
            job: job.turn.job,
            number: record.attempts + 1,
            node: self.nodes.id(at),
        });
    }

    fn reserve(&mut self, job: &QueuedJob, at: usize, victims: Vec<JobId>, out_of_turn: bool) {
        self.set_reserved(job, at, true);
        self.victims += victims.len();
        self.plan.reservations.push(Reserve {
            job: job.turn.job,
            node: self.nodes.id(at),
            victims,
            out_of_turn,
        });
    }

    /// Counts a job with a reservation as if it ran, or undoes that.
    fn set_reserved(&mut self, job: &QueuedJob, at: usize, is_kept: bool) {
        let shape = self.shapes.get(job.shape);
        let (sign, jobs) = if is_kept { (Sign::Minus, 1) } else { (Sign::Plus, -1) };
        self.nodes.adjust_free(at, sign, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), jobs, 0);
        self.reserved.set(at, is_kept);
    }
}
