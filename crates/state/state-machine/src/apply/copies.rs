//! Records where the copies of blobs are. A blob is listed as long as a log, artifact or cache uses it.

use cluster_state::{ClusterState, ReplicaPolicy};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Blob, Copies, CopyLocation, Digest, NodeId, Reply};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Reports new copies. Ignores blobs that nothing uses any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddCopies {
    pub copies: Vec<(Digest, CopyLocation)>,
}

impl ApplyCommand for AddCopies {
    /// Any member may report copies, because the reporter is the node that requested them, not the node that
    /// stores them.
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for (digest, place) in &self.copies {
            add_copy(context.state, digest, *place);
        }
        Ok(Reply::Done)
    }
}

/// Records that a node deletes its copies of blobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropCopies {
    pub node: NodeId,
    pub digests: Vec<Digest>,
    /// Drop a copy only if this many other copies remain, so that two nodes cannot each drop theirs in
    /// reliance on the other. None drops unconditionally, for damaged or missing copies.
    pub keep: Option<u8>,
}

impl ApplyCommand for DropCopies {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        for digest in &self.digests {
            let rest = remove_location(state.copy_locations(digest), CopyLocation::Node(self.node));
            if self.keep.is_none_or(|keep| ReplicaPolicy::new(state, keep).has_enough_copies(&rest)) {
                state.copies.update(digest, |copies| copies.places = rest.into());
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that the bucket lacks blobs, or has damaged them. [`AddCopies`] undoes that if the objects come back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropObjects {
    pub digests: Vec<Digest>,
}

impl ApplyCommand for DropObjects {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for digest in self.digests.iter().filter(|_| !is_lifted(Rule::LostObjects)) {
            drop_copy(context.state, digest, CopyLocation::Bucket);
        }
        Ok(Reply::Done)
    }
}

fn remove_location(places: &[CopyLocation], gone: CopyLocation) -> Vec<CopyLocation> {
    places.iter().copied().filter(|place| *place != gone).collect()
}

/// Indexes the blobs that release 0.1 stored, so that they get replicated.
pub(super) fn index_existing_blobs(state: &mut ClusterState) {
    let before = state.clone();
    for (blob, node) in before.legacy_blobs() {
        use_blob(state, blob, node);
    }
    for (id, attempt) in before.attempts.iter() {
        let second = if attempt.outcome.is_none() { state.log_follower(attempt.node) } else { None };
        state.open_logs.insert(*id, second);
    }
}

/// Adds a reference to a blob, and records that `node` has a copy.
pub(super) fn use_blob(state: &mut ClusterState, blob: Blob, node: NodeId) {
    if !state.replicates_blobs() {
        return;
    }
    hold_blob(state, blob);
    add_copy(state, &blob.digest, CopyLocation::Node(node));
}

/// Adds a reference to a blob, without recording a copy.
pub(super) fn hold_blob(state: &mut ClusterState, blob: Blob) {
    if state.copies.contains(&blob.digest) {
        share_blob(state, blob);
    } else {
        let copies = Copies { size: blob.size, places: [].into(), uses: 1, forgotten: false.into() };
        state.copies.insert(blob.digest, copies);
    }
}

/// Adds a reference to a blob that is already listed, without recording a copy.
pub(super) fn share_blob(state: &mut ClusterState, blob: Blob) {
    state.copies.update(&blob.digest, |copies| copies.uses += 1);
}

/// Records a copy. Does nothing if the blob is unused or the location is a worker or a removed node.
pub(super) fn add_copy(state: &mut ClusterState, digest: &Digest, place: CopyLocation) {
    let is_ignored = matches!(place, CopyLocation::Node(node) if state.keeps_no_copies(node));
    let known = state.copy_locations(digest);
    if !is_ignored && let Err(at) = known.binary_search(&place) {
        let places = known[..at].iter().chain([&place]).chain(&known[at..]).copied().collect();
        state.copies.update(digest, |copies| (copies.places, *copies.forgotten) = (places, false));
    }
}

pub(super) fn drop_copy(state: &mut ClusterState, digest: &Digest, place: CopyLocation) {
    state.copies.update(digest, |copies| copies.places = remove_location(&copies.places, place).into());
}

pub(super) fn forget_copies_of(state: &mut ClusterState, node: NodeId) {
    let before = state.copies.clone();
    let place = CopyLocation::Node(node);
    for (digest, _) in before.iter().filter(|(_, copies)| copies.places.contains(&place)) {
        drop_copy(state, digest, place);
    }
}
