//! The settings of the Docker executor.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use common::live::Live;
use common::tasks::TaskBoard;

use super::registries::Registry;
use crate::Reachable;
use crate::eviction::Budget;

#[derive(Debug, Clone)]
pub struct DockerOptions {
    /// The engine's socket. None uses `DOCKER_HOST`, the default socket or the current context.
    pub socket: Option<PathBuf>,
    /// How long to wait for the engine to begin a response. Must be whole seconds, at least one.
    pub answer: Duration,
    /// A pull fails after this long without data.
    pub pull_stall: Duration,
    /// Pauses before retrying a pull that failed because of a rate limit, a timeout or a registry's internal
    /// error.
    pub pull_pauses: [Duration; 3],
    /// For how long after a registry's answer a tag is not checked again. [`crate::Freshness::Confirmed`] ignores it.
    pub pull_after: Duration,
    /// Mirrors and credentials, keyed by registry host.
    pub registries: Live<BTreeMap<String, Registry>>,
    /// `UID:GID` for containers that see a workspace and whose workflow names no user. None uses the image's
    /// user.
    pub user: Option<String>,
    /// Ports of this node and link-local addresses that jobs may reach. None allows all: no firewall rules
    /// are set.
    pub reachable: Option<Vec<Reachable>>,
    /// A directory for the network guard's socket. None turns the guard off, and so does a node without firewall rules.
    pub network_guard: Option<PathBuf>,
    /// Images named in the node's configuration. Every job may use them, however they were pulled.
    pub own_images: Live<Vec<String>>,
    /// File that lists the images pulled with credentials. `None` keeps the list only in memory.
    pub private_images: Option<PathBuf>,
    /// File that lists the tags that registries have confirmed. `None` keeps the list only in memory.
    pub confirmations: Option<PathBuf>,
    /// File that lists the images and volumes this node created. `None` keeps the list only in memory.
    pub ledger: Option<PathBuf>,
    /// The disk budget for this node's images and volumes.
    pub budget: Budget,
    /// The Linux capabilities granted to a job's own Docker engine.
    pub engine_capabilities: Vec<String>,
    /// What may be labelled for SELinux. `None` labels nothing.
    pub own_folders: Option<OwnFolders>,
    /// Hears of registries that do not answer.
    pub tasks: TaskBoard,
}

/// The folders that belong to the node. No others are ever relabelled, because that can break other programs.
#[derive(Debug, Clone)]
pub struct OwnFolders {
    pub data: PathBuf,
    /// Where the node makes files that it later moves into the mounts of running containers.
    pub attempts: PathBuf,
}

impl Default for DockerOptions {
    fn default() -> Self {
        Self {
            socket: None,
            answer: Duration::from_secs(120),
            pull_stall: Duration::from_secs(300),
            pull_pauses: [2, 10, 30].map(Duration::from_secs),
            pull_after: Duration::ZERO,
            registries: Live::default(),
            user: None,
            reachable: None,
            network_guard: None,
            own_images: Live::default(),
            private_images: None,
            confirmations: None,
            ledger: None,
            budget: Budget::default(),
            engine_capabilities: vec!["ALL".to_owned()],
            own_folders: None,
            tasks: TaskBoard::default(),
        }
    }
}
