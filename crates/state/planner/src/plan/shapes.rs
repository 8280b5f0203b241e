//! Groups jobs by their node requirements, called their "shape". The planner matches nodes against shapes,
//! not against individual jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{Amount, Expression, JobDefinition, Labels, Release, Requirements};

use super::node_set::NodeSet;
use super::nodes::NodeIndex;

/// The number of unused shapes to keep, because the same shapes recur even when the queue is short.
const MAX_UNUSED_SHAPES: usize = 256;

pub(super) type ShapeId = usize;
type ShapeKey = (
    u32,
    u32,
    bool,
    Labels,
    Option<Arc<Requirements>>,
    Option<Arc<[String]>>,
    bool,
    Option<Release>,
    bool,
    Option<Expression>,
    bool,
);

/// Jobs with the same key fit on the same nodes, and are all hidden or all not.
pub(super) fn shape_key(job: &JobDefinition) -> ShapeKey {
    (
        job.resources.cpu_millis,
        job.resources.memory_mib,
        job.sizing.has_fair_memory,
        job.labels.clone(),
        job.requirements.0.clone(),
        job.closed_pools.0.clone(),
        *job.is_of_fork,
        *job.needed_release,
        *job.needs_network_guard,
        job.pool_condition().cloned(),
        *job.is_hidden,
    )
}

#[derive(Default)]
pub(super) struct Shapes {
    ids: BTreeMap<ShapeKey, ShapeId>,
    all: Vec<Shape>,
    vacant: Vec<ShapeId>,
    /// Caches the last result of `id_of`. Consecutive jobs often share their definition.
    last: Option<(Arc<JobDefinition>, ShapeId)>,
}

pub(super) struct Shape {
    /// The definition of any one job that has this shape.
    pub(super) example: Arc<JobDefinition>,
    pub(super) amount: Amount,
    /// The nodes that could take such a job if they were idle.
    pub(super) suitable: NodeSet,
    /// The suitable nodes that have enough free resources now.
    pub(super) fitting: NodeSet,
    /// The nodes that match each preference.
    pub(super) preferred: Vec<NodeSet>,
    host_cursor: Option<usize>,
    room_cursor: Option<usize>,
}

impl Shapes {
    pub(super) fn id_of(&mut self, job: &Arc<JobDefinition>) -> ShapeId {
        if let Some((_, id)) = self.last.as_ref().filter(|(last, _)| Arc::ptr_eq(last, job)) {
            return *id;
        }
        let id = *self.ids.entry(shape_key(job)).or_insert_with(|| match self.vacant.pop() {
            Some(id) => {
                self.all[id] = Shape::new(job);
                id
            }
            None => {
                self.all.push(Shape::new(job));
                self.all.len() - 1
            }
        });
        self.last = Some((Arc::clone(job), id));
        id
    }

    /// Frees the shapes that are not in `in_use`, once too many have accumulated.
    pub(super) fn trim(&mut self, in_use: impl ExactSizeIterator<Item = ShapeId>) {
        if self.ids.len() <= 2 * in_use.len() + MAX_UNUSED_SHAPES {
            return;
        }
        let mut is_used = vec![false; self.all.len()];
        in_use.for_each(|id| is_used[id] = true);
        self.vacant.extend(self.ids.extract_if(.., |_, id| !is_used[*id]).map(|(_, id)| id));
        self.last = None;
    }

    /// Returns a shape without refreshing it, so its node sets may be stale.
    pub(super) fn get(&self, id: ShapeId) -> &Shape {
        &self.all[id]
    }

    /// Returns a shape with `suitable` and `preferred` refreshed. `fitting` may still be stale.
    pub(super) fn refresh_suitable_nodes(&mut self, id: ShapeId, nodes: &NodeIndex) -> &mut Shape {
        let shape = &mut self.all[id];
        match nodes.host_changes.read(&mut shape.host_cursor) {
            Some(changed) => changed.iter().for_each(|at| shape.examine_host(*at, nodes)),
            None => {
                (shape.suitable, shape.fitting, shape.room_cursor) = Default::default();
                (0..nodes.len()).for_each(|at| shape.examine_host(at, nodes));
            }
        }
        shape
    }

    /// Returns a shape with all its node sets refreshed. Examines only the nodes that changed since the last
    /// call.
    pub(super) fn current(&mut self, id: ShapeId, nodes: &NodeIndex) -> &Shape {
        let shape = self.refresh_suitable_nodes(id, nodes);
        match nodes.room_changes.read(&mut shape.room_cursor) {
            Some(changed) => changed.iter().for_each(|at| shape.examine_room(*at, nodes)),
            None => (0..nodes.len()).for_each(|at| shape.examine_room(at, nodes)),
        }
        shape
    }
}

impl Shape {
    fn new(job: &Arc<JobDefinition>) -> Self {
        Self {
            example: Arc::clone(job),
            amount: Amount::required_by(job),
            suitable: NodeSet::default(),
            fitting: NodeSet::default(),
            preferred: vec![NodeSet::default(); job.requirements().prefer.len()],
            host_cursor: None,
            room_cursor: None,
        }
    }

    fn examine_host(&mut self, at: usize, nodes: &NodeIndex) {
        let host = nodes.host(at);
        self.suitable.set(at, host.mismatch(&self.example, &self.amount).is_none());
        for (set, expression) in self.preferred.iter_mut().zip(&self.example.requirements().prefer) {
            set.set(at, host.matches(expression));
        }
    }

    #[inline]
    fn examine_room(&mut self, at: usize, nodes: &NodeIndex) {
        self.fitting.set(at, self.suitable.contains(at) && nodes.free(at).covers(&self.amount));
    }
}
