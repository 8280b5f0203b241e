//! Reserves more memory for a job whose attempt has lost what it had borrowed (docs/adr/0071).

use std::sync::Arc;

use domain::{Capability, JobId};

use super::ApplyContext;

/// The attempt may still have been growing, so the job reserves this multiple of what it had in use.
const HEADROOM_FACTOR: u32 = 2;

impl ApplyContext<'_> {
    /// Returns whether the job's last attempt has lost borrowed memory. That is no fault of its node.
    pub(super) fn has_lost_memory(&self, id: JobId) -> bool {
        self.raised_memory_mib(id).is_some()
    }

    /// Call once the lost attempt has left its node, which must get back the amount that it has given.
    pub(super) fn reserve_lost_memory(&mut self, id: JobId) {
        let Some(memory_mib) = self.raised_memory_mib(id) else { return };

        self.state.jobs.update(&id, |job| {
            if job.outcome().is_none() {
                let definition = Arc::make_mut(&mut job.kind);
                definition.resources.memory_mib = memory_mib;
                definition.sizing.has_fair_memory = false;
                *definition.sizing.has_raised_memory = true;
            }
        });
    }

    /// Returns what the job needs after its last attempt, or None if that has lost no memory.
    fn raised_memory_mib(&self, id: JobId) -> Option<u32> {
        let job = self.state.jobs.get(&id)?;
        let details = self.state.attempts.get(&job.attempt_id(id))?.details.as_ref()?;
        let used_mib = *details.reclaimed_memory_mib;
        if used_mib == 0 || !job.sizing.borrows_memory() || !self.has(Capability::ReclaimedMemory) {
            return None;
        }

        // The job must still fit the node that it ran on.
        let node_mib = self.state.nodes.get(&job.node)?.capacity.resources.memory_mib;
        Some(used_mib.saturating_mul(HEADROOM_FACTOR).min(node_mib).max(job.resources.memory_mib))
    }
}
