//! Decides which queued job goes to which node (docs/adr/0028-the-queue.md).

mod choosing;
mod demand;
mod last_state;
mod lines;
mod locality;
mod node_set;
mod nodes;
mod preemption;
mod round;
mod scaler;
mod shapes;
mod turns;

pub use demand::{Demand, demand};
use last_state::LastState;
use lines::QueueIndex;
use locality::LocalityIndex;
use nodes::NodeIndex;
pub use scaler::{Growth, Scaler, machine_name, stray_machines, unlisted_machines};
use shapes::Shapes;

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{NodeId, Timestamp};
use state_machine::{Command, DisplaceHiddenWork, Displacement, Place, Placement, Reserve};

#[must_use]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub reservations: Vec<Reserve>,
    /// The hidden work that must stop for waiting jobs.
    pub displacements: Vec<Displacement>,
    /// In the order in which the jobs were served. At most [`domain::limits::MAX_BATCH`].
    pub placements: Vec<Placement>,
}

impl Plan {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reservations.is_empty() && self.displacements.is_empty() && self.placements.is_empty()
    }

    /// Returns the commands to propose, in order. All of them succeed if the state has not changed since
    /// planning.
    pub fn commands(self) -> impl Iterator<Item = Command> {
        let place = (!self.placements.is_empty()).then_some(Place { placements: self.placements }.into());
        let displacements = self.displacements;
        let displace = (!displacements.is_empty()).then_some(DisplaceHiddenWork { displacements }.into());
        self.reservations.into_iter().map(Command::from).chain(displace).chain(place)
    }
}

/// Plans placements. Its indexes of the queue and the nodes are only a cache: a fresh planner produces the
/// same plans.
#[derive(Default)]
pub struct Planner {
    last_state: LastState,
    lines: QueueIndex,
    shapes: Shapes,
    nodes: NodeIndex,
    locality: LocalityIndex,
}

impl Planner {
    /// Updates the indexes. The cost is proportional to the changes since the previous state.
    fn update(&mut self, state: &ClusterState) {
        self.lines.update(&self.last_state, state, &mut self.shapes);
        if self.nodes.update(&self.last_state, state) {
            self.locality.forget_positions();
        }
        self.locality.update(&self.last_state, state);
        self.last_state = LastState::from_state(state);
    }

    /// Plans the jobs that can start now. `candidates` are the nodes that can take jobs. A plan may be
    /// discarded. After applying a plan, call this again until the plan is empty.
    pub fn plan(&mut self, state: &ClusterState, candidates: &BTreeSet<NodeId>, now: Timestamp) -> Plan {
        self.update(state);
        if state.queue.is_empty() {
            return Plan::default();
        }
        self.nodes.offer(candidates);
        round::plan(self, state, now.max(state.now))
    }

    /// Returns the earliest and the latest due time among the queued jobs.
    #[must_use]
    pub fn due_times(&self) -> Option<(Timestamp, Timestamp)> {
        self.lines
            .iter()
            .map(|(_, line)| (line.first.due, line.last().due))
            .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }
}
