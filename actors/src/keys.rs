//! Decides whether a node's keys for secrets are those of its cluster.
//!
//! A key that is lost, or that only a few nodes have, must not stop all the others. So some member always fits.

use std::collections::{BTreeMap, BTreeSet};

use domain::{ClusterState, KeyId, NodeId};
use vault::{Purpose, sealed_with};

use crate::secrets::kept;

/// How many members have each key.
struct Holders {
    by_key: BTreeMap<KeyId, usize>,
    /// Members with any key.
    nodes: usize,
}

impl Holders {
    /// Counts `node` with the keys `own`, which may be newer than its announcement. Lost nodes do not count.
    fn count(state: &ClusterState, node: NodeId, own: &[KeyId]) -> Self {
        let is_other = |id: &NodeId| *id != node && state.nodes.get(id).is_some_and(|other| !other.lost);
        let others = state.secret_keys.iter().filter(|(id, _)| is_other(id)).map(|(_, keys)| &**keys);
        let mut holders = Self { by_key: BTreeMap::new(), nodes: 0 };
        for keys in others.chain([own]).filter(|keys| !keys.is_empty()) {
            holders.nodes += 1;
            keys.iter().for_each(|key| *holders.by_key.entry(*key).or_default() += 1);
        }
        holders
    }

    fn of(&self, key: KeyId) -> usize {
        self.by_key.get(&key).copied().unwrap_or(0)
    }

    fn most_have(&self, key: KeyId) -> bool {
        self.of(key) * 2 > self.nodes
    }
}

/// A key that a node needs for its work and lacks: the one that seals most secrets, or another one that is in use
/// and that most members have.
#[must_use]
pub fn missing_key(state: &ClusterState, node: NodeId, own: &[KeyId]) -> Option<KeyId> {
    let holders = Holders::count(state, node, own);
    if holders.by_key.keys().all(|key| own.contains(key)) {
        return None;
    }
    // A node without a key file can build public repositories whose jobs have no secrets.
    let is_needed = |purpose: Purpose<'_>| {
        !own.is_empty() || matches!(purpose, Purpose::Jobs(_) | Purpose::Environment(..) | Purpose::Fetching)
    };
    let mut secrets = BTreeMap::<KeyId, usize>::new();
    for one in kept(state).filter(|one| is_needed(one.purpose)) {
        if let Some(key) = sealed_with(&one.sealed.0).filter(|key| holders.of(*key) > 0) {
            *secrets.entry(key).or_default() += 1;
        }
    }
    let main = secrets.iter().max_by_key(|(key, count)| (**count, holders.of(**key))).map(|(key, _)| *key);
    secrets.into_keys().find(|key| !own.contains(key) && (main == Some(*key) || holders.most_have(*key)))
}

/// Whether a node may seal secrets: it can open those of the cluster, and the others could open its own.
#[must_use]
pub fn may_seal(state: &ClusterState, node: NodeId, own: &[KeyId]) -> bool {
    is_first_key_common(state, node, own) && missing_key(state, node, own).is_none()
}

/// Whether most members have a node's first key, or no other key is more common.
#[must_use]
pub fn is_first_key_common(state: &ClusterState, node: NodeId, own: &[KeyId]) -> bool {
    let Some(first) = own.first().copied() else { return false };
    let holders = Holders::count(state, node, own);
    let is_commonest = holders.by_key.values().all(|count| *count <= holders.of(first));
    holders.most_have(first) || is_commonest
}

/// The repositories with a secret whose key is on no member, or only on a few of them.
#[must_use]
pub fn stranded_secrets(state: &ClusterState) -> BTreeSet<&str> {
    let mut holders = BTreeMap::<KeyId, usize>::new();
    for key in state.secret_keys.iter().flat_map(|(_, keys)| keys.iter()) {
        *holders.entry(*key).or_default() += 1;
    }
    let is_rare = |key: KeyId| holders.get(&key).copied().unwrap_or(0) * 2 < state.secret_keys.len();
    kept(state).filter(|one| sealed_with(&one.sealed.0).is_some_and(is_rare)).map(|one| one.name).collect()
}
