//! Compares the copies in the state with those that there should be. Pure; each function costs O(blobs).

use std::collections::BTreeSet;

use domain::{Blob, ClusterState, Copies, CopyLocation, Digest, NodeId, ReplicaPolicy};

use crate::ClusterStorage;

/// How well the blobs of the cluster are protected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Health {
    pub blobs: u64,
    /// Size of one copy of each.
    pub bytes: u64,
    /// Readable, but with too few copies.
    pub under_replicated: u64,
    /// All copies are on lost nodes, or gone.
    pub unavailable: u64,
    /// Logs of ended attempts that a member has yet to seal.
    pub unsealed_logs: u64,
}

/// What depends on one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AtRisk {
    /// What can be read nowhere else.
    pub logs: u64,
    pub artifacts: u64,
    pub caches: u64,
    /// Blobs and logs of the node that other nodes have yet to take.
    pub to_copy: u64,
}

/// What one node must do.
#[derive(Debug, Default)]
pub(crate) struct SurveyTasks {
    /// Blobs that lack copies. The first node that has one makes the others.
    pub(crate) spread: Vec<Blob>,
    /// Copies here that are not needed.
    pub(crate) surplus: Vec<Blob>,
    /// Blobs without a known copy. This disk may have one all the same.
    pub(crate) unavailable: Vec<Blob>,
    pub(crate) stored_bytes: u64,
}

fn blobs(state: &ClusterState) -> impl Iterator<Item = (Blob, &[CopyLocation])> {
    state.copies.iter().map(|(digest, copies)| (Blob { digest: *digest, size: copies.size }, &*copies.places))
}

impl ClusterStorage {
    #[must_use]
    pub fn health(&self, state: &ClusterState) -> Health {
        let (replicas, mut health) = (ReplicaPolicy::new(state, self.replicas(state)), Health::default());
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
            health.unsealed_logs +=
                u64::from(ended.is_some_and(|attempt| state.nodes.contains(&attempt.node)));
        }
        health
    }

    #[must_use]
    pub fn at_risk(&self, state: &ClusterState, node: NodeId) -> AtRisk {
        let (replicas, own) = (ReplicaPolicy::new(state, self.replicas(state)), CopyLocation::Node(node));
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
                .is_some_and(|second| self.copies_logs() && is_other(&CopyLocation::Node(second)));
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
        risk.caches =
            state.caches.iter().filter(|(_, cache)| only_there(cache.blob(), Some(cache.node))).count()
                as u64;
        risk.to_copy += blobs(state)
            .filter(|(_, places)| places.contains(&own) && !replicas.are_enough(places))
            .count() as u64;
        risk
    }

    /// Whether second nodes copy growing logs.
    pub(crate) fn copies_logs(&self) -> bool {
        self.replicas(&self.parts.replica.state()) > 1 || self.parts.bucket.is_some()
    }

    /// Takes out of `garbage` what this node must keep: its listed copies, and any blob that has too few.
    pub fn exclude_used(&self, state: &ClusterState, garbage: &mut BTreeSet<Digest>) {
        let replicas = ReplicaPolicy::new(state, self.replicas(state));
        for blob in state.used_blobs() {
            let places = state.copy_locations(&blob.digest);
            if places.contains(&self.local_place()) || !replicas.are_enough(places) {
                garbage.remove(&blob.digest);
            }
        }
    }

    pub(crate) fn duties(&self, state: &ClusterState) -> SurveyTasks {
        let (replicas, mut duties) =
            (ReplicaPolicy::new(state, self.replicas(state)), SurveyTasks::default());
        let uses_bucket = self.uses_bucket(state);
        let kept = self.replicas_to_keep(state).map(|keep| ReplicaPolicy::new(state, keep));
        for (blob, places) in blobs(state) {
            let first = places.iter().copied().find(|place| state.is_live(*place));
            if !places.contains(&self.local_place()) {
                duties.unavailable.extend(first.is_none().then_some(blob));
                continue;
            }
            duties.stored_bytes += blob.size;
            if lacks_copies(uses_bucket, &replicas, places) {
                duties.spread.extend((first == Some(self.local_place())).then_some(blob));
            } else if kept.and_then(|kept| kept.surplus(&blob.digest, places)) == Some(self.parts.node) {
                duties.surplus.push(blob);
            }
        }
        duties
    }

    /// The copies that the state lists on this node.
    pub(crate) fn own_blobs(&self, state: &ClusterState) -> Vec<Blob> {
        blobs(state)
            .filter(|(_, places)| places.contains(&self.local_place()))
            .map(|(blob, _)| blob)
            .collect()
    }
}

fn lacks_copies(uses_bucket: bool, replicas: &ReplicaPolicy<'_>, places: &[CopyLocation]) -> bool {
    if uses_bucket { !places.contains(&CopyLocation::Bucket) } else { !replicas.are_enough(places) }
}
