//! Decides which pools may take a job (docs/adr/0061). A job can leave code on its machine, so a machine is trusted no
//! more than its administrator says, whatever its worker says of itself.

use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, FORKS_LABEL, Job, NodeId, Run, RunId, TrustLevel, needed_trust};

use crate::ClusterState;

impl ClusterState {
    /// Returns the level of a pool's machines. A pool without settings is trusted fully.
    #[must_use]
    pub fn pool_trust(&self, pool: &str) -> TrustLevel {
        self.pools.get(&pool.to_owned()).map_or(TrustLevel::ProtectedRef, |pool| pool.settings.trust())
    }

    /// Returns the pool of a node, also of a worker that was removed. A worker's token has decided it.
    #[must_use]
    pub fn pool_of(&self, node: NodeId) -> &str {
        let of_removed =
            self.removed.get(&node).map(|gone| gone.pool.as_str()).filter(|pool| !pool.is_empty());
        of_removed.unwrap_or_else(|| &self.node_properties(node).pool)
    }

    /// Returns the pools that do not serve the job's repository, or are not trusted enough. None if there are none.
    fn closed_pools(&self, run: &Run, job: &Job) -> Option<Arc<[String]>> {
        let name = run.repo.and_then(|repo| self.repos.get(&repo)).map(|repo| &repo.name);
        let of_policy = self.policy().closed_pools(name);
        if !self.release.has(Capability::MachineTrust)
            || self.pools.is_empty()
            || is_lifted(Rule::MachineTrust)
        {
            return of_policy;
        }
        let needed = needed_trust(run, job);
        let untrusted =
            self.pools.iter().filter(|(_, pool)| pool.settings.trust() < needed).map(|(name, _)| name);
        let mut closed =
            Vec::from_iter(of_policy.iter().flat_map(|all| all.iter()).chain(untrusted).cloned());
        closed.sort();
        closed.dedup();
        (!closed.is_empty()).then(|| closed.into())
    }

    /// Keeps a new job from the pools that are closed to it. Keeps a fork's job in the pools for forks, if there are any,
    /// because its workflow file cannot be trusted to ask for them. Also keeps the job from workers that are too old for it,
    /// and from nodes that cannot enforce its allow-lists. Marks hidden work.
    pub fn limit_pools(&self, run: RunId, mut job: Job) -> Job {
        let needs_guard = self.needs_network_guard(run, &job);
        *Arc::make_mut(&mut job.kind).needs_network_guard = needs_guard;
        *Arc::make_mut(&mut job.kind).is_hidden = self.is_hidden_work(run);
        let Some(run) = self.runs.get(&run) else { return job };
        if self.release.has(Capability::MachineTrust) && run.event.trust() == TrustLevel::Fork {
            *Arc::make_mut(&mut job.kind).is_of_fork = true;
        }
        let needed_release = self.release_needed_for(run, &job);
        *Arc::make_mut(&mut job.kind).needed_release = needed_release;
        if self.pools.is_empty() {
            return job;
        }
        if self.pools.iter().any(|(_, pool)| pool.settings.takes_forks())
            && run.event.trust() == TrustLevel::Fork
        {
            Arc::make_mut(&mut job.kind).labels =
                job.labels.iter().chain([FORKS_LABEL]).map(str::to_owned).collect();
        }
        if self.release.has(Capability::MachineTrust) {
            *Arc::make_mut(&mut job.kind).closed_pools = self.closed_pools(run, &job);
        }
        job
    }

    /// Applies changed pools to the jobs that may still be placed.
    pub fn refresh_closed_pools(&mut self) {
        let before = self.clone();
        for (id, run) in before.runs.iter().filter(|(_, run)| run.open_jobs > 0) {
            for (id, job) in before.jobs_of(*id).filter(|(_, job)| job.outcome().is_none()) {
                let closed = before.closed_pools(run, job);
                if *job.closed_pools != closed {
                    self.jobs.update(&id, |job| *Arc::make_mut(&mut job.kind).closed_pools = closed);
                    self.reservations.remove(&id);
                }
            }
        }
    }
}
