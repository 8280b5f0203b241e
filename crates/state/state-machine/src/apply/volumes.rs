//! Keeps named volumes as trusted as their scope, also if a job loses trust while it has one mounted (docs/adr/0061).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_NAME_BYTES, check_list};
use domain::{AttemptId, Fence, MountedVolumes, NodeId, Reply, invalid, wrong_state};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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

/// Returns the other open attempts that have one of this attempt's volumes mounted.
fn attempts_sharing_volumes(state: &ClusterState, attempt: AttemptId, node: NodeId) -> Vec<AttemptId> {
    let Some(own) = state.mounted_volumes.get(&attempt) else { return Vec::new() };
    let shares = |other: &AttemptId| {
        let is_same = |volumes: &Arc<MountedVolumes>| {
            volumes.set == own.set && volumes.names.iter().any(|name| own.names.contains(name))
        };
        *other != attempt
            && state.repo_of(other.job.run) == state.repo_of(attempt.job.run)
            && state.mounted_volumes.get(other).is_some_and(is_same)
    };
    state.held_jobs(node).map(|(id, job)| job.attempt_id(id)).filter(shares).collect()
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
        let all = state.restricting_influences(attempt);
        let spoiling = Vec::from_iter(all.filter(|one| set.scope.is_spoiled_by(one)).cloned());
        if spoiling.is_empty() {
            return;
        }
        let node = job.node;
        if state.volume_generation(repo, node, set.scope) == set.generation {
            self.state.volume_generations.insert((repo, node, set.scope), set.generation + 1);
        }
        for other in attempts_sharing_volumes(self.state, attempt, node) {
            self.influence_open_attempt(other, spoiling.iter().cloned());
        }
    }
}
