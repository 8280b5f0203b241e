//! Saves, evicts and removes caches. A cache is removed when its repository exceeds its limits, or when its
//! last copy is gone.

use domain::{
    CacheEntry, CacheId, NodeId, Reply, RepoId, Right, Subject, TrustLevel, invalid, limits, not_found,
    shared_str,
};
use serde::{Deserialize, Serialize};

use super::copies::use_blob;
use super::members::removed_node_refusal;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// A large layer gets its set within this time, unless the save was interrupted.
const SAVE_MILLIS: u64 = 3600 * 1000;

/// Records a cache that a job saved. An existing cache with the same key is kept, unless it has no live copy
/// or was saved by a less trusted run. If the repository exceeds its limits, the least recently used caches
/// are evicted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutCache {
    pub repo: RepoId,
    /// `apply` overwrites `created_at` and `used_at` with the replicated time.
    pub entry: CacheEntry,
    /// Limit for the size of all caches of the repository.
    pub max_bytes: u64,
}

impl ApplyCommand for PutCache {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Node(self.entry.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref entry, max_bytes: most_bytes } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        for (field, text) in [("key", &entry.key), ("scope", &entry.scope)] {
            if text.is_empty() || text.len() > limits::MAX_NAME_BYTES {
                let why = format!("{} bytes, 1 to {} are allowed", text.len(), limits::MAX_NAME_BYTES);
                return Err(invalid(field, why));
            }
        }
        if entry.size > most_bytes {
            let why = format!("{} bytes, the limit of the repository is {most_bytes}", entry.size);
            return Err(invalid("size", why));
        }
        if context.state.removed.contains(&entry.node) {
            return Err(removed_node_refusal(entry.node, "keeping a cache"));
        }
        let id = entry.id(repo);
        if !context.state.has_irreplaceable_cache(&id, *entry.trust) {
            let now = context.state.now;
            use_blob(context.state, entry.blob(), entry.node);
            context.remove_cache(&id);
            context.remove_older_layers(repo, entry);
            context.state.caches.insert(id, CacheEntry { created_at: now, used_at: now, ..entry.clone() });
            context.prune_snapshots(repo, entry);
            // The layers that this one replaces are still there. They go when its set is added, which follows.
            if entry.version != CacheEntry::LAYER {
                context.evict_caches(repo, most_bytes);
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that a job used a cache.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseCache {
    pub repo: RepoId,
    pub scope: String,
    pub key: String,
    pub version: [u8; 32],
}

impl ApplyCommand for UseCache {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = &(self.repo, shared_str(&self.scope), shared_str(&self.key), self.version);
        let now = context.state.now;
        let used = context.state.caches.update(id, |entry| entry.used_at = now);
        used.map(|()| Reply::Done).ok_or_else(|| not_found("cache", &id.2))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveCaches {
    pub repo: RepoId,
    /// Removes only caches of this scope. Empty for all scopes.
    pub scope: String,
    /// Removes only caches whose key starts with this prefix.
    pub key_prefix: String,
}

impl ApplyCommand for RemoveCaches {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.remove_caches(self.repo, &self.scope, &self.key_prefix)
    }
}

impl ApplyContext<'_> {
    pub(super) fn remove_cache(&mut self, id: &CacheId) {
        if let Some(entry) = self.state.caches.remove(id) {
            self.state.release_blob(entry.blob());
        }
    }

    /// Removes the layers that `added` replaces: those of the same job, scope and trust level.
    fn remove_older_layers(&mut self, repo: RepoId, added: &CacheEntry) {
        fn job(entry: &CacheEntry) -> Option<(&str, &str, Option<TrustLevel>)> {
            let (job, _) = entry.key.rsplit_once('/')?;
            Some((job, &entry.scope, *entry.trust))
        }
        let Some(own) = job(added).filter(|_| added.is_layer_set()) else { return };
        let of_job = || self.state.caches_of(repo).filter(|(_, entry)| job(entry) == Some(own));
        let sets = Vec::from_iter(of_job().map(|(_, entry)| entry).filter(|entry| entry.is_layer_set()));

        let is_replaced = |entry: &CacheEntry| {
            let is_abandoned = entry.version == CacheEntry::LAYER
                && self.state.now.millis_since(entry.created_at) > SAVE_MILLIS
                && entry.number_in(added).is_none();
            is_abandoned || entry.is_layer_set() || sets.iter().any(|set| entry.number_in(set).is_some())
        };
        let older = of_job().filter(|(_, entry)| is_replaced(entry));
        for id in Vec::from_iter(older.map(|(id, _)| id.clone())) {
            self.remove_cache(&id);
        }
    }

    /// Removes the least recently used caches until the rest is within the limits.
    fn evict_caches(&mut self, repo: RepoId, most_bytes: u64) {
        let segments: Vec<_> =
            self.state.caches_of(repo).filter(|(_, entry)| entry.version == CacheEntry::SEGMENT).collect();
        if segments.len() > limits::MAX_SEGMENTS
            && let Some(id) =
                segments.iter().min_by_key(|(_, entry)| entry.used_at).map(|(id, _)| (*id).clone())
        {
            self.remove_cache(&id);
        }
        loop {
            let mut count = 0;
            let mut bytes = 0_u64;
            let mut oldest = None;
            for (id, entry) in self.state.caches_of(repo) {
                count += 1;
                bytes = bytes.saturating_add(entry.size);
                let age = (entry.used_at, id.clone());
                if oldest.as_ref().is_none_or(|oldest| age < *oldest) {
                    oldest = Some(age);
                }
            }
            let Some((_, id)) = oldest.filter(|_| count > limits::MAX_CACHES || bytes > most_bytes) else {
                return;
            };
            self.remove_cache(&id);
        }
    }

    pub(super) fn remove_caches(&mut self, repo: RepoId, scope: &str, key_prefix: &str) -> ApplyResult {
        let wanted =
            |(_, of, key, _): &CacheId| (scope.is_empty() || **of == *scope) && key.starts_with(key_prefix);
        let gone: Vec<_> =
            self.state.caches_of(repo).map(|(id, _)| id.clone()).filter(|id| wanted(id)).collect();
        for id in gone {
            self.remove_cache(&id);
        }
        Ok(Reply::Done)
    }

    /// Removes the caches that have no copy left after this node's removal.
    pub(super) fn forget_caches_of(&mut self, node: NodeId) {
        let of_node =
            self.state.caches.iter().filter(|(_, entry)| match self.state.copies.get(&entry.digest) {
                Some(copies) => copies.places.is_empty(),
                None => entry.node == node,
            });
        let gone: Vec<_> = of_node.map(|(id, _)| id.clone()).collect();
        for id in gone {
            self.remove_cache(&id);
        }
    }
}
