//! Compares the blob copies in the replicated state with the replication policy. Pure; each function is
//! O(blobs).

use std::collections::BTreeSet;

use cluster_state::{ClusterState, ReplicaPolicy};
use domain::{Blob, Copies, CopyLocation, Digest, NodeId, Timestamp};

use crate::ClusterStorage;

/// Cluster-wide counts of blobs, by how well they are replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Health {
    pub blobs: u64,
    /// Total size of all blobs, counting each blob once.
    pub bytes: u64,
    /// Number of blobs that are readable but have too few copies.
    pub under_replicated: u64,
    /// Number of blobs with no copy on a live node or in the bucket.
    pub unavailable: u64,
    /// Number of ended attempts whose logs still have to be sealed.
    pub unsealed_logs: u64,
}

/// Counts the data that would be lost or under-replicated without one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AtRisk {
    /// Number of logs that exist only on this node. `artifacts` and `caches` are counted in the same way.
    pub logs: u64,
    pub artifacts: u64,
    pub caches: u64,
    pub statements: u64,
    /// Number of the node's blobs and logs that still have to be copied elsewhere.
    pub to_copy: u64,
}

/// The replication work that a survey found for this node.
#[derive(Debug, Default)]
pub(crate) struct SurveyTasks {
    /// Under-replicated blobs for which this node is the first live holder, and so must make the missing
    /// copies.
    pub(crate) spread: Vec<Blob>,
    /// Blobs whose copy on this node is no longer needed.
    pub(crate) surplus: Vec<Blob>,
    /// Blobs with no known live copy. This node's disk may still have an unlisted one.
    pub(crate) unavailable: Vec<Blob>,
    pub(crate) stored_bytes: u64,
}

fn blobs(state: &ClusterState) -> impl Iterator<Item = (Blob, &[CopyLocation])> {
    state.copies.iter().map(|(digest, copies)| (Blob { digest: *digest, size: copies.size }, &*copies.places))
}

impl ClusterStorage {
    #[must_use]
    pub fn health(&self, state: &ClusterState) -> Health {
        let replicas = ReplicaPolicy::new(state, self.replicas(state));
        let mut health = Health::default();
        let uses_bucket = self.uses_bucket(state);
        for (_, Copies { size, places, .. }) in state.copies.iter().filter(|(_, copies)| !*copies.forgotten) {
            let is_available = places.iter().any(|place| state.is_live(*place));
            health.blobs += 1;
            health.bytes += size;
            health.unavailable += u64::from(!is_available);
            health.under_replicated +=
                u64::from(is_available && lacks_copies(uses_bucket, &replicas, places));
        }
        for (id, _) in state.open_logs.iter().filter(|(id, _)| !state.logs.contains(id)) {
            let ended = state.attempts.get(id).filter(|attempt| attempt.outcome.is_some());
            health.unsealed_logs += u64::from(ended.is_some_and(|attempt| state.is_peer(attempt.node)));
        }
        health
    }

    #[must_use]
    pub fn at_risk(&self, state: &ClusterState, node: NodeId) -> AtRisk {
        let replicas = ReplicaPolicy::new(state, self.replicas(state));
        let own = CopyLocation::Node(node);
        let is_other = |place: &CopyLocation| *place != own && state.is_live(*place);
        let only_there = |blob: Blob, made_on: Option<NodeId>| match state.copies.get(&blob.digest) {
            Some(copies) => copies.places.contains(&own) && !copies.places.iter().any(is_other),
            None => made_on == Some(node),
        };
        let mut risk = AtRisk::default();
        for (id, attempt) in state.attempts.iter() {
            let second = state.open_logs.get(id).copied();
            let is_unsealed = attempt.node == node && (second.is_some() || !state.replicates_blobs());
            let is_copied = second
                .flatten()
                .is_some_and(|second| self.replicates_logs() && is_other(&CopyLocation::Node(second)));
            let sealed = state.logs.get(id);
            risk.logs +=
                u64::from(sealed.map_or(is_unsealed && !is_copied, |log| only_there(log.blob, None)));
            risk.to_copy += u64::from(is_unsealed && state.replicates_blobs());
            let files = attempt.artifacts.iter().filter(|file| only_there(file.blob(), Some(attempt.node)));
            risk.artifacts += files.map(|file| &file.name).collect::<BTreeSet<_>>().len() as u64;
        }
        let packs = state.artifacts.iter().map(|(_, entry)| entry.pack.blobs());
        risk.artifacts +=
            packs.filter(|blobs| blobs.iter().any(|blob| only_there(*blob, None))).count() as u64;
        let segments = state.statement_segments.iter().filter(|(_, one)| only_there(one.blob, None));
        risk.statements = segments.map(|(_, one)| one.statements).sum();
        risk.caches =
            state.caches.iter().filter(|(_, cache)| only_there(cache.blob(), Some(cache.node))).count()
                as u64;
        // The runs themselves are in the index of every peer.
        let old = state.count_history(|blob| only_there(blob, None));
        risk.logs += old.logs;
        risk.artifacts += old.artifacts;
        risk.to_copy += blobs(state)
            .filter(|(_, places)| places.contains(&own) && !replicas.has_enough_copies(places))
            .count() as u64;
        risk
    }

    /// Returns whether the logs of running attempts are replicated to a second node.
    pub(crate) fn replicates_logs(&self) -> bool {
        self.replicas(&self.parts.replica.state()) > 1 || self.parts.bucket.get().is_some()
    }

    /// Removes from `garbage` the blobs that this node must keep: its listed copies, under-replicated
    /// blobs, and those that only backups name.
    pub fn exclude_needed_blobs(&self, state: &ClusterState, garbage: &mut BTreeSet<Digest>, now: Timestamp) {
        garbage.retain(|digest| state.copies.contains(digest) || state.may_delete_blob(digest, now));
        let replicas = ReplicaPolicy::new(state, self.replicas(state));
        for blob in state.used_blobs() {
            let places = state.copy_locations(&blob.digest);
            if places.contains(&self.local_place()) || !replicas.has_enough_copies(places) {
                garbage.remove(&blob.digest);
            }
        }
    }

    pub(crate) fn duties(&self, state: &ClusterState) -> SurveyTasks {
        let replicas = ReplicaPolicy::new(state, self.replicas(state));
        let mut duties = SurveyTasks::default();
        let uses_bucket = self.uses_bucket(state);
        let kept = self
            .replicas_to_keep(state)
            .filter(|_| !state.is_drill())
            .map(|keep| ReplicaPolicy::new(state, keep));
        for (blob, places) in blobs(state) {
            let first = places.iter().copied().find(|place| state.is_live(*place));
            if !places.contains(&self.local_place()) {
                duties.unavailable.extend(first.is_none().then_some(blob));
                continue;
            }
            duties.stored_bytes += blob.size;
            if lacks_copies(uses_bucket, &replicas, places) {
                duties.spread.extend((first == Some(self.local_place())).then_some(blob));
            } else if kept.and_then(|kept| kept.node_with_spare_copy(&blob.digest, places))
                == Some(self.parts.node)
            {
                duties.surplus.push(blob);
            }
        }
        duties
    }

    /// Returns the blobs that the replicated state lists as stored on this node.
    pub(crate) fn local_blobs(&self, state: &ClusterState) -> Vec<Blob> {
        blobs(state)
            .filter(|(_, places)| places.contains(&self.local_place()))
            .map(|(blob, _)| blob)
            .collect()
    }
}

fn lacks_copies(uses_bucket: bool, replicas: &ReplicaPolicy<'_>, places: &[CopyLocation]) -> bool {
    if uses_bucket { !places.contains(&CopyLocation::Bucket) } else { !replicas.has_enough_copies(places) }
}
