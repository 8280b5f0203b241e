//! Checks whether a node has the keys that seal (encrypt) the cluster's secrets.
//!
//! Each node has its keys in a file, and announces their ids. It seals with its first key, and opens with any
//! of them. In this file, `own` lists the ids of the keys of `node`.
//!
//! A key that is lost, or that only a few nodes have, must not stop the other nodes from working. So at least
//! one member always passes the check.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::{KeyId, NodeId};
use job_context::job_secrets::stored_secrets;
use secrets::{Purpose, sealing_key_id};

/// The key ids of each member. Members without keys are left out.
struct KeyHolders<'a>(Vec<&'a [KeyId]>);

impl<'a> KeyHolders<'a> {
    /// Collects the announced keys of all nodes that are not lost. For `node` it uses `own`, which may be
    /// newer than the node's announcement.
    fn new(state: &'a ClusterState, node: NodeId, own: &'a [KeyId]) -> Self {
        let is_other = |id: &NodeId| *id != node && state.nodes.get(id).is_some_and(|other| !other.lost);
        let others = state.secret_keys.iter().filter(|(id, _)| is_other(id)).map(|(_, keys)| &**keys);
        Self(others.chain([own]).filter(|keys| !keys.is_empty()).collect())
    }

    /// Returns the keys that any member has.
    fn keys(&self) -> BTreeSet<KeyId> {
        self.0.iter().flat_map(|keys| keys.iter().copied()).collect()
    }

    /// Returns how many members have a key.
    fn count(&self, key: KeyId) -> usize {
        self.0.iter().filter(|keys| keys.contains(&key)).count()
    }

    fn majority_has_key(&self, key: KeyId) -> bool {
        self.count(key) * 2 > self.0.len()
    }

    fn any_member_has_all(&self, wanted: &[KeyId]) -> bool {
        self.0.iter().any(|keys| wanted.iter().all(|key| keys.contains(key)))
    }
}

/// Returns a key that the node lacks but needs in order to run jobs. A node needs:
///
/// - the *main key*, which seals the most secrets;
/// - each *majority key*: a key that seals some secret, and that a majority of members has.
///
/// If no member has all of these keys, no node could pass. In that case only the main key is needed.
#[must_use]
pub fn missing_key(state: &ClusterState, node: NodeId, own: &[KeyId]) -> Option<KeyId> {
    let holders = KeyHolders::new(state, node, own);
    let available = holders.keys();
    if available.iter().all(|key| own.contains(key)) {
        return None;
    }

    // Count the secrets of each available key. A node without a key file can still build public repositories
    // whose jobs have no secrets, so for that node only the secrets that jobs use count.
    let mut secret_counts = BTreeMap::<KeyId, usize>::new();
    for secret in stored_secrets(state) {
        if own.is_empty() && !is_used_by_jobs(secret.purpose) {
            continue;
        }
        if let Some(key) = sealing_key_id(&secret.sealed.0).filter(|key| available.contains(key)) {
            *secret_counts.entry(key).or_default() += 1;
        }
    }

    // Of two keys with equally many secrets, the more widespread one is the main key.
    let (&main_key, _) = secret_counts.iter().max_by_key(|(key, count)| (**count, holders.count(**key)))?;
    let mut needed: Vec<_> =
        secret_counts.into_keys().filter(|key| *key == main_key || holders.majority_has_key(*key)).collect();
    if !holders.any_member_has_all(&needed) {
        needed = vec![main_key];
    }

    needed.into_iter().find(|key| !own.contains(key))
}

fn is_used_by_jobs(purpose: Purpose<'_>) -> bool {
    matches!(purpose, Purpose::Jobs(_) | Purpose::Environment(..) | Purpose::Prefix(..) | Purpose::Fetching)
}

/// Returns whether a node may seal secrets: it must be able to open the cluster's secrets, and the other
/// nodes must be able to open what it seals.
#[must_use]
pub fn may_seal(state: &ClusterState, node: NodeId, own: &[KeyId]) -> bool {
    is_first_key_common(state, node, own) && missing_key(state, node, own).is_none()
}

/// Returns whether a majority of members has the node's first key, or no other key is more widespread.
#[must_use]
pub fn is_first_key_common(state: &ClusterState, node: NodeId, own: &[KeyId]) -> bool {
    let Some(first) = own.first().copied() else { return false };
    let holders = KeyHolders::new(state, node, own);

    let is_commonest = holders.keys().into_iter().all(|key| holders.count(key) <= holders.count(first));
    holders.majority_has_key(first) || is_commonest
}

/// Returns the repositories that have a secret whose key is on fewer than half of the members.
#[must_use]
pub fn repos_with_rare_keys(state: &ClusterState) -> BTreeSet<&str> {
    let mut holders = BTreeMap::<KeyId, usize>::new();
    for key in state.secret_keys.iter().flat_map(|(_, keys)| keys.iter()) {
        *holders.entry(*key).or_default() += 1;
    }

    let is_rare = |key: KeyId| holders.get(&key).copied().unwrap_or(0) * 2 < state.secret_keys.len();
    stored_secrets(state)
        .filter(|secret| sealing_key_id(&secret.sealed.0).is_some_and(is_rare))
        .map(|secret| secret.name)
        .collect()
}
