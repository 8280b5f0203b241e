//! Tracks what a job occupies from its placement until its attempt ends: node capacity, devices, policy
//! limits and fair share.

use std::sync::Arc;

use cluster_state::{ClusterState, Tenant};
use domain::{Job, JobId, Meter, Sign};

pub(super) fn occupy(state: &mut ClusterState, id: JobId, job: &Job, tenant: &Tenant) {
    assign_devices(state, id, job);
    state.held.insert((job.node, id), ());
    state.tally.count_resources(Sign::Plus, id, job);
    state.update_account(&tenant.share);
    state.count_active(Sign::Plus, tenant, job);
    // A start cannot be given back, so hidden work uses up none.
    if *job.is_hidden {
        return;
    }
    let metered =
        state.start_limits(tenant, &job.labels).filter(|(_, limits)| limits.starts_per_minute.is_some());
    for (scope, _) in metered.collect::<Vec<_>>() {
        state.record_event(&Meter::Starts(scope));
    }
}

/// Frees a job's node capacity and devices. The job still counts towards the policy's limits.
pub(super) fn release_resources(state: &mut ClusterState, id: JobId, job: &Job) {
    state.tally.count_resources(Sign::Minus, id, job);
    state.devices.remove(&id);
}

pub(super) fn vacate(state: &mut ClusterState, id: JobId, job: &Job) {
    state.held.remove(&(job.node, id));
    state.preempted.remove(&id);
    if state.copying.remove(&id).is_none() {
        release_resources(state, id, job);
    }
    let tenant = state.tenant(state.repo_of(id.run));
    state.update_account(&tenant.share);
    state.count_active(Sign::Minus, &tenant, job);
}

fn assign_devices(state: &mut ClusterState, id: JobId, job: &Job) {
    let wanted = &job.requirements().devices;
    if wanted.is_empty() {
        return;
    }
    let others = state.held_jobs(job.node).filter_map(|(other, _)| state.devices.get(&other));
    let taken: Vec<_> = others.flat_map(|devices| devices.iter()).collect();
    let offered = &state.node_properties(job.node).devices;
    let assigned = wanted.iter().flat_map(|(kind, count)| {
        let all =
            offered.get(kind).into_iter().flatten().map(|device| (Arc::clone(kind), Arc::clone(device)));
        all.filter(|device| !taken.contains(&device)).take(usize::from(*count))
    });
    let assigned = assigned.collect();
    state.devices.insert(id, assigned);
}
