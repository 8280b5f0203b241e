//! Maps the device ids that the cluster assigned to a job to this machine's devices.

use std::collections::BTreeMap;
use std::sync::Arc;

use containers::Device;

use crate::error::AttemptError;

/// A node's devices of one kind.
#[derive(Debug, Clone)]
pub struct DeviceKind {
    /// The devices, keyed by the ids that the node announces. A device that jobs can share has several ids.
    pub devices: BTreeMap<Arc<str>, Device>,
    /// Whether runs from forks may use these devices.
    pub forks: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    #[error("cannot use the device {id:?}: node.devices.{kind} no longer lists it")]
    Removed { kind: Arc<str>, id: Arc<str> },
    #[error(
        "cannot give {kind} devices to a run for a fork or for Dependabot: node.devices.{kind}.forks is false on this node"
    )]
    Fork { kind: Arc<str> },
}

impl From<DeviceError> for AttemptError {
    fn from(error: DeviceError) -> Self {
        match error {
            DeviceError::Removed { .. } => Self::node(error),
            DeviceError::Fork { .. } => Self::job(error),
        }
    }
}
