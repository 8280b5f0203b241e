//! Records what pools learn from their machines: what these offer, and whether they work.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    Capability, MachineState, NETWORK_GUARD_ATTRIBUTE, NodeId, NodeProperties, PoolMachine, Probation,
    WorkerSample,
};

/// With several samples, one odd machine does not stop a pool. Each costs a machine when the provider's have changed.
const MAX_SAMPLES: usize = 3;

/// Records a worker's first announcement as a sample of its pool. A later one could come from a job that has taken
/// over the machine.
pub(super) fn sample_worker(state: &mut ClusterState, id: NodeId, properties: &Arc<NodeProperties>) {
    let (Some(node), Some(settings)) = (state.nodes.get(&id), state.pool_settings_of(id)) else { return };
    let is_current =
        state.pools.get(settings.name()).is_some_and(|pool| pool.settings.has_same_machines(settings));
    // A worker may learn only after its first announcement that its engine cannot enforce allow-lists.
    let known = &state.node_properties(id).attributes;
    let is_correction = state.release.has(Capability::NetworkRules)
        && known.contains_key(NETWORK_GUARD_ATTRIBUTE)
        && !properties.attributes.contains_key(NETWORK_GUARD_ATTRIBUTE);
    let is_first = (known.is_empty() || is_correction)
        && state.workers.get(&id).is_some_and(|worker| worker.attempts == 0);
    if !state.release.has(Capability::PoolLessons) || !is_first || !is_current {
        return;
    }
    let sample = WorkerSample {
        name: node.name.clone(),
        labels: node.labels.clone(),
        capacity: node.capacity,
        properties: Arc::clone(properties),
        older_release: state.older_release_of(node).into(),
    };
    let now = state.now;
    state.pools.update(&properties.pool, |pool| {
        if is_correction {
            pool.samples.retain(|earlier| earlier.name != sample.name);
        }
        if pool.samples.len() == MAX_SAMPLES {
            pool.samples.remove(0);
        }
        pool.samples.push(sample);
        *pool.sampled_at = now;
    });
}

/// Records that a machine has got its first job, which shows that the provider works.
pub(super) fn note_first_placement(state: &mut ClusterState, id: NodeId) {
    let Some(pool) = state.machine_of(id).map(|machine| machine.settings.name().clone()) else { return };
    state.pools.update(&pool, |pool| pool.failed_rounds = 0);
    set_probation(state, id, state.release.has(Capability::PoolLessons).then_some(Probation::AwaitsStart));
}

/// Records that a node has started an attempt, or has ended one without losing it.
pub(super) fn note_work(state: &mut ClusterState, id: NodeId) {
    let first = state.machine_of(id).filter(|machine| machine.probation.is_some());
    let Some(pool) = first.map(|machine| machine.settings.name().clone()) else { return };
    state.pools.update(&pool, |pool| *pool.wasted_rounds = 0);
    set_probation(state, id, None);
}

/// Records that a node has lost an attempt, at the cost of one of the job's tries.
pub(super) fn note_lost_job(state: &mut ClusterState, id: NodeId) {
    if state.machine_of(id).is_some_and(|machine| machine.probation.is_some()) {
        set_probation(state, id, Some(Probation::LostJob));
    }
}

fn set_probation(state: &mut ClusterState, id: NodeId, probation: Option<Probation>) {
    if let Some(worker) = state.workers.get(&id) {
        state.machines.update(&worker.name, |machine| *machine.probation = probation);
    }
}

/// Records the failure of a machine that is being retired.
pub(super) fn note_failure(state: &mut ClusterState, machine: &PoolMachine) {
    // A machine that failed earlier was refused by the provider, which costs nothing.
    let is_paid = machine.state != MachineState::Starting || machine.is_overdue(state.now);
    // Jobs that cannot start anywhere must not pause their pool for hours. Their tries limit what they cost.
    let may_be_sound = *machine.probation == Some(Probation::LostJob);
    let is_wasted = is_paid && !may_be_sound && state.release.has(Capability::PoolLessons);
    let failed_at = state.now.max(machine.added_at.plus_millis(1));
    // All machines that were added before a failure count as that one.
    state.pools.update(machine.settings.name(), |pool| {
        if pool.failed_rounds == 0 || machine.added_at >= pool.grown_at {
            pool.failed_rounds = pool.failed_rounds.saturating_add(1);
            pool.grown_at = failed_at;
        }
        if is_wasted && (*pool.wasted_rounds == 0 || machine.added_at >= *pool.wasted_at) {
            *pool.wasted_rounds = pool.wasted_rounds.saturating_add(1);
            *pool.wasted_at = failed_at;
        }
    });
}
