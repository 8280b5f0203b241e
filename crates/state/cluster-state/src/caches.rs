//! Looks up what jobs keep for later jobs: caches, snapshots of their set-up, and volumes.

use domain::limits::SNAPSHOT_MILLIS;
use domain::{
    AttemptId, CacheEntry, CacheId, Capability, CopyLocation, JobId, NodeId, Release, RepoId, Run, RunId,
    TrustLevel, VolumeScope, VolumeSet, shared_str,
};

use crate::JobView;

impl JobView {
    /// Returns whether the cache has a copy in the bucket or on a node that is not lost.
    #[must_use]
    pub fn is_cache_available(&self, entry: &CacheEntry) -> bool {
        match self.copies().get(&entry.digest) {
            Some(copies) => copies.places.iter().any(|place| self.is_live(*place)),
            None => self.is_live(CopyLocation::Node(entry.node)),
        }
    }

    /// Returns whether the cache exists, is available, and cannot be replaced by a run at this trust level.
    #[must_use]
    pub fn has_irreplaceable_cache(&self, id: &CacheId, level: Option<TrustLevel>) -> bool {
        self.caches()
            .get(id)
            .is_some_and(|there| self.is_cache_available(there) && !there.is_replaceable_by(level))
    }

    pub fn caches_of(&self, repo: RepoId) -> impl Iterator<Item = (&CacheId, &CacheEntry)> {
        let all = self.caches().range((repo, shared_str(""), shared_str(""), [0; 32])..);
        all.take_while(move |(id, _)| id.0 == repo)
    }

    /// Returns the latest run that builds a snapshot for the same job of the same workflow, ref and trust level.
    /// Cost: O(builders of the last day).
    #[must_use]
    pub fn latest_snapshot_builder(&self, job: JobId) -> Option<(RunId, &Run)> {
        let identity = |job: JobId| {
            let run = self.runs().get(&job.run)?;
            Some((run.repo, &run.path, &run.event.git_ref, run.event.trust(), &self.jobs().get(&job)?.key))
        };
        let wanted = identity(job)?;
        let builders =
            self.snapshot_builders().iter().rev().filter_map(|(id, _)| Some((*id, self.runs().get(id)?)));
        // A builder that has ended by a wrong clock would stay the latest.
        let builders = builders.filter(|(_, run)| run.finished_at <= self.now());
        let mut recent =
            builders.take_while(|(_, run)| self.now().millis_since(run.created_at) < SNAPSHOT_MILLIS);
        recent.find(|(run, _)| identity(JobId { run: *run, index: 0 }) == Some(wanted))
    }

    /// Returns the volumes that an attempt gets if it starts now.
    #[must_use]
    pub fn volumes_for(&self, attempt: AttemptId, node: NodeId) -> VolumeSet {
        let run = self.runs().get(&attempt.job.run);
        let Some((run, id)) = run.and_then(|run| Some((run, run.repo?))) else { return VolumeSet::OF_JOB };
        let scope = self.repos().get(&id).map_or(VolumeScope::Job, |repo| repo.volume_scope(&run.event));
        let is_rebuild = self.purpose(attempt.job.run).rebuild_origin().is_some();
        // A worker of release 0.4 may have got the job before the upgrade. It cannot start without the usual volumes.
        let is_isolated = self.isolates_shadow(&run.event)
            && self
                .nodes()
                .get(&node)
                .is_some_and(|node| Release::from_version(&node.version).has(Capability::StrictShadows));
        if is_rebuild
            || is_isolated
            || self.restricting_influences(attempt).any(|one| scope.is_spoiled_by(one))
        {
            return VolumeSet::OF_JOB;
        }
        VolumeSet { scope, generation: self.volume_generation(id, node, scope) }
    }

    pub fn volume_generation(&self, repo: RepoId, node: NodeId, scope: VolumeScope) -> u32 {
        self.volume_generations().get(&(repo, node, scope)).copied().unwrap_or_default()
    }
}
