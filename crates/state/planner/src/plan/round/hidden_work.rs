//! Keeps hidden work out of the way: it starts last, and stops for any job that could start without it.
//!
//! A waiting job *claims* the hidden jobs that are in its way. Each plan finds these claims anew until the jobs have
//! stopped. It prefers those that are stopping already, so that no more are stopped than needed.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::{ClusterState, LimitKind, Mismatch, PlannedUsage, Tenant};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Amount, Job, JobId, Limits, MachineState, PoolMachine, Scope, Sign};
use state_machine::{Displacement, is_used_up};

use super::Round;
use crate::plan::lines::QueueIndex;
use crate::plan::nodes::NodeIndex;
use crate::plan::preemption::minimal_victims;
use crate::plan::turns::QueuedJob;

pub(super) struct HiddenJob<'a> {
    id: JobId,
    record: &'a Job,
    tenant: Arc<Tenant>,
    node: usize,
    is_stopping: bool,
    /// Whether this plan has promised its room to a waiting job.
    is_claimed: bool,
}

impl HiddenJob<'_> {
    fn limits(&self, state: &ClusterState) -> impl Iterator<Item = (Scope, Limits)> {
        state.start_limits(&self.tenant, &self.record.labels)
    }
}

/// Returns first the jobs that are stopping, and then the latest, which lose the least work.
pub(super) fn running_hidden_jobs<'a>(state: &'a ClusterState, nodes: &NodeIndex) -> Vec<HiddenJob<'a>> {
    let mut jobs = Vec::new();
    if is_lifted(Rule::HiddenWorkGivesWay) {
        return jobs;
    }

    for (&(.., id), node) in state.tally.hidden.iter() {
        let Some((record, node)) = state.jobs.get(&id).zip(nodes.position(*node)) else { continue };
        let tenant = state.tenant(state.repo_of(id.run));
        jobs.push(HiddenJob {
            id,
            record,
            tenant,
            node,
            is_stopping: state.must_stop(id),
            is_claimed: false,
        });
    }
    jobs.sort_by_key(|job| !job.is_stopping);
    jobs
}

impl Round<'_> {
    pub(super) fn may_displace(&self) -> bool {
        !self.hidden.is_empty()
    }

    /// Places hidden work in the room that no other job can use. While a job waits for hidden work to stop, this plan's
    /// accounts are ahead of the state, so none starts.
    pub(super) fn serve_hidden_lines(&mut self) {
        if self.hidden.iter().any(|hidden| hidden.is_claimed) {
            return;
        }

        // If a slot is free, the other lines have had all their turns.
        self.turns.add_hidden_lines();
        while !self.is_full()
            && self.nodes.has_a_free_slot()
            && let Some(line) = self.turns.first()
        {
            let job = self.turns.head(line).clone();
            if self.is_within_limits(&job)
                && let Some((node, record)) = self.choose_node(&job)
            {
                self.place(&job, node, record);
                self.turns.advance(line);
            } else {
                self.turns.block(line);
            }
        }
    }

    /// Displaces hidden work for a job that cannot start now, and keeps the room from later jobs. Returns false if that
    /// would not let the job start.
    pub(super) fn claim_hidden_room(&mut self, job: &QueuedJob) -> bool {
        let Some(node) = self.displace_for(job) else { return false };

        let shape = self.shapes.get(job.shape);
        self.nodes.adjust_free(node, Sign::Minus, &shape.amount);
        self.planned.add(self.state.start_limits(&job.tenant, &shape.example.labels), 1, 1);
        true
    }

    /// Displaces the hidden jobs that keep a job from a node or at a limit. Returns the node where it will fit.
    pub(super) fn displace_for(&mut self, job: &QueuedJob) -> Option<usize> {
        if !self.may_displace() {
            return None;
        }

        let (node, mut victims) = match self.choose_node(job) {
            Some((node, _)) => (node, Vec::new()),
            None => self.cheapest_room(job)?,
        };
        self.add_victims_for_limits(job, &mut victims)?;

        for victim in victims {
            self.claim(victim, job.turn.job);
        }
        Some(node)
    }

    fn claim(&mut self, victim: JobId, by: JobId) {
        let Some(hidden) = self.hidden.iter_mut().find(|hidden| hidden.id == victim) else { return };
        hidden.is_claimed = true;
        if !hidden.is_stopping {
            self.plan.displacements.push(Displacement { hidden: victim, by });
        }
    }

    /// Returns the node where the fewest hidden jobs must be stopped for the job, and the jobs whose room it needs.
    fn cheapest_room(&self, job: &QueuedJob) -> Option<(usize, Vec<JobId>)> {
        let shape = self.shapes.get(job.shape);
        let occupied: BTreeSet<_> = self.hidden.iter().map(|hidden| hidden.node).collect();
        let usable = occupied
            .into_iter()
            .filter(|node| shape.suitable.contains(*node) && self.nodes.offered.contains(*node));

        let rooms = usable.filter_map(|node| Some((node, self.victims_on(node, &shape.amount)?)));
        rooms.min_by_key(|(_, victims)| victims.iter().filter(|id| !self.state.must_stop(**id)).count())
    }

    /// Returns None if the node lacks room even without its hidden work.
    fn victims_on(&self, node: usize, wanted: &Amount) -> Option<Vec<JobId>> {
        let mut free = self.nodes.free(node).clone();
        let mut unclaimed = Vec::new();
        for hidden in self.hidden.iter().filter(|hidden| hidden.node == node) {
            let amount = Amount::required_by(hidden.record);
            free.change(Sign::Plus, &amount);
            if !hidden.is_claimed {
                unclaimed.push((hidden.id, amount));
            }
        }
        free.covers(wanted).then(|| minimal_victims(free, &unclaimed, wanted))
    }

    /// Returns None if the job is at a limit even without hidden work.
    fn add_victims_for_limits(&self, job: &QueuedJob, victims: &mut Vec<JobId>) -> Option<()> {
        let state = self.state;
        let labels = &self.shapes.get(job.shape).example.labels;
        let mut usage = self.planned.clone();
        for hidden in self.hidden.iter().filter(|hidden| hidden.is_claimed || victims.contains(&hidden.id)) {
            usage.add(hidden.limits(state), -1, 0);
        }

        while let Some(limit) = state.reached_limit(&job.tenant, labels, &usage, self.now) {
            if limit.kind != LimitKind::JobsAtOnce {
                return None;
            }
            let mut left =
                self.hidden.iter().filter(|hidden| !hidden.is_claimed && !victims.contains(&hidden.id));
            let next = left.find(|hidden| hidden.limits(state).any(|(scope, _)| scope == limit.scope))?;
            usage.add(next.limits(state), -1, 0);
            victims.push(next.id);
        }
        Some(())
    }

    /// Displaces hidden work from machines that take only one job, if jobs wait and the pool may add no machine for them.
    pub(super) fn free_single_job_machines(&mut self, lines: &QueueIndex) {
        let state = self.state;
        for index in 0..self.hidden.len() {
            let HiddenJob { id, record, node, is_stopping, is_claimed, .. } = self.hidden[index];
            if is_stopping || is_claimed || !is_used_up(state, record.node) {
                continue;
            }
            let Some(machine) = state.machine_of(record.node) else { continue };

            let usage = state.discount_for_hidden_work();
            let unserved = self.jobs_waiting_for(node, lines, &usage).nth(self.machines_to_come(machine));
            if let Some(by) = unserved {
                self.claim(id, by);
            }
        }
    }

    /// Returns the queued jobs that a new machine like this node could take.
    fn jobs_waiting_for(
        &self,
        node: usize,
        lines: &QueueIndex,
        usage: &PlannedUsage,
    ) -> impl Iterator<Item = JobId> {
        let suited = lines.iter().filter(move |((repo, shape), _)| {
            let shape = self.shapes.get(*shape);
            let mismatch = self.nodes.host(node).mismatch(&shape.example, &shape.amount);
            let tenant = self.state.tenant(*repo);
            !*shape.example.is_hidden
                && matches!(mismatch, None | Some(Mismatch::Draining))
                && self.state.reached_limit(&tenant, &shape.example.labels, usage, self.now).is_none()
        });
        let jobs = suited.flat_map(|(_, line)| line.jobs());
        jobs.filter(|id| self.plan.placements.iter().all(|placement| placement.job != *id))
    }

    /// Returns how many places in the machine's pool are not taken by a job that goes on.
    fn machines_to_come(&self, machine: &PoolMachine) -> usize {
        let state = self.state;
        let pool = machine.settings.name();
        let is_claimed = |id: JobId| self.hidden.iter().any(|hidden| hidden.id == id && hidden.is_claimed);
        let is_busy = |other: &PoolMachine| match other.state {
            MachineState::Joined(node) => {
                state.held_jobs(node).any(|(id, _)| !state.must_stop(id) && !is_claimed(id))
            }
            MachineState::Starting | MachineState::Deleting => false,
        };

        let busy = state.machines_of(pool).filter(|(_, other)| is_busy(other)).count();
        let places = state.pools.get(pool).map_or(0, |pool| pool.settings.max as usize);
        places.saturating_sub(busy)
    }
}
