//! Says why a cluster does no work until it has agreed on a supported release (docs/adr/0080).

use std::fmt;

use domain::Release;

use crate::ClusterState;

/// The cluster has agreed only on a release before [`Release::OLDEST_SUPPORTED`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsupportedRelease {
    pub agreed: Release,
    /// The sorted names of the members that hold the agreement up. Lacks the founders of a new cluster that have
    /// never registered, because only Raft knows them.
    pub awaited: Vec<String>,
}

impl UnsupportedRelease {
    pub const ADVICE: &str = "start every member with this release, or remove those that are gone with \
                              `troupe cluster remove NAME`";
}

impl fmt::Display for UnsupportedRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the cluster takes no work until its members agree on release {} or later, and it is at {}",
            Release::OLDEST_SUPPORTED,
            self.agreed
        )?;
        if self.awaited.is_empty() { Ok(()) } else { write!(f, "; it waits for {}", self.awaited.join(", ")) }
    }
}

impl std::error::Error for UnsupportedRelease {}

impl ClusterState {
    /// Fails while the agreed release is too old for this build to work.
    pub fn check_supported_release(&self) -> Result<(), UnsupportedRelease> {
        if self.release.is_supported() {
            return Ok(());
        }

        // A lost peer may come back with any release.
        let known = self.nodes.iter().filter(|(id, node)| {
            !Release::from_version(&node.version).is_supported() || node.lost && self.is_peer(**id)
        });
        let names = known.map(|(_, node)| node.name.as_str()).chain(self.unregistered_nodes());
        let mut awaited = Vec::from_iter(names.map(str::to_owned));
        awaited.sort();
        Err(UnsupportedRelease { agreed: self.release, awaited })
    }
}
