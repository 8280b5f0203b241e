//! Caches that jobs keep for later jobs, and the nodes that store them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{NodeId, RepoId, RunId, SinceFormat, Timestamp, TrustLevel};

/// Identifies a cache: repository, scope, key and version.
pub type CacheId = (RepoId, Arc<str>, Arc<str>, [u8; 32]);

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CacheEntry {
    /// The full ref that the cache belongs to. Runs of this ref find it first.
    pub scope: String,
    /// The key as written in the workflow.
    pub key: String,
    /// Depends on the cached paths and the format of the bytes. Caches with the same key but another version
    /// do not match.
    pub version: [u8; 32],
    /// In bytes.
    pub size: u64,
    /// SHA-256 of the cached bytes.
    pub digest: [u8; 32],
    /// The node that saved the cache.
    pub node: NodeId,
    pub created_at: Timestamp,
    pub used_at: Timestamp,
    /// The trust level of the run that saved the cache. None before release 0.3.
    pub trust: SinceFormat<3, Option<TrustLevel>>,
}

impl CacheEntry {
    /// The `version` value that marks an entry as a build cache segment.
    pub const SEGMENT: [u8; 32] = *b"troupe build cache segment no. 1";
    /// The `version` values of the two entries of a set-up's snapshot: what it was built from, and its files.
    pub const SNAPSHOT_MANIFEST: [u8; 32] = *b"troupe set-up manifest, format 1";
    pub const SNAPSHOT_FILES: [u8; 32] = *b"troupe set-up contents, format 1";
    /// The `version` value of the layers that a job's Docker engine has built. Such keys differ after their last slash.
    pub const LAYERS: [u8; 32] = *b"troupe Docker layers, format one";
    /// Like [`Self::LAYERS`], but without the large layers. Each of those is an entry with the version [`Self::LAYER`].
    pub const SPLIT_LAYERS: [u8; 32] = *b"troupe Docker layers, format two";
    pub const LAYER: [u8; 32] = *b"troupe Docker layer, of format 2";

    /// Returns whether the entry stands for all layers that one job has kept.
    #[must_use]
    pub fn is_layer_set(&self) -> bool {
        [Self::LAYERS, Self::SPLIT_LAYERS].contains(&self.version)
    }

    /// Returns the key of a set with `count` large layers. `key` is the one that it would have without any.
    #[must_use]
    pub fn split_set_key(key: &str, count: usize) -> String {
        format!("{key}-with-{count}")
    }

    /// Returns how many large layers belong to this set.
    #[must_use]
    pub fn large_layers(&self) -> usize {
        let count = self.key.rsplit_once("-with-").filter(|_| self.version == Self::SPLIT_LAYERS);
        count.and_then(|(_, count)| count.parse().ok()).unwrap_or(0)
    }

    /// Returns the key of a large layer in the set with the key `set`.
    #[must_use]
    pub fn layer_key(set: &str, number: usize) -> String {
        format!("{set}+{number}")
    }

    /// Returns None unless the entry is a large layer of this set.
    #[must_use]
    pub fn number_in(&self, set: &Self) -> Option<usize> {
        let number = self.key.strip_prefix(&set.key)?.strip_prefix('+')?;
        number.parse().ok().filter(|_| self.version == Self::LAYER && self.scope == set.scope)
    }

    /// Returns None unless the entry belongs to a snapshot.
    #[must_use]
    pub fn snapshot_key(&self) -> Option<SnapshotKey<'_>> {
        if ![Self::SNAPSHOT_MANIFEST, Self::SNAPSHOT_FILES].contains(&self.version) {
            return None;
        }
        let (workflow, rest) = self.key.strip_prefix(SNAPSHOT_PREFIX)?.split_once('/')?;
        let (job, builder) = rest.rsplit_once('/')?;
        Some(SnapshotKey { workflow, job, builder: builder.parse().ok()? })
    }

    /// Returns whether a run at `level` may overwrite this cache. A more trusted run may, because it cannot
    /// restore the cache.
    #[must_use]
    pub fn is_replaceable_by(&self, level: Option<TrustLevel>) -> bool {
        self.trust.is_some() && *self.trust < level
    }

    #[must_use]
    pub fn id(&self, repo: RepoId) -> CacheId {
        (repo, self.scope.as_str().into(), self.key.as_str().into(), self.version)
    }
}

const SNAPSHOT_PREFIX: &str = "set-up/";

/// The parts of the key under which a snapshot is stored among the caches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotKey<'a> {
    /// The name of the workflow's file, without its directory.
    pub workflow: &'a str,
    /// The job's key.
    pub job: &'a str,
    pub builder: RunId,
}

impl<'a> SnapshotKey<'a> {
    #[must_use]
    pub fn new(workflow_path: &'a str, job: &'a str, builder: RunId) -> Self {
        Self { workflow: workflow_path.rsplit('/').next().unwrap_or_default(), job, builder }
    }

    /// Returns what all snapshots of one job have in common.
    #[must_use]
    pub fn job(self) -> (&'a str, &'a str) {
        (self.workflow, self.job)
    }
}

impl std::fmt::Display for SnapshotKey<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{SNAPSHOT_PREFIX}{}/{}/{}", self.workflow, self.job, self.builder)
    }
}

/// What a job may do with caches: the values of `cache-mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheMode {
    None,
    Read,
    WriteOnly,
    Write,
}

impl CacheMode {
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::None, Self::Read, Self::WriteOnly, Self::Write].into_iter().find(|mode| mode.as_str() == name)
    }

    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::WriteOnly => "write-only",
            Self::Write => "write",
        }
    }

    #[must_use]
    pub fn restores(self) -> bool {
        matches!(self, Self::Read | Self::Write)
    }

    #[must_use]
    pub fn saves(self) -> bool {
        matches!(self, Self::WriteOnly | Self::Write)
    }

    /// Returns the mode that allows only what both modes allow.
    #[must_use]
    pub fn intersect(self, other: Self) -> Self {
        match (self.restores() && other.restores(), self.saves() && other.saves()) {
            (false, false) => Self::None,
            (true, false) => Self::Read,
            (false, true) => Self::WriteOnly,
            (true, true) => Self::Write,
        }
    }
}
