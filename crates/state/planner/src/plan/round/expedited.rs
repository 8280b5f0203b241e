//! Serves the jobs that get the next free slot: approved deployments and rollbacks.

use cluster_state::Turn;
use domain::size_of_job;

use super::{Reservation, ReservationKind, Round};
use crate::plan::turns::QueuedJob;

impl Round<'_> {
    /// Places each expedited job or reserves a node for it, as if the jobs behind it had no reservations. Returns the
    /// reservations that remain, without holding their capacity.
    pub(super) fn serve_expedited(
        &mut self,
        turns: &[Turn],
        mut later: Vec<Reservation>,
    ) -> Vec<Reservation> {
        let mut held = Vec::new();
        for turn in turns {
            if self.is_full() {
                break;
            }
            let Some(job) = self.queued_job(turn.job) else { continue };
            let position = later.iter().position(|(other, _)| other.turn.job == turn.job);
            let own_node = position.map(|position| later.remove(position).1);

            if self.place_expedited(&job) || self.claim_hidden_room(&job) {
                continue;
            }
            if let Some(node) = own_node {
                self.hold_capacity(&job, node);
                held.push((job, node));
            } else if let Some(node) = self.node_for_expedited(&job, &later) {
                // The new reservation replaces any other on its node.
                later.retain(|(_, other_node)| *other_node != node);
                self.reserve(&job, node, ReservationKind::InTurn);
                held.push((job, node));
            }
        }

        for (job, node) in &held {
            self.release_capacity(job, *node);
        }
        held.extend(later);
        held
    }

    /// Returns whether the job was placed. Its share pays for it as for any other job.
    fn place_expedited(&mut self, job: &QueuedJob) -> bool {
        if !self.is_within_limits(job) {
            return false;
        }
        let Some((node, record)) = self.choose_node(job) else { return false };

        self.place(job, node, record);
        self.turns.charge(&job.tenant.share, size_of_job(&self.shapes.get(job.shape).example));
        true
    }

    /// Returns the node to reserve for a job that fits nowhere. It takes a later job's node only if that job is about
    /// to start there. Until then, that reservation keeps small jobs out just as well.
    fn node_for_expedited(&mut self, job: &QueuedJob, later: &[Reservation]) -> Option<usize> {
        if !self.may_reserve() || !self.is_within_limits_beside(job, later) {
            return None;
        }

        let suitable = self.shapes.current(job.shape, self.nodes).suitable.iter();
        let usable =
            suitable.filter(|node| self.nodes.offered.contains(*node) && !self.reserved.contains(*node));
        let usable = Vec::from_iter(usable);
        let holder_of =
            |node: usize| later.iter().find(|(_, other)| *other == node).map(|(holder, _)| holder);
        let is_about_to_start = |node: &usize| {
            let wanted = holder_of(*node).map(|holder| &self.shapes.get(holder.shape).amount);
            wanted.is_some_and(|wanted| self.nodes.free(*node).covers(wanted))
        };

        let unreserved = usable.iter().copied().filter(|node| holder_of(*node).is_none());
        let least_loaded = unreserved.min_by_key(|node| self.nodes.load(*node));
        least_loaded.or_else(|| usable.iter().copied().find(is_about_to_start))
    }

    /// `apply` counts all other reservations against the limits of a new one.
    fn is_within_limits_beside(&self, job: &QueuedJob, others: &[Reservation]) -> bool {
        let labels = &self.shapes.get(job.shape).example.labels;
        let mut planned = self.planned.clone();
        for (other, _) in others {
            planned.add(
                self.state.start_limits(&other.tenant, &self.shapes.get(other.shape).example.labels),
                1,
                0,
            );
        }
        self.state.reached_limit(&job.tenant, labels, &planned, self.now).is_none()
    }
}
