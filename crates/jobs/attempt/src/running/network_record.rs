//! Adds the hosts that an attempt has contacted to its report.

use domain::{AttemptDetails, Capability, NetworkRecord, StoredNetworkRecord};
use sha2::{Digest as _, Sha256};

use crate::node::services::NodeServices;

/// Takes a masked record. Does nothing until all nodes can read it.
pub(super) fn store(node: &NodeServices, record: NetworkRecord, details: &mut AttemptDetails) {
    if node.replica.view().release().has(Capability::NetworkRules) {
        let stored = StoredNetworkRecord::pack(record, |text| Sha256::digest(text).into());
        *details.network = Some(Box::new(stored));
    }
}
