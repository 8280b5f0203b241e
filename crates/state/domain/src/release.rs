//! Releases of Troupe, and what a cluster may use while its nodes run different ones.
//!
//! A node that does not know a command cannot apply it, and must stop. The state therefore holds the release
//! that all nodes have agreed on. Commands, fields and `apply` behaviour of a later
//! release stay off until the agreed release is raised. Until then, any node can be downgraded to its
//! previous build. [`Capability`] names what each release has added.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Capability;

/// A release, without its patch number. Patches do not change anything that other nodes see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    /// The first release. New clusters begin with it.
    pub const FIRST: Self = Self { major: 0, minor: 1 };
    pub const SECOND: Self = Self { major: 0, minor: 2 };
    pub const THIRD: Self = Self { major: 0, minor: 3 };
    pub const FOURTH: Self = Self { major: 0, minor: 4 };
    pub const FIFTH: Self = Self { major: 0, minor: 5 };
    pub const SIXTH: Self = Self { major: 0, minor: 6 };
    pub const SEVENTH: Self = Self { major: 0, minor: 7 };

    /// A node does no work until its cluster has agreed on this release or a later one. So outside the state
    /// machine, code uses this release's capabilities without asking (docs/adr/0080).
    pub const OLDEST_SUPPORTED: Self = Self::SIXTH;

    /// Returns the release of this build.
    #[must_use]
    pub fn current() -> Self {
        Self::from_version(env!("CARGO_PKG_VERSION"))
    }

    /// Parses the version that a node reports. An invalid version counts as release 0.1, so that a node
    /// cannot stop the cluster by reporting it.
    #[must_use]
    pub fn from_version(version: &str) -> Self {
        let mut parts = version.split('.').map(str::parse);
        match (parts.next(), parts.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Self { major, minor },
            _ => Self::FIRST,
        }
    }

    /// Returns whether this build works in a cluster that has agreed on this release.
    #[must_use]
    pub fn is_supported(self) -> bool {
        self >= Self::OLDEST_SUPPORTED
    }

    /// Returns the earliest release that a worker may have in a cluster that has agreed on this one.
    #[must_use]
    pub fn oldest_worker(self) -> Self {
        if self.has(Capability::OneBehaviour) { Self::SIXTH } else { self.min(Self::FOURTH) }
    }
}

impl Default for Release {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}
