//! The named volumes that jobs mount, and which jobs share them.

use serde::{Deserialize, Serialize};

use crate::{Influence, TrustLevel};

/// Which of a repository's named volumes a job gets. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VolumeScope {
    /// The volumes start empty and are removed when the job ends.
    Job,
    Branches,
    ProtectedRefs,
}

impl VolumeScope {
    /// Returns whether later jobs must not find what a job with this influence leaves in the volumes.
    pub fn is_spoiled_by(self, influence: &Influence) -> bool {
        match self {
            Self::Job => false,
            Self::Branches => influence.level < TrustLevel::Branch,
            Self::ProtectedRefs => influence.level < TrustLevel::ProtectedRef,
        }
    }
}

/// The named volumes that some jobs of a repository share on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VolumeSet {
    pub scope: VolumeScope,
    /// Each generation begins with empty volumes.
    pub generation: u32,
}

impl VolumeSet {
    pub const OF_JOB: Self = Self { scope: VolumeScope::Job, generation: 0 };
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MountedVolumes {
    pub set: VolumeSet,
    pub names: Vec<String>,
}
