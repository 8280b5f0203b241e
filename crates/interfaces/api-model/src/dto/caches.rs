//! Caches of a repository's jobs, and the cursor of their list.

use std::fmt;
use std::str::FromStr;

use cluster_state::ClusterState;
use domain::{CacheEntry, CacheId, RepoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{NODE_ID, SHA256, TRUST_LEVELS};

/// A cache: files that jobs keep for later jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CacheView {
    /// Key that the workflow gave the cache.
    pub key: String,
    /// Full ref that the cache belongs to. Runs for this ref prefer it to the caches of other refs.
    pub scope: String,
    /// Trust level of the run that saved the cache. Runs with a higher level never restore it. Omitted for
    /// caches saved before release 0.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = TRUST_LEVELS))]
    pub trust: Option<String>,
    /// Hash of the cached paths. It distinguishes caches with the same key and scope.
    #[schemars(extend("pattern" = SHA256))]
    pub version: String,
    /// Size in bytes.
    pub size: u64,
    /// SHA-256 digest in hexadecimal.
    #[schemars(extend("pattern" = SHA256))]
    pub sha256: String,
    /// ID of the node that made the cache.
    #[schemars(extend("pattern" = NODE_ID))]
    pub node: String,
    /// Name of the node that made the cache; empty if the node was removed.
    pub node_name: String,
    /// True if jobs can use the cache; false while all nodes with a copy are lost.
    pub available: bool,
    /// Time when the cache was created.
    pub created_at: u64,
    /// Time when a job last used the cache, or when it was created.
    pub used_at: u64,
}

impl CacheView {
    #[must_use]
    pub fn from_state(state: &ClusterState, entry: &CacheEntry) -> Self {
        Self {
            key: entry.key.clone(),
            scope: entry.scope.clone(),
            trust: entry.trust.map(|level| level.as_str().to_owned()),
            version: hex::encode(entry.version),
            size: entry.size,
            sha256: hex::encode(entry.digest),
            node: entry.node.to_string(),
            node_name: state.last_name_of(entry.node).map(ToString::to_string).unwrap_or_default(),
            available: state.is_cache_available(entry),
            created_at: entry.created_at.0,
            used_at: entry.used_at.0,
        }
    }
}

/// Answer to removing caches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CachesRemoved {
    /// Number of caches that were removed.
    pub removed: usize,
}

/// A pagination cursor for a repository's caches, written as `VERSION:SCOPE:KEY`. The key comes last because
/// it may contain colons, unlike a ref.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheCursor {
    version: [u8; 32],
    scope: String,
    key: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected the `next` of the previous page, VERSION:SCOPE:KEY")]
pub struct InvalidCacheCursor;

impl CacheCursor {
    #[must_use]
    pub fn from_id((_, scope, key, version): &CacheId) -> Self {
        Self { version: *version, scope: scope.to_string(), key: key.to_string() }
    }

    #[must_use]
    pub fn id(&self, repo: RepoId) -> CacheId {
        (repo, self.scope.as_str().into(), self.key.as_str().into(), self.version)
    }
}

impl fmt::Display for CacheCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", hex::encode(self.version), self.scope, self.key)
    }
}

impl FromStr for CacheCursor {
    type Err = InvalidCacheCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCacheCursor> {
        let mut parts = text.splitn(3, ':');
        let (Some(version), Some(scope), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(InvalidCacheCursor);
        };
        let mut bytes = [0; 32];
        hex::decode_to_slice(version, &mut bytes).map_err(|_| InvalidCacheCursor)?;
        Ok(Self { version: bytes, scope: scope.to_owned(), key: key.to_owned() })
    }
}
