//! Keeps named volumes as trusted as their scope, also if a job loses trust while it has one mounted (docs/adr/0061).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, wrong_state};
use crate::limits::{MAX_NAME_BYTES, check_list};
use crate::{
    AttemptId, Authority, ClusterState, Fence, Influence, JobView, NodeId, Reply, RepoId, TrustLevel,
};

/// Which of a repository's named volumes a job gets. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VolumeScope {
    /// The volumes start empty and are removed when the job ends.
    Job,
    Branches,
    ProtectedRefs,
}

impl VolumeScope {
    /// Returns whether later jobs must not find what a job with this influence leaves in the volumes.
    fn is_spoiled_by(self, influence: &Influence) -> bool {
        match self {
            Self::Job => false,
            Self::Branches => influence.level < TrustLevel::Branch,
            Self::ProtectedRefs => influence.level < TrustLevel::ProtectedRef,
        }
    }
}

/// The named volumes that some jobs of a repository share on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VolumeSet {
    pub scope: VolumeScope,
    /// Each generation begins with empty volumes.
    pub generation: u32,
}

impl VolumeSet {
    pub const OF_JOB: Self = Self { scope: VolumeScope::Job, generation: 0 };
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MountedVolumes {
    pub set: VolumeSet,
    pub names: Vec<String>,
}

/// Says which named volumes an open attempt is about to get. Its node must wait for the reply before it mounts them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountVolumes {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
    pub volumes: Arc<MountedVolumes>,
}

impl ApplyCommand for MountVolumes {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_open(self.attempt, self.fence, self.node)?;
        check_list(&self.volumes.names).map_err(|why| invalid("volumes", why))?;
        if self.volumes.names.iter().any(|name| name.len() > MAX_NAME_BYTES) {
            return Err(invalid("volumes", "a name is too long"));
        }
        if context.state.mounted_volumes.get(&self.attempt) == Some(&self.volumes) {
            return Ok(Reply::Done);
        }
        if context.state.volumes_for(self.attempt, self.node) != self.volumes.set {
            return Err(wrong_state("the set of named volumes", "replaced by empty ones", "mounting them"));
        }
        context.state.mounted_volumes.insert(self.attempt, Arc::clone(&self.volumes));
        Ok(Reply::Done)
    }
}

impl JobView {
    /// Returns the volumes that an attempt gets if it starts now.
    #[must_use]
    pub fn volumes_for(&self, attempt: AttemptId, node: NodeId) -> VolumeSet {
        let run = self.runs().get(&attempt.job.run);
        let Some((run, id)) = run.and_then(|run| Some((run, run.repo?))) else { return VolumeSet::OF_JOB };
        let scope = self.repos().get(&id).map_or(VolumeScope::Job, |repo| repo.volume_scope(&run.event));
        let is_rebuild = self.purpose(attempt.job.run).rebuild_origin().is_some();
        if is_rebuild || self.influences_on(attempt).iter().any(|one| scope.is_spoiled_by(one)) {
            return VolumeSet::OF_JOB;
        }
        VolumeSet { scope, generation: self.volume_generation(id, node, scope) }
    }

    fn volume_generation(&self, repo: RepoId, node: NodeId, scope: VolumeScope) -> u32 {
        self.volume_generations().get(&(repo, node, scope)).copied().unwrap_or_default()
    }
}

impl ClusterState {
    /// Returns the other open attempts that have one of this attempt's volumes mounted.
    fn attempts_sharing_volumes(&self, attempt: AttemptId, node: NodeId) -> Vec<AttemptId> {
        let Some(own) = self.mounted_volumes.get(&attempt) else { return Vec::new() };
        let shares = |other: &AttemptId| {
            let is_same = |volumes: &Arc<MountedVolumes>| {
                volumes.set == own.set && volumes.names.iter().any(|name| own.names.contains(name))
            };
            *other != attempt
                && self.repo_of(other.job.run) == self.repo_of(attempt.job.run)
                && self.mounted_volumes.get(other).is_some_and(is_same)
        };
        self.held_jobs(node).map(|(id, job)| job.attempt_id(id)).filter(shares).collect()
    }
}

impl ApplyContext<'_> {
    /// If an open attempt has become too little trusted for its volumes, gives later jobs empty ones. The jobs that have
    /// them mounted too get its influences.
    pub(super) fn abandon_spoiled_volumes(&mut self, attempt: AttemptId) {
        let state = &*self.state;
        let Some(set) = state.mounted_volumes.get(&attempt).map(|volumes| volumes.set) else { return };
        let Some((repo, job)) = state.repo_of(attempt.job.run).zip(state.jobs.get(&attempt.job)) else {
            return;
        };
        let all = state.influences_on(attempt).iter();
        let spoiling = Vec::from_iter(all.filter(|one| set.scope.is_spoiled_by(one)).cloned());
        if spoiling.is_empty() {
            return;
        }
        let node = job.node;
        if state.volume_generation(repo, node, set.scope) == set.generation {
            self.state.volume_generations.insert((repo, node, set.scope), set.generation + 1);
        }
        for other in self.state.attempts_sharing_volumes(attempt, node) {
            self.influence_open_attempt(other, spoiling.iter().cloned());
        }
    }
}
