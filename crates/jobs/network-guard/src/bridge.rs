//! Names the bridges of jobs. The firewall tells from a name alone whose bridge it is and whether it is restricted,
//! so no rule changes when a job starts.

use std::fmt;
use std::net::Ipv4Addr;

use domain::NodeId;
use sha2::{Digest, Sha256};

/// The bridges of all nodes on a machine begin with this. The kernel limits their names to 15 characters.
pub const BRIDGE_PREFIX: &str = "trp-";
pub const RESTRICTED_PREFIX: &str = "trp-r";
pub(crate) const OPEN_PREFIX: &str = "trp-o";

/// The name server of restricted jobs. It is in the range for benchmarks, so only the guard answers there.
pub const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 53);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BridgeUse {
    Slot(u16),
    /// The build of a Docker action. Concurrent builds have different numbers.
    Build(u16),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bridge {
    pub node: NodeId,
    pub used_by: BridgeUse,
    /// Whether each new connection waits for the guard's verdict.
    pub is_restricted: bool,
}

/// Returns six characters that tell a node's bridges and chains from those of other nodes on the machine.
pub(crate) fn node_tag(node: NodeId) -> String {
    let digest = Sha256::digest(node.to_string());
    digest.iter().take(6).filter_map(|byte| char::from_digit(u32::from(*byte) % 36, 36)).collect()
}

impl fmt::Display for Bridge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_restricted { RESTRICTED_PREFIX } else { OPEN_PREFIX };
        let number = match self.used_by {
            BridgeUse::Slot(slot) => slot,
            BridgeUse::Build(number) => 0x8000 | number,
        };
        write!(f, "{prefix}{}{number:04x}", node_tag(self.node))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_bridge_has_its_own_name_that_the_kernel_takes() {
        let first = Bridge { node: NodeId(1), used_by: BridgeUse::Slot(0), is_restricted: false };
        let all = [
            first,
            Bridge { node: NodeId(2), ..first },
            Bridge { used_by: BridgeUse::Slot(1000), ..first },
            Bridge { used_by: BridgeUse::Build(0), ..first },
            Bridge { is_restricted: true, ..first },
        ];
        let names = BTreeSet::from(all.map(|bridge| bridge.to_string()));
        assert_eq!(names.len(), all.len());
        assert!(names.iter().all(|name| name.len() == 15 && name.starts_with(BRIDGE_PREFIX)), "{names:?}");
    }
}
