//! Releases of Troupe, and what a cluster may use while its nodes run different ones.
//!
//! A node that does not know a command cannot apply it, and must stop. The state therefore holds the release
//! that all nodes have agreed on (`apply/releases.rs`). New commands, new fields and all changes to what
//! `apply` does wait for it. Until it is raised, each node can go back to its previous build.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A release, without its patch number. Patches do not change anything that other nodes see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    /// The first release. New clusters begin with it.
    pub const FIRST: Self = Self { major: 0, minor: 1 };
    /// Release 0.2. It records the reasons of more outcomes, and orders runs by their deliveries.
    pub const SECOND: Self = Self { major: 0, minor: 2 };
    /// The third release. The cluster agrees on its settings, and nodes say when they cannot work.
    pub const THIRD: Self = Self { major: 0, minor: 3 };

    /// The release of this build.
    #[must_use]
    pub fn current() -> Self {
        Self::from_version(env!("CARGO_PKG_VERSION"))
    }

    /// The release of a version that a node reports. An unreadable version counts as the first release, so
    /// that no node can stop the cluster with it.
    #[must_use]
    pub fn from_version(version: &str) -> Self {
        let mut parts = version.split('.').map(str::parse);
        match (parts.next(), parts.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Self { major, minor },
            _ => Self::FIRST,
        }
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
