//! Releases of Troupe, and what a cluster may use while its nodes run different ones.
//!
//! A node that does not know a command cannot apply it, and must stop. The state therefore holds the release
//! that all nodes have agreed on (`apply/releases.rs`). Later commands, new fields and all changes to what
//! `apply` does wait for it. Until it is raised, each node can go back to its previous build.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Checks, ClusterState, Command, TrustSettings};

/// A release, without its patch number. Patches do not change anything that other nodes see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    /// The first release. New clusters begin with it.
    pub const FIRST: Self = Self { major: 0, minor: 1 };
    /// The second release. It records why more jobs ended, and orders runs by their deliveries.
    pub const SECOND: Self = Self { major: 0, minor: 2 };
    /// The third release. The cluster agrees on its settings, and nodes say when they cannot work.
    pub const THIRD: Self = Self { major: 0, minor: 3 };

    /// The release of this build.
    #[must_use]
    pub fn present() -> Self {
        Self::of(env!("CARGO_PKG_VERSION"))
    }

    /// The release of a version that a node reports. An unreadable version counts as the first release, so
    /// that no node can stop the cluster with it.
    #[must_use]
    pub fn of(version: &str) -> Self {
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

impl Command {
    /// The release that introduced this command.
    #[must_use]
    pub fn since(&self) -> Release {
        match self {
            Self::Later(later) => later.since(),
            Self::PutEnvironment { refs, wait_seconds, .. } if refs.is_some() || wait_seconds.is_some() => {
                Release::THIRD
            }
            Self::PutRepo { trust, renamed, .. } if **trust != TrustSettings::default() || **renamed => {
                Release::THIRD
            }
            Self::PutCache { entry, .. } if entry.trust.is_some() => Release::THIRD,
            Self::PutEnvironment { prevent_self_review, .. } if prevent_self_review.is_some() => {
                Release::SECOND
            }
            Self::PutRepo { checks, .. } if **checks != Checks::default() => Release::THIRD,
            Self::ExpandDelivery { merge, verified, .. } if merge.is_some() || verified.is_some() => {
                Release::THIRD
            }
            Self::PutRepo { docker, shares_actions, public_badges, .. }
                if **docker || **shares_actions || **public_badges =>
            {
                Release::SECOND
            }
            Self::SubmitRun { run, .. }
                if run.jobs.iter().any(|job| job.requirements.is_some() || job.image.is_some()) =>
            {
                Release::SECOND
            }
            Self::AcceptDelivery { event, .. } if !event.whole.is_empty() => Release::SECOND,
            Self::AcceptDelivery { event, .. } => event.kind.since(),
            Self::ExpandDelivery { triggers: Some(triggers), .. }
                if triggers.events.is_some() || !triggers.workflows.is_empty() =>
            {
                Release::SECOND
            }
            _ => Release::FIRST,
        }
    }
}

impl ClusterState {
    /// Checks that the cluster has agreed on a release that knows this command. Otherwise returns the needed
    /// release and the agreed one.
    pub fn knows(&self, command: &Command) -> Result<(), (Release, Release)> {
        let needed = command.since();
        if self.release < needed { Err((needed, self.release)) } else { Ok(()) }
    }
}
