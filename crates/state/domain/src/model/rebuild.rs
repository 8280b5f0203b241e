//! The record of a rebuild, which runs a job again to compare its artifacts.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rebuild {
    /// Whether it gets the secrets, the environment and the permissions of the job.
    pub has_secrets: bool,
    /// None until it has succeeded and the leader has compared its files.
    pub files: Option<FileCounts>,
}

/// How the files of two attempts compare.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileCounts {
    pub same: u64,
    /// Includes files that only one attempt has.
    pub different: u64,
}

impl FileCounts {
    #[must_use]
    pub fn is_reproduced(self) -> bool {
        self.different == 0 && self.same > 0
    }
}
