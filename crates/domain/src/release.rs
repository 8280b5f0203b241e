//! Releases of Troupe, and what a cluster may use while its nodes run different ones.
//!
//! A node that does not know a command cannot apply it, and must stop. The state therefore holds the release
//! that all nodes have agreed on (`apply/releases.rs`). Commands, fields and `apply` behaviour of a later
//! release stay off until the agreed release is raised. Until then, any node can be downgraded to its
//! previous build.

use std::fmt;

use serde::{Deserialize, Serialize};

pub const SHA1_DIGITS: usize = 40;

/// A release, without its patch number. Patches do not change anything that other nodes see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    /// The first release. New clusters begin with it.
    pub const FIRST: Self = Self { major: 0, minor: 1 };
    /// Release 0.2. Adds reasons for more outcomes, and orders runs by when their deliveries were accepted.
    pub const SECOND: Self = Self { major: 0, minor: 2 };
    /// Release 0.3. Adds cluster-wide settings, and lets nodes report that they cannot run jobs.
    pub const THIRD: Self = Self { major: 0, minor: 3 };
    /// Release 0.4. Adds editions and the runner image.
    pub const FOURTH: Self = Self { major: 0, minor: 4 };
    /// Release 0.5. Makes the containers of a job behave as one plain machine.
    pub const FIFTH: Self = Self { major: 0, minor: 5 };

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

    /// Returns the earliest release that a worker may have in a cluster that has agreed on this one. A worker of 0.3
    /// reports no influences, so the peers would sign false statements about its jobs.
    #[must_use]
    pub fn oldest_worker(self) -> Self {
        self.min(Self::FOURTH)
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
