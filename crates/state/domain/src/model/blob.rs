//! Records of job output (logs and artifacts), and of where its copies are stored.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Artifact, AttemptId, CacheEntry, LogIndex, NodeId, SinceFormat, Timestamp};

/// A SHA-256 hash.
pub type Digest = [u8; 32];

/// Immutable bytes, named by their digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Blob {
    pub digest: Digest,
    /// In bytes.
    pub size: u64,
}

/// Where a copy of a blob can be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CopyLocation {
    Node(NodeId),
    /// The cluster's bucket in an object store.
    Bucket,
}

/// The copies of a blob that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Copies {
    /// In bytes.
    pub size: u64,
    /// The locations that have verified the blob and synced it to storage, sorted. Empty if all copies are
    /// gone.
    pub places: Arc<[CopyLocation]>,
    /// How many logs, artifacts and caches refer to the blob.
    pub uses: u32,
    /// All copies are gone, and an administrator has acknowledged the loss.
    pub forgotten: SinceFormat<3, bool>,
}

/// The log of an ended attempt, compressed and indexed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SealedLog {
    pub blob: Blob,
    /// Size of the log before compression. If an attempt has two logs, the shorter is a prefix of the longer.
    pub frame_bytes: u64,
}

/// The files of an artifact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pack {
    /// Lists the files, and where each is in `data`.
    pub manifest: Blob,
    pub data: Blob,
    pub files: u64,
    /// Size of all files before compression.
    pub bytes: u64,
}

/// The attempt that uploaded an artifact, and the artifact's name. The files of `x-troupe.artifacts` have
/// the empty name.
pub type ArtifactKey = (AttemptId, Arc<str>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ArtifactEntry {
    /// Index of the log entry that added the artifact, so it is unique in the cluster.
    pub id: LogIndex,
    /// See `PutArtifact::upload`.
    pub upload: u64,
    pub pack: Pack,
    pub created_at: Timestamp,
    /// None if the artifact is kept as long as its run.
    pub expires_at: Option<Timestamp>,
}

impl Pack {
    #[must_use]
    pub fn blobs(&self) -> [Blob; 2] {
        [self.manifest, self.data]
    }

    /// Returns the disk space that one copy of the artifact takes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.manifest.size.saturating_add(self.data.size)
    }
}

impl Artifact {
    #[must_use]
    pub fn blob(&self) -> Blob {
        Blob { digest: self.digest, size: self.size }
    }
}

impl CacheEntry {
    #[must_use]
    pub fn blob(&self) -> Blob {
        Blob { digest: self.digest, size: self.size }
    }
}

/// A blob whose contents have moved into another one. Backups from before the move still name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplacedBlob {
    /// No state before this entry names the blob.
    pub used_from: LogIndex,
    /// The entry that replaced it. Equal to `used_from` for a replacement that is still in use.
    pub replaced_by: LogIndex,
    pub at: Timestamp,
}
