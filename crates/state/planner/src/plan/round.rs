//! Builds one plan. Serves jobs with reservations first, then starving jobs, then all others in fair-share
//! order.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, PlannedUsage};
use domain::limits::{MAX_BATCH, MAX_RESERVATIONS, OUT_OF_TURN_MILLIS};
use domain::{Capability, Job, JobId, Scope, Sign, Timestamp, size_of_job};
use state_machine::{Placement, Reserve};

use super::choosing::NodeChooser;
use super::lines::LineId;
use super::node_set::NodeSet;
use super::nodes::NodeIndex;
use super::preemption::{find_victims, preemptible_below, preemptible_on_node};
use super::shapes::{ShapeId, Shapes};
use super::turns::{QueuedJob, TurnOrder};
use super::{Plan, Planner};

/// How long a job must have been queued before it may reserve capacity against other shares. A reservation
/// costs a log entry and leaves capacity idle, which is not worthwhile for a short wait.
const MIN_WAIT_TO_RESERVE_MILLIS: u64 = 60_000;
/// A plan stops at this many reservations, because each is a separate log entry that delays the placements.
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
    /// Lines whose first job fitted on no node, and has waited long enough to reserve a node.
    passed: Vec<usize>,
    /// For each shape, the highest priority at which the search for jobs to preempt has failed.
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
            let repo = state.repo_of(id.run);
            let shape = self.shapes.id_of(&state.jobs.get(id)?.kind);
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

    /// Tries to place a job that has a reservation, on any node, or else to preempt jobs for it. If neither
    /// works, the reservation stays.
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

    /// Prevents starvation: once an hour, a share's long-waiting first job may go ahead of all shares.
    /// Otherwise a share that uses many ordinary nodes would never get a scarce node.
    fn serve_out_of_turn(&mut self) {
        let state = self.state;
        let now = self.now;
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

    /// Handles the line's first job: places it, reserves a node for it, or skips the line for this plan.
    fn serve(&mut self, line: usize) {
        let job = self.turns.head(line).clone();
        if !self.is_within_limits(&job) {
            self.turns.block(line);
        } else if let Some((at, record)) = self.choose(&job) {
            if !self.reserve_for_skipped_job(at, &job.tenant.share) {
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

    /// Called before a job of the share `taker` is placed on the node `at`. Reserves the node instead for an
    /// earlier job that suits it but did not fit, and returns whether it did. Otherwise small jobs could
    /// starve a large job. Jobs of the same share may overtake the large job until it is due.
    fn reserve_for_skipped_job(&mut self, at: usize, taker: &Scope) -> bool {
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
                // Reconsider the share's skipped lines: its rank has changed, and this line's next job may
                // come first.
                self.turns.unblock_share_of(line, &mut self.passed);
                return true;
            }
        }
        false
    }

    /// Finds a node and the jobs to preempt there. Tries `own`, the node that the job has reserved, first.
    fn victims_for(&mut self, job: &QueuedJob, own: Option<usize>) -> Option<(usize, Vec<JobId>)> {
        if !self.may_preempt() {
            return None;
        }
        let shape = self.shapes.get(job.shape);
        let priority = self.state.jobs.get(&job.turn.job)?.priority;
        let state = self.state;
        let nodes = &*self.nodes;
        let wanted = &shape.amount;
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
        !self.state.tally.preemptible.is_empty()
            && self.may_reserve()
            && self.state.may_preempt(self.victims + 1, self.now)
    }

    fn may_reserve(&self) -> bool {
        self.state.release.has(Capability::QueuePolicy)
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

    /// Returns the least loaded node that suits the job and is not reserved yet.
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

    /// Charges a reserved job to its node and its limits as if it were running. Undoes that if `is_kept` is
    /// false.
    fn set_reserved(&mut self, job: &QueuedJob, at: usize, is_kept: bool) {
        let shape = self.shapes.get(job.shape);
        let (sign, jobs) = if is_kept { (Sign::Minus, 1) } else { (Sign::Plus, -1) };
        self.nodes.adjust_free(at, sign, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), jobs, 0);
        self.reserved.set(at, is_kept);
    }
}
