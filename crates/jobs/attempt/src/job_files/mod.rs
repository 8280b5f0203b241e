//! Moves checkouts, caches, artifacts and actions between the node and a job, on every kind of machine (docs/adr/0083).
//!
//! The node works directly in the folders that it shares with the job. The job can put links there, so the node opens them
//! only through [`safe_fs`]. Everything else goes through [`crate::machine::files::MachineFiles`].

mod actions;
mod artifacts;
pub(crate) mod cache;
pub mod cache_lookup;
pub(crate) mod checkout;
mod checkout_record;

use std::io;
use std::sync::Arc;

use crate::disk::directories::AttemptDirectory;
use crate::machine::files::{FileOwner, FilesError};
use crate::machine::step::StepContext;
use crate::machine::{JobLayout, Machine};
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

    /// Writes a file that only the job's user can read. Returns its path in the job.
    pub(crate) async fn write_secret(&self, name: String, text: String) -> io::Result<String> {
        self.machine.write_private(name, text, FileOwner::Job).await
    }

    pub(crate) async fn write_for_all_users(&self, name: String, text: String) -> io::Result<String> {
        self.machine.write_private(name, text, FileOwner::AllOfJob).await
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
