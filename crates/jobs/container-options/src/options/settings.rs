//! The settings that a container's options ask for.

use std::time::Duration;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerOptions {
    pub health: Health,
    pub hostname: Option<String>,
    /// User, or `USER:GROUP`.
    pub user: Option<String>,
    /// The working directory; an absolute path.
    pub workdir: Option<String>,
    /// One program that replaces the image's entrypoint. Empty for no entrypoint.
    pub entrypoint: Option<String>,
    /// Size of `/dev/shm`.
    pub shm_bytes: Option<u64>,
    /// Path and mount options of each in-memory directory.
    pub tmpfs: Vec<(String, String)>,
    /// Name, soft limit and hard limit; -1 means unlimited.
    pub ulimits: Vec<(String, i64, i64)>,
    /// The memory limit, in bytes.
    pub memory: Option<u64>,
    /// The CPU limit, in thousandths of a CPU.
    pub cpu_millis: Option<u32>,
    /// Additional host names under which the job's other containers reach this container. `--name` comes first.
    pub aliases: Vec<String>,
    pub env: Vec<(String, String)>,
    /// The workflow's container labels. Names starting with `troupe.` are rejected.
    pub labels: Vec<(String, String)>,
    /// The root filesystem is read-only; mounts may be written.
    pub read_only: bool,
    pub network: NetworkOptions,
    /// Further groups of the container's user, by name or number.
    pub groups: Vec<String>,
    pub capabilities: CapabilityOptions,
    /// Programs such as sudo cannot gain privileges.
    pub no_new_privileges: bool,
    /// A limit on processes and threads. It applies if it is below the node's.
    pub pids: Option<u32>,
    /// Unchecked entries for the container's `volumes`. [`super::add_volumes_and_ports`] puts them there.
    pub volumes: Vec<String>,
    /// Unchecked entries for the container's `ports`.
    pub ports: Vec<String>,
    /// One sentence for each option that has no effect here, or another one than on GitHub.
    pub warnings: Vec<String>,
}

/// Settings of a network namespace. The engine takes them only for the container that owns the namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkOptions {
    /// Further lines of `/etc/hosts`, as `NAME:ADDRESS`.
    pub hosts: Vec<String>,
    pub dns_servers: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_options: Vec<String>,
    pub domain_name: Option<String>,
    pub sysctls: Vec<(String, String)>,
}

/// What `--cap-drop` and `--cap-add` name. Together they can only take capabilities away.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CapabilityOptions {
    pub(super) dropped: Vec<String>,
    pub(super) added: Vec<String>,
}

impl CapabilityOptions {
    /// Returns whether a container keeps a capability that the node gives it, such as `CHOWN`.
    #[must_use]
    pub fn keeps(&self, capability: &str) -> bool {
        self.added.iter().any(|name| name == capability)
            || !self.dropped.iter().any(|name| name == capability || name == "ALL")
    }
}

/// A health check that replaces the image's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// Runs in the container's shell.
    pub command: Option<String>,
    /// Disables the image's health check.
    pub none: bool,
    /// Time between two checks.
    pub interval: Option<Duration>,
    /// Timeout of one check.
    pub timeout: Option<Duration>,
    /// Failures during this time after the start do not count.
    pub start_period: Option<Duration>,
    /// Time between two checks during the start period. Engines before Docker 25 use `interval` instead.
    pub start_interval: Option<Duration>,
    /// The container is unhealthy after this many failures in a row.
    pub retries: Option<u32>,
}
