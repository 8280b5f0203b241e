//! Builds one plan: decides which queued jobs go to which nodes.
//!
//! Expedited jobs come first, then jobs with a reservation, then starving jobs, then all others in fair-share order.
//! Hidden work gets what is left.
//!
//! - An *expedited* job is an approved deployment or a rollback. It takes no turn in its line.
//! - *Hidden* work builds snapshots. Any other job *displaces* it, and it reserves nothing.
//! - A *share* is a group of jobs that the queue treats fairly against other such groups.
//! - A *shape* is what a job requires of a node. Its `example` is any one job of that shape.
//! - A *line* has the queued jobs of one repository and one shape. Only its first job is considered.
//! - A job is *due* once it has waited so long that newer jobs of its share may not overtake it.
//! - A job is *starving* if it is due, comes first in its share, and has waited for `OUT_OF_TURN_MILLIS`.
//! - A *tenant* is a repository's share, with the limits that apply to the repository's jobs.
//! - A *reservation* keeps a node's capacity for a job that does not fit yet. It may name *victims*: running
//!   jobs of lower priority, which are preempted to make room.
//! - The *offered* nodes are those that can take jobs in this plan.
//!
//! The lines take turns, as the [`TurnOrder`] decides. In its turn, a line's first job is *served*: the plan tries to
//! place it, or else to reserve a node for it. Afterwards the line is one of these:
//!
//! - *advanced*: its next job comes first, and its share is charged for the job that was served;
//! - *blocked*: it gets no more turns in this plan;
//! - *skipped*: it is blocked, but its job may still reserve a node that a later job is about to take.
//!
//! In this file, `node` is a position in the [`NodeIndex`], and `line` is a position in the [`TurnOrder`].

mod expedited;
mod hidden_work;

use std::collections::BTreeMap;

use cluster_state::{ClusterState, PlannedUsage};
use domain::limits::{MAX_BATCH, MAX_RESERVATIONS, OUT_OF_TURN_MILLIS};
use domain::{Job, JobId, Scope, Sign, Timestamp, size_of_job};
use state_machine::{Placement, Reserve};

use super::choosing::NodeChooser;
use super::lines::LineId;
use super::node_set::NodeSet;
use super::nodes::NodeIndex;
use super::preemption::{find_victims, preemptible_below, preemptible_on_node};
use super::shapes::{ShapeId, Shapes};
use super::turns::{QueuedJob, TurnOrder};
use super::{Plan, Planner};
use hidden_work::{HiddenJob, running_hidden_jobs};

/// How long a job must have been queued before it may reserve capacity against other shares. A reservation
/// costs a log entry and leaves capacity idle, which is not worthwhile for a short wait.
const MIN_WAIT_TO_RESERVE_MILLIS: u64 = 60_000;
/// A plan stops at this many reservations, because each is a separate log entry that delays the placements.
const RESERVATIONS_PER_PLAN: usize = 16;

/// A job, and the node that it has reserved.
type Reservation = (QueuedJob, usize);

/// The state of a plan while it is built.
struct Round<'a> {
    state: &'a ClusterState,
    now: Timestamp,
    nodes: &'a mut NodeIndex,
    shapes: &'a mut Shapes,
    turns: TurnOrder<'a>,
    chooser: NodeChooser<'a>,
    /// What this plan's placements and reservations count against the tenants' limits.
    planned: PlannedUsage,
    /// The nodes that have a reservation.
    reserved: NodeSet,
    /// Lines whose first job fits on no node, and has waited long enough to reserve one.
    skipped_lines: Vec<usize>,
    /// For each shape, the highest priority at which the search for jobs to preempt has failed.
    failed_victim_searches: BTreeMap<ShapeId, i8>,
    /// How many jobs this plan preempts.
    victim_count: usize,
    /// The hidden jobs that occupy a node, in the order in which they are displaced.
    hidden: Vec<HiddenJob<'a>>,
    /// The placed jobs, each with the line that it comes from.
    placed_from: Vec<(JobId, LineId)>,
    plan: Plan,
}

enum ReservationKind {
    /// The job waits for running jobs to end, and later jobs must not take the room.
    InTurn,
    /// Like `InTurn`, but the job is starving and goes ahead of all shares.
    OutOfTurn,
    /// These jobs are preempted to make room.
    Preempting(Vec<JobId>),
}

pub(super) fn plan(planner: &mut Planner, state: &ClusterState, now: Timestamp) -> Plan {
    let Planner { lines, shapes, nodes, locality, .. } = planner;
    let expedited = state.expedited_turns();
    let mut round = Round {
        state,
        now,
        turns: TurnOrder::new(state, lines, &expedited, shapes, nodes, now),
        hidden: running_hidden_jobs(state, nodes),
        nodes,
        shapes,
        chooser: NodeChooser::new(state, locality),
        planned: PlannedUsage::default(),
        reserved: NodeSet::default(),
        skipped_lines: Vec::new(),
        failed_victim_searches: BTreeMap::new(),
        victim_count: 0,
        placed_from: Vec::new(),
        plan: Plan::default(),
    };

    let reservations = round.stored_reservations();
    let reservations = round.serve_expedited(&expedited, reservations);
    // A full plan may have left expedited jobs to the next one, and no other job may take their room.
    if !round.is_full() {
        round.serve_reservations(&reservations);
        round.serve_out_of_turn();
    }
    while !round.is_full()
        && (round.nodes.has_a_free_slot() || round.may_preempt() || round.may_displace())
        && let Some(line) = round.turns.first()
    {
        round.serve_line(line);
    }
    round.free_single_job_machines(lines);
    round.serve_hidden_lines();

    let Round { placed_from, plan, .. } = round;
    // These jobs leave the queue next. Remembering their lines saves the next plan a lookup for each.
    planner.lines.planned = placed_from;
    plan
}

impl<'a> Round<'a> {
    fn is_full(&self) -> bool {
        self.plan.placements.len() >= MAX_BATCH || self.plan.reservations.len() >= RESERVATIONS_PER_PLAN
    }

    fn stored_reservations(&mut self) -> Vec<Reservation> {
        let state = self.state;
        let mut reservations = Vec::new();
        for (id, node_id) in state.reservations.iter() {
            if let Some(job) = self.queued_job(*id)
                && let Some(node) = self.nodes.position(*node_id)
            {
                reservations.push((job, node));
            }
        }
        reservations.sort_unstable_by_key(|(job, _)| job.turn);
        reservations
    }

    fn serve_reservations(&mut self, reservations: &[Reservation]) {
        // Count all reservations before serving any, so that no job takes the room of a later one.
        for (job, node) in reservations {
            let size = size_of_job(&self.shapes.get(job.shape).example);
            // The job counts as usage of its share already, which affects whose turn comes next.
            self.turns.charge(&job.tenant.share, size);
            self.hold_capacity(job, *node);
        }

        for (job, node) in reservations {
            if self.plan.placements.len() < MAX_BATCH {
                self.serve_reserved(job, *node);
            }
        }
    }

    fn queued_job(&mut self, id: JobId) -> Option<QueuedJob> {
        let state = self.state;
        let repo = state.repo_of(id.run);
        let shape = self.shapes.id_of(&state.jobs.get(&id)?.kind);
        Some(QueuedJob { turn: state.turn_of(id)?, repo, shape, tenant: state.tenant(repo) })
    }

    /// Tries to place a job that has a reservation, on any node, or else to stop other jobs for it. The
    /// reservation stays until the job is placed.
    fn serve_reserved(&mut self, job: &QueuedJob, reserved_node: usize) {
        // The job's own reservation must not stand in its way.
        self.release_capacity(job, reserved_node);

        if self.is_within_limits(job)
            && let Some((node, record)) = self.choose_node(job)
        {
            return self.place(job, node, record);
        }

        if let Some(node) = self.displace_for(job) {
            if node != reserved_node {
                self.nodes.adjust_free(node, Sign::Minus, &self.shapes.get(job.shape).amount);
            }
        } else if self.is_within_limits(job)
            && let Some((node, victims)) = self.new_victims_for(job, reserved_node)
        {
            return self.reserve(job, node, ReservationKind::Preempting(victims));
        }

        self.hold_capacity(job, reserved_node);
    }

    /// Finds jobs to preempt for a job that has a reservation. Returns None if there are none, or if the job only has
    /// to wait for jobs that are stopping already.
    fn new_victims_for(&mut self, job: &QueuedJob, reserved_node: usize) -> Option<(usize, Vec<JobId>)> {
        if !self.may_preempt() || self.waits_for_victims(job) {
            return None;
        }
        self.victims_for(job, Some(reserved_node)).filter(|(_, victims)| !victims.is_empty())
    }

    /// Returns whether jobs that were preempted for this one are still stopping.
    fn waits_for_victims(&self, job: &QueuedJob) -> bool {
        self.state.preempted.iter().any(|(_, preempted_for)| *preempted_for == job.turn.job)
    }

    /// Prevents starvation: once an hour, a share's long-waiting first job may go ahead of all shares.
    /// Otherwise a share that uses many ordinary nodes would never get a scarce node.
    fn serve_out_of_turn(&mut self) {
        let state = self.state;
        let now = self.now;
        let may_go_ahead = |share: &Scope| {
            let account = state.accounts.get(share);
            account.is_none_or(|account| now.millis_since(account.out_of_turn_at) >= OUT_OF_TURN_MILLIS)
        };

        for (_, line) in self.turns.due_lines(now, may_go_ahead) {
            let job = self.turns.head(line).clone();
            if self.has_waited(&job, OUT_OF_TURN_MILLIS)
                && self.is_within_limits(&job)
                && let Some(node) = self.node_to_reserve(&job)
            {
                // Reserve even if the job fits now. Applying the reservation records that the share has used its
                // hourly turn.
                self.reserve(&job, node, ReservationKind::OutOfTurn);
                self.turns.advance(line);
                // The job may fit at once, so treat it like the jobs that had a reservation before this plan.
                self.serve_reserved(&job, node);
            }
        }
    }

    fn has_waited(&self, job: &QueuedJob, millis: u64) -> bool {
        let record = self.state.jobs.get(&job.turn.job);
        record.is_some_and(|record| self.now.millis_since(record.queued_at) >= millis)
    }

    fn is_due(&self, job: &QueuedJob) -> bool {
        job.turn.due <= self.now
    }

    /// Handles the line's first job: places it, stops other jobs for it, or blocks the line.
    fn serve_line(&mut self, line: usize) {
        let job = self.turns.head(line).clone();
        let is_within_limits = self.is_within_limits(&job);

        if is_within_limits && let Some((node, record)) = self.choose_node(&job) {
            // If a skipped job gets the node instead, this job keeps its turn and is served again.
            if !self.reserve_for_skipped_job(node, &job.tenant.share) {
                self.place(&job, node, record);
                self.turns.advance(line);
            }
            return;
        }

        if self.claim_hidden_room(&job) {
            self.turns.advance(line);
            return;
        }

        if !is_within_limits {
            self.turns.block(line);
            return;
        }

        if let Some((node, victims)) = self.victims_for(&job, None) {
            self.reserve(&job, node, ReservationKind::Preempting(victims));
            self.turns.advance(line);
            return;
        }

        if self.is_due(&job) || self.has_waited(&job, MIN_WAIT_TO_RESERVE_MILLIS) {
            self.skipped_lines.push(line);
        }
        self.turns.block(line);
    }

    /// Keeps small jobs from starving a large one. Before a job of `overtaking_share` is placed on a node, this
    /// reserves the node for an earlier job that suits it but did not fit. Returns whether there was such a job.
    fn reserve_for_skipped_job(&mut self, node: usize, overtaking_share: &Scope) -> bool {
        if self.reserved.contains(node) || !self.may_reserve() {
            return false;
        }

        while let Some(line) = self.take_skipped_line(node, overtaking_share) {
            let job = self.turns.head(line).clone();
            if self.is_within_limits(&job) {
                self.reserve(&job, node, ReservationKind::InTurn);
                self.turns.advance(line);
                // Advancing has charged the share and uncovered this line's next job. So the share's skipped
                // lines must wait for their turn again.
                self.turns.unblock_share_of(line, &mut self.skipped_lines);
                return true;
            }
        }
        false
    }

    /// Removes and returns the first skipped line whose job has a claim on the node. A skipped job claims any node
    /// that suits it, with one exception: until it is due, it lets jobs of its own share overtake it.
    fn take_skipped_line(&mut self, node: usize, overtaking_share: &Scope) -> Option<usize> {
        let position = self.skipped_lines.iter().position(|line| {
            let job = self.turns.head(*line);
            let suits_node = self.shapes.get(job.shape).suitable.contains(node);
            suits_node && (self.is_due(job) || job.tenant.share != *overtaking_share)
        })?;
        Some(self.skipped_lines.remove(position))
    }

    /// Finds a node and the jobs to preempt there. Tries the node that the job has reserved first.
    ///
    /// The list is empty if jobs that are already stopping will free enough room.
    fn victims_for(&mut self, job: &QueuedJob, reserved_node: Option<usize>) -> Option<(usize, Vec<JobId>)> {
        if !self.may_preempt() {
            return None;
        }

        let state = self.state;
        let nodes = &*self.nodes;
        let shape = self.shapes.get(job.shape);
        let wanted = &shape.amount;
        let priority = state.jobs.get(&job.turn.job)?.priority;
        let is_usable = |node| {
            shape.suitable.contains(node) && nodes.offered.contains(node) && !self.reserved.contains(node)
        };
        let is_affordable = |more_victims| state.may_preempt(self.victim_count + more_victims, self.now);

        if let Some(node) = reserved_node {
            let candidates = preemptible_on_node(state, priority, nodes.id(node));
            let found = find_victims(state, nodes, wanted, priority, candidates, is_usable, is_affordable);
            if found.is_some() {
                return found;
            }
        }

        // A search that failed for this shape would also fail at the same or a lower priority.
        if self.failed_victim_searches.get(&job.shape).is_some_and(|failed_at| *failed_at >= priority) {
            return None;
        }

        let candidates = preemptible_below(state, priority);
        let found = find_victims(state, nodes, wanted, priority, candidates, is_usable, is_affordable);
        if found.is_none() {
            self.failed_victim_searches.insert(job.shape, priority);
        }
        found
    }

    fn may_preempt(&self) -> bool {
        !self.state.tally.preemptible.is_empty()
            && self.may_reserve()
            && self.state.may_preempt(self.victim_count + 1, self.now)
    }

    fn may_reserve(&self) -> bool {
        !self.is_full() && self.state.reservations.len() + self.plan.reservations.len() < MAX_RESERVATIONS
    }

    fn is_within_limits(&self, job: &QueuedJob) -> bool {
        let labels = &self.shapes.get(job.shape).example.labels;
        self.state.reached_limit(&job.tenant, labels, &self.planned, self.now).is_none()
    }

    /// Chooses a node that has room for the job now. Also returns the job's record.
    fn choose_node(&mut self, job: &QueuedJob) -> Option<(usize, &'a Job)> {
        self.chooser.choose(job.turn.job, job.repo, self.shapes.current(job.shape, self.nodes), self.nodes)
    }

    /// Returns the least loaded node that suits the job and is not reserved yet.
    fn node_to_reserve(&mut self, job: &QueuedJob) -> Option<usize> {
        if !self.may_reserve() {
            return None;
        }

        let suitable = self.shapes.current(job.shape, self.nodes).suitable.iter();
        let usable =
            suitable.filter(|node| self.nodes.offered.contains(*node) && !self.reserved.contains(*node));
        usable.min_by_key(|node| self.nodes.load(*node))
    }

    fn place(&mut self, job: &QueuedJob, node: usize, record: &Job) {
        let id = job.turn.job;
        let shape = self.shapes.get(job.shape);
        self.nodes.adjust_free(node, Sign::Minus, &shape.amount);

        // A placement counts as one running job and as one start.
        let limits = self.state.start_limits(&job.tenant, &shape.example.labels);
        self.planned.add(limits, 1, 1);

        self.placed_from.push((id, (job.repo, job.shape)));
        self.chooser.note_placement(id.run, node);
        self.plan.placements.push(Placement {
            job: id,
            number: record.attempts + 1,
            node: self.nodes.id(node),
        });
    }

    fn reserve(&mut self, job: &QueuedJob, node: usize, kind: ReservationKind) {
        self.hold_capacity(job, node);

        let out_of_turn = matches!(kind, ReservationKind::OutOfTurn);
        let victims = match kind {
            ReservationKind::Preempting(victims) => victims,
            ReservationKind::InTurn | ReservationKind::OutOfTurn => Vec::new(),
        };
        self.victim_count += victims.len();
        self.plan.reservations.push(Reserve {
            job: job.turn.job,
            node: self.nodes.id(node),
            victims,
            out_of_turn,
        });
    }

    /// Charges a reserved job to its node and to its tenant's limits. The limits count running jobs and starts
    /// separately, and a reservation counts as one running job but no start.
    fn hold_capacity(&mut self, job: &QueuedJob, node: usize) {
        let shape = self.shapes.get(job.shape);
        self.nodes.adjust_free(node, Sign::Minus, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), 1, 0);
        self.reserved.set(node, true);
    }

    /// Undoes [`Self::hold_capacity`].
    fn release_capacity(&mut self, job: &QueuedJob, node: usize) {
        let shape = self.shapes.get(job.shape);
        self.nodes.adjust_free(node, Sign::Plus, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), -1, 0);
        self.reserved.set(node, false);
    }
}
