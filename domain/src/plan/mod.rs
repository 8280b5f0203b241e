//! Decides which queued job goes to which node (docs/adr/0028-the-queue.md).
//!
//! Must not depend on clocks, tasks or sockets, or on effects: they can be lost.

mod choosing;
mod lines;
mod node_set;
mod nodes;
mod preemption;
mod round;
mod seen;
mod shapes;
mod turns;
mod warmth;

use std::collections::BTreeSet;

use lines::Lines;
use nodes::Nodes;
use seen::Seen;
use shapes::Shapes;
use warmth::Warmth;

use crate::{ClusterState, Command, NodeId, Placement, Reserve, Timestamp};

#[must_use]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub reservations: Vec<Reserve>,
    /// In the order of their turns. At most [`crate::limits::MAX_BATCH`].
    pub placements: Vec<Placement>,
}

impl Plan {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reservations.is_empty() && self.placements.is_empty()
    }

    /// The commands to propose, in this order. None is refused if the state has not changed since the plan.
    pub fn commands(self) -> impl Iterator<Item = Command> {
        let place = (!self.placements.is_empty()).then_some(Command::Place { placements: self.placements });
        self.reservations.into_iter().map(Command::from).chain(place)
    }
}

/// An index of the queue and the nodes. It only saves time: a new planner makes the same plans as an old one.
#[derive(Default)]
pub struct Planner {
    seen: Seen,
    lines: Lines,
    shapes: Shapes,
    nodes: Nodes,
    warmth: Warmth,
}

impl Planner {
    /// Brings the index up to date. The cost depends on what differs from the last state.
    fn update(&mut self, state: &ClusterState) {
        self.lines.update(&self.seen, state, &mut self.shapes);
        if self.nodes.update(&self.seen, state) {
            self.warmth.forget_positions();
        }
        self.warmth.update(&self.seen, state);
        self.seen = Seen::of(state);
    }

    /// Plans what can start now. `candidates` are the nodes whose leases hold and that offer to start jobs.
    /// The plan need not be applied. After it was, plan again until the plan is empty.
    pub fn plan(&mut self, state: &ClusterState, candidates: &BTreeSet<NodeId>, now: Timestamp) -> Plan {
        self.update(state);
        if state.queue.is_empty() {
            return Plan::default();
        }
        self.nodes.offer(candidates);
        round::plan(self, state, now.max(state.now))
    }

    /// The earliest and the latest time at which a queued job is due.
    #[must_use]
    pub fn due_times(&self) -> Option<(Timestamp, Timestamp)> {
        self.lines
            .iter()
            .map(|(_, line)| (line.first.due, line.last().due))
            .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }
}
