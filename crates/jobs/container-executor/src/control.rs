//! Lays out, instructs, pauses and stops a job's container. The node and the init talk through files in a shared directory.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containers::Error;
use futures::FutureExt;
use futures::future::BoxFuture;
use job_context::contexts::Platform;
use job_protocol::shell;
use safe_fs::Folder;
use storage::artifacts::SharedDirectory;
use tokio::net::unix::pipe;

use super::machine::{ContainerMachine, permit_since_boot};
use super::mounts::{self, GITHUB_HOME, GITHUB_WORKSPACE};
use super::work_link;
use attempt::disk::directories::{ACTIONS_MOUNT, RUNTIMES_MOUNT};
use attempt::machine::container_features::ContainerFeatures;
use attempt::machine::{InitMessage, JobLayout, Machine, MachineState, ShellChannel};

/// The loopback port at which a job reaches the node's services. It is above Linux's ephemeral port range.
pub(crate) const SERVICES_PORT: u16 = 61_087;

impl Machine for ContainerMachine {
    fn layout(&self, github_folder: Option<&str>) -> JobLayout {
        let directories = &self.directories;
        let in_job = |directory: &Path, mounted_at: &str| self.executor.path_in_job(directory, mounted_at);
        let shared = |on_node: &Folder, in_job: &str| SharedDirectory {
            on_node: on_node.clone(),
            in_job: in_job.into(),
        };
        let workspace = in_job(&directories.workspace, &mounts::workspace_path(github_folder));
        let event = self.event_in_job();
        let temp = self.temp_in_job();
        let actions = in_job(&directories.actions, ACTIONS_MOUNT);
        let readable = vec![
            shared(&self.folders.workspace, &workspace),
            shared(&self.folders.workspace, GITHUB_WORKSPACE),
            shared(&self.folders.temp, &temp),
            shared(&Folder::new(directories.step_home()), GITHUB_HOME),
            shared(&Folder::new(&directories.actions), &actions),
        ];
        let platform = Platform::OF_CONTAINERS;
        JobLayout {
            system: platform.system,
            architecture: platform.architecture.to_owned(),
            tool_cache: platform.tool_cache.to_owned(),
            remote: None,
            is_isolated: self.is_isolated(),
            services_port: SERVICES_PORT,
            home: None,
            workspace_on_node: self.folders.workspace.clone(),
            temp_on_node: self.folders.temp.clone(),
            workspace,
            event,
            temp,
            actions,
            runtimes: in_job(&directories.runtimes, RUNTIMES_MOUNT),
            readable,
        }
    }

    fn containers(&self) -> Option<&dyn ContainerFeatures> {
        Some(self)
    }

    fn send(&self, message: &InitMessage) -> io::Result<()> {
        match message {
            InitMessage::Order { number, order } => {
                self.directories.write_order(*number, order)?;
                self.send_line_or_warn(&format!("order {number}"));
                Ok(())
            }
            InitMessage::Permit(permit) => self.directories.write_permit(permit_since_boot(*permit)),
            InitMessage::Cancel => self.directories.send_to_init("cancel"),
            InitMessage::Kill => self.directories.send_to_init("kill"),
            InitMessage::StepDone { order, exit_code } => {
                self.directories.send_to_init(&format!("host {order} {exit_code}"))
            }
        }
    }

    fn open_shell(&self) -> io::Result<ShellChannel> {
        let number = rand::random();
        let names = shell::fifo_names(number);
        let setup_guard = FifoNames(names.each_ref().map(|name| self.directories.control.join(name)));
        let requests = pipe::Sender::from_file(self.directories.create_fifo(&names[0])?)?;
        let replies = pipe::Receiver::from_file(self.directories.create_fifo(&names[1])?)?;
        self.directories.send_to_init(&format!("shell {number}"))?;
        Ok(ShellChannel {
            requests: Box::new(requests),
            replies: Box::new(replies),
            setup_guard: Box::new(setup_guard),
        })
    }

    fn set_state(&self, state: MachineState) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match state {
                MachineState::Paused => self.executor.engine.pause(self.container()?).await,
                MachineState::Running => {
                    self.executor.engine.unpause(self.container()?).await?;
                    work_link::reconnect(self).await;
                    Ok(())
                }
            }
        })
    }

    fn stop(&self, state: MachineState) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            match state {
                MachineState::Paused => self.executor.engine.remove(self.container()?).await,
                MachineState::Running => self.executor.engine.stop(self.container()?, Duration::ZERO).await,
            }
        })
    }

    fn destroy(&self) -> BoxFuture<'_, ()> {
        self.folders.release();
        self.executor.remove_containers(self.attempt, self.fence).boxed()
    }
}

/// Removes the names of a shell's FIFOs when it is dropped. What stays is removed with the control directory.
struct FifoNames([PathBuf; 2]);

impl Drop for FifoNames {
    fn drop(&mut self) {
        for path in &self.0 {
            let _kept = std::fs::remove_file(path);
        }
    }
}
