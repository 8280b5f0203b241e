//! The driver, whose machines run a node's jobs in place of containers.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Driver {
    /// The driver and its arguments, such as `["ssh", "admin@mac-1"]`. The first word is "ssh", "qemu", "tart", "jail",
    /// or the path of your own driver. Empty means that jobs run in containers.
    pub command: Vec<String>,
    /// Whether a job may find what earlier jobs have left on its machine. Such a node takes the jobs of forks only in a
    /// pool with `--forks`. Set it to false if the driver makes a fresh machine for each job.
    pub reuses_machines: bool,
    /// Whether the node also takes jobs that ask for no label besides self-hosted, linux and x64. Such a job may need a
    /// container, and then fails here.
    pub takes_all_jobs: bool,
    /// Directory with the agents for other systems, such as `troupe-agent-macos-arm64`. The agent for this node's own
    /// system is built in.
    pub agents: PathBuf,
}

impl Default for Driver {
    fn default() -> Self {
        Self {
            command: Vec::new(),
            reuses_machines: true,
            takes_all_jobs: false,
            agents: PathBuf::from("/usr/lib/troupe/agents"),
        }
    }
}

impl Driver {
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.command.is_empty()
    }
}
