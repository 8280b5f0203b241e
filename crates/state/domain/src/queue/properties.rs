//! What a node announces about itself for the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::PropertyError;
use super::requirements::{check_count, check_devices, check_identifier};
use crate::RepoId;
use crate::limits::{MAX_CONTENTS, MAX_NAME_BYTES, MAX_NODE_PROPERTIES};

/// The pool of nodes that do not configure a pool.
pub const DEFAULT_POOL: &str = "default";

/// The attribute of nodes whose jobs run on the machines of a driver, with [`FRESH_MACHINES`] or [`REUSED_MACHINES`] as its
/// value.
pub const DRIVER_ATTRIBUTE: &str = "driver-machines";
pub const FRESH_MACHINES: &str = "fresh";
pub const REUSED_MACHINES: &str = "reused";
/// The attribute of nodes with a driver that also take the jobs which ask for no special label.
pub const ALL_JOBS_ATTRIBUTE: &str = "driver-takes-all-jobs";
/// The attribute of nodes that can enforce allow-lists.
pub const NETWORK_GUARD_ATTRIBUTE: &str = "enforces-allow-lists";

/// Attributes that Troupe sets for every node. A node cannot announce them itself.
const DERIVED_ATTRIBUTES: [&str; 5] = ["name", "pool", "cpus", "memory_mib", "disk_mib"];

/// What a node announces about itself after it has registered.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeProperties {
    pub pool: String,
    pub attributes: BTreeMap<String, String>,
    /// The node takes only jobs that tolerate all of these taints.
    pub taints: BTreeSet<String>,
    /// The disk space that jobs may reserve.
    pub disk_mib: u32,
    /// The ids of the devices of each kind. Only the node knows what an id means.
    pub devices: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
}

impl Default for NodeProperties {
    fn default() -> Self {
        let (attributes, taints, devices) = Default::default();
        Self { pool: DEFAULT_POOL.to_owned(), attributes, taints, disk_mib: 0, devices }
    }
}

impl NodeProperties {
    /// Checks the names and the size limits.
    pub fn check(&self) -> Result<(), PropertyError> {
        check_identifier("pool", &self.pool)?;
        check_count("attributes", self.attributes.len(), MAX_NODE_PROPERTIES)?;
        check_count("taints", self.taints.len(), MAX_NODE_PROPERTIES)?;
        check_count("kinds of devices", self.devices.len(), MAX_NODE_PROPERTIES)?;
        for (name, value) in &self.attributes {
            check_identifier("attribute", name)?;
            if value.len() > MAX_NAME_BYTES {
                return Err(PropertyError::AttributeTooLong { name: name.clone(), bytes: value.len() });
            }
            if DERIVED_ATTRIBUTES.contains(&name.as_str()) {
                return Err(PropertyError::DerivedAttribute { name: name.clone() });
            }
        }
        for (kind, ids) in &self.devices {
            check_devices(kind, ids.len())?;
        }
        let id_bytes = self.devices.values().flatten().map(|id| id.len()).sum();
        check_count("bytes of device ids", id_bytes, MAX_NODE_PROPERTIES * MAX_NAME_BYTES)?;
        self.taints.iter().try_for_each(|taint| check_identifier("taint", taint))
    }
}

/// What a node has on its disk that lets jobs start faster. Only a hint: it may be out of date.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeContents {
    /// In the same form as [`crate::NewJob::image`].
    pub images: BTreeSet<Arc<str>>,
    /// The repositories that the node has already fetched.
    pub sources: BTreeSet<RepoId>,
}

impl NodeContents {
    pub fn check(&self) -> Result<(), PropertyError> {
        check_count("images", self.images.len(), MAX_CONTENTS)?;
        check_count("repositories", self.sources.len(), MAX_CONTENTS)?;
        self.images
            .iter()
            .try_for_each(|image| check_count("bytes in an image's name", image.len(), MAX_NAME_BYTES))
    }
}
