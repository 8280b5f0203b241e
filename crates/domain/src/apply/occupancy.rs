//! Tracks what a job occupies from its placement until its attempt ends: node capacity, devices, policy
//! limits and fair share.

use std::sync::Arc;

use crate::queue::{Sign, Tenant};
use crate::{ClusterState, Job, JobId, Meter};

impl ClusterState {
    pub(super) fn occupy(&mut self, id: JobId, job: &Job, tenant: &Tenant) {
        self.assign_devices(id, job);
        self.held.insert((job.node, id), ());
        self.tally.count_resources(Sign::Plus, id, job);
        self.update_account(&tenant.share);
        self.count_active(Sign::Plus, tenant, job);
        let metered =
            self.start_limits(tenant, &job.labels).filter(|(_, limits)| limits.starts_per_minute.is_some());
        for (scope, _) in metered.collect::<Vec<_>>() {
            self.record_event(&Meter::Starts(scope));
        }
    }

    /// Frees a job's node capacity and devices. The job still counts towards the policy's limits.
    pub(super) fn release_resources(&mut self, id: JobId, job: &Job) {
        self.tally.count_resources(Sign::Minus, id, job);
        self.devices.remove(&id);
    }

    pub(super) fn vacate(&mut self, id: JobId, job: &Job) {
        self.held.remove(&(job.node, id));
        self.preempted.remove(&id);
        if self.copying.remove(&id).is_none() {
            self.release_resources(id, job);
        }
        let tenant = self.tenant(self.repo_of(id.run));
        self.update_account(&tenant.share);
        self.count_active(Sign::Minus, &tenant, job);
    }

    fn assign_devices(&mut self, id: JobId, job: &Job) {
        let wanted = &job.requirements().devices;
        if wanted.is_empty() {
            return;
        }
        let others = self.held_jobs(job.node).filter_map(|(other, _)| self.devices.get(&other));
        let taken: Vec<_> = others.flat_map(|devices| devices.iter()).collect();
        let offered = &self.node_properties(job.node).devices;
        let assigned = wanted.iter().flat_map(|(kind, count)| {
            let all =
                offered.get(kind).into_iter().flatten().map(|device| (Arc::clone(kind), Arc::clone(device)));
            all.filter(|device| !taken.contains(&device)).take(usize::from(*count))
        });
        let assigned = assigned.collect();
        self.devices.insert(id, assigned);
    }
}
