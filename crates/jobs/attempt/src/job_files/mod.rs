//! Moves checkouts, caches, artifacts and actions between the node and a job, on every kind of machine (docs/adr/0083).
//!
//! The node works directly in the folders that it shares with the job. The job can put links there, so the node opens them
//! only through [`safe_fs`]. Everything else goes through [`crate::executor::files::MachineFiles`].

mod actions;
mod artifacts;
pub(crate) mod cache;
pub(crate) mod checkout;

use std::sync::Arc;

use crate::builtin::context::StepContext;
use crate::disk::directories::AttemptDirectory;
use crate::executor::files::FilesError;
use crate::executor::{JobLayout, Machine};
use crate::node::services::NodeServices;

/// The files of one attempt's job.
pub(crate) struct JobFiles {
    node: Arc<NodeServices>,
    machine: Arc<dyn Machine>,
    directories: AttemptDirectory,
    layout: JobLayout,
}

impl JobFiles {
    pub(crate) fn new(
        node: Arc<NodeServices>,
        machine: Arc<dyn Machine>,
        directories: AttemptDirectory,
        layout: JobLayout,
    ) -> Self {
        Self { node, machine, directories, layout }
    }

    /// Returns None if the job runs as plain processes.
    async fn home(&self, step: &StepContext) -> Result<Option<String>, FilesError> {
        match self.machine.containers() {
            Some(containers) => containers.home(step).await,
            None => Ok(self.layout.home.clone()),
        }
    }
}

async fn warn_of_plain_links(step: &StepContext, count: u32) {
    if count > 0 {
        let links = common::text::count(count as usize, "symbolic link");
        let why = "the machine's user may not create links; turn on the developer mode of Windows";
        step.output.warn(&format!("wrote {links} as text, because {why}")).await;
    }
}
