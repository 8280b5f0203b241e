//! The settings of the Docker executor.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::registries::Registry;
use crate::Reachable;
use crate::eviction::Budget;

#[derive(Debug, Clone)]
pub struct DockerOptions {
    /// The engine's socket. None uses `DOCKER_HOST` or the default socket.
    pub socket: Option<PathBuf>,
    /// Timeout for the start of an answer, in whole seconds, at least one.
    pub answer: Duration,
    /// A pull is given up after this long without data.
    pub pull_stall: Duration,
    /// Pauses before retrying a pull that failed because of a rate limit, a timeout or a registry's internal
    /// error.
    pub pull_pauses: [Duration; 3],
    /// A tag that this node has pulled is pulled again when it is needed after this long.
    pub pull_after: Duration,
    /// By host.
    pub registries: BTreeMap<String, Registry>,
    /// `UID:GID` for containers that see a workspace and whose workflow names no user. None uses the image's
    /// user.
    pub user: Option<String>,
    /// Ports of this node and link-local addresses that jobs may reach. None allows all: no firewall rules
    /// are set.
    pub reachable: Option<Vec<Reachable>>,
    /// Images named in the node's configuration. Every job may use them, however they were pulled.
    pub own_images: Vec<String>,
    /// File that remembers which images were pulled with credentials. None forgets them when this process ends.
    pub private_images: Option<PathBuf>,
    /// File that remembers which images and volumes this node created. None forgets them when this process ends.
    pub ledger: Option<PathBuf>,
    /// The disk budget for this node's images and volumes.
    pub budget: Budget,
    /// Capabilities of a Docker engine that a job gets.
    pub engine_capabilities: Vec<String>,
}

impl Default for DockerOptions {
    fn default() -> Self {
        Self {
            socket: None,
            answer: Duration::from_secs(120),
            pull_stall: Duration::from_secs(300),
            pull_pauses: [2, 10, 30].map(Duration::from_secs),
            pull_after: Duration::from_secs(3600),
            registries: BTreeMap::new(),
            user: None,
            reachable: None,
            own_images: Vec::new(),
            private_images: None,
            ledger: None,
            budget: Budget::default(),
            engine_capabilities: vec!["ALL".to_owned()],
        }
    }
}
