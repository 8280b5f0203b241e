//! Records of the images that the cluster builds for its jobs (docs/adr/0052).

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Blob, NodeId, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ImageKey {
    /// The label that the image is for, such as `ubuntu-24.04`.
    pub name: Arc<str>,
    /// As in the node attribute `arch`.
    pub arch: Arc<str>,
    /// The pool whose workers build and use the image. None for the peers' image, which every node uses.
    pub pool: Option<String>,
}

impl fmt::Display for ImageKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {}", self.name, self.arch)?;
        self.pool.iter().try_for_each(|pool| write!(f, " in pool {pool}"))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunnerImage {
    /// The last image that was built. A failed build keeps it.
    pub built: Option<BuiltImage>,
    pub build: Option<ImageBuild>,
    /// Set if the last build failed.
    pub failure: Option<ImageFailure>,
    /// When an administrator last asked for a new image.
    pub refresh_asked_at: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BuiltImage {
    /// The image's name in Docker.
    pub tag: String,
    /// Identifies the definition and the settings that the image was built from.
    pub recipe: String,
    /// The version of the binary that built the image.
    pub version: String,
    /// The image as Docker saves it, compressed.
    pub blob: Blob,
    pub built_at: Timestamp,
    /// The optional tools that could not be installed, each with the cause.
    pub missing: Vec<String>,
}

/// A node's claim to build an image. It lapses unless the node keeps reporting.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImageBuild {
    pub node: NodeId,
    pub started_at: Timestamp,
    pub reported_at: Timestamp,
    /// What the build is doing.
    pub step: String,
}

impl ImageBuild {
    /// How long a claim lasts without a report.
    pub const CLAIM_MILLIS: u64 = 120_000;
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImageFailure {
    pub node: NodeId,
    pub at: Timestamp,
    pub why: String,
}
