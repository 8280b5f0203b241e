//! The kinds of Docker engines that a job can get (docs/adr/0024).

use serde::{Deserialize, Serialize};

use crate::{RepoName, TrustLevel};

/// Which runs of a repository get a rootless engine. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RootlessDocker {
    Off,
    /// All runs except those for forks and outside events.
    Trusted,
    All,
}

impl RootlessDocker {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Trusted => "trusted",
            Self::All => "all",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DockerAccess {
    /// An engine that starts with the job, and is in effect root on the node.
    Rootful,
    /// An engine in a user namespace, which starts when the job first uses it.
    Rootless,
    Denied(DockerDenial),
}

/// Why a job gets no engine. The message names the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DockerDenial {
    #[error(
        "Docker is turned off for {repo}; an administrator can turn it on with \
         `troupe repo add {repo} --rootless-docker trusted`"
    )]
    TurnedOff { repo: RepoName },
    #[error(
        "runs of the trust level `{level}` get no Docker engine; an administrator can allow one with \
         `troupe repo add {repo} --rootless-docker all`"
    )]
    LowTrust { repo: RepoName, level: TrustLevel },
}
