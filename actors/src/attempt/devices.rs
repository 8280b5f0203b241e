//! Finds the devices of this machine behind the ids that the cluster has given to a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use containers::Device;
use domain::{Event, JobId, Outcome, Resource};

use super::Parts;

/// A node's devices of one kind.
#[derive(Debug, Clone)]
pub struct DeviceKind {
    /// By the ids that the node announces. A device that jobs share has several.
    pub devices: BTreeMap<Arc<str>, Device>,
    /// Whether runs for forks may use them.
    pub forks: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DeviceError {
    #[error("cannot use the device {id:?}: node.devices.{kind} no longer lists it")]
    Removed { kind: Arc<str>, id: Arc<str> },
    #[error(
        "cannot give {kind} devices to a run for a fork or for Dependabot: node.devices.{kind}.forks is false on this node"
    )]
    Fork { kind: Arc<str> },
}

impl DeviceError {
    pub(super) fn outcome(&self) -> Outcome {
        match self {
            Self::Removed { .. } => Outcome::Lost,
            Self::Fork { .. } => Outcome::Failed,
        }
    }
}

impl Parts {
    pub(super) fn devices(&self, job: JobId, event: &Event) -> Result<BTreeSet<Device>, DeviceError> {
        let find = |(kind, id): (Arc<str>, Arc<str>)| {
            let offered = self.options.devices.get(&kind);
            match offered.and_then(|offered| Some((offered.devices.get(&id)?, offered.forks))) {
                None => Err(DeviceError::Removed { kind, id }),
                Some((_, false)) if !event.may_use(Resource::Devices) => Err(DeviceError::Fork { kind }),
                Some((device, _)) => Ok(device.clone()),
            }
        };
        let state = self.replica.state();
        state.devices.get(&job).into_iter().flat_map(|all| all.iter().cloned()).map(find).collect()
    }
}
