//! Calls the program that creates, connects, lists and deletes machines (docs/operations/drivers.md).

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use job_protocol::host_report::HostTrouble;
use parking_lot::Mutex;

use crate::host::HostStatus;
use crate::program::{Program, ProgramError};

/// A first `create` may have to download an image.
const CREATE_TIMEOUT: Duration = Duration::from_secs(20 * 60);
const DELETE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const LIST_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub struct Driver {
    pub(crate) program: Program,
    pub(crate) state: PathBuf,
    agents: PathBuf,
    failure: Arc<Mutex<Option<String>>>,
    min_free_mib: u64,
    host: Arc<Mutex<HostStatus>>,
}

/// What a job may use. 0 leaves the choice to the driver.
#[derive(Debug, Clone, Copy, Default)]
pub struct MachineSize {
    pub cpu_millis: u32,
    pub memory_mib: u32,
}

#[derive(Debug, thiserror::Error)]
#[error("the driver's `{action}` failed: {}", Program::quote(&source.to_string()))]
pub struct DriverError {
    action: &'static str,
    source: ProgramError,
}

impl Driver {
    /// `state` is the driver's own directory, which only the node's user can enter. `agents` has an agent for each platform,
    /// such as `troupe-agent-macos-arm64`.
    #[must_use]
    pub fn new(program: Program, state: PathBuf, agents: PathBuf) -> Self {
        Self { program, state, agents, failure: Arc::default(), min_free_mib: 0, host: Arc::default() }
    }

    /// Sets the disk space that a host must have free to take a job.
    #[must_use]
    pub fn with_min_free_mib(self, min_free_mib: u64) -> Self {
        Self { min_free_mib, ..self }
    }

    /// Returns what the last `list` has said about the host. All clones share it.
    #[must_use]
    pub fn host(&self) -> HostStatus {
        self.host.lock().clone()
    }

    /// Returns the last error since `list` has succeeded. All clones share it.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Runs `setup` at the administrator's terminal, where it may ask for a password. Blocking.
    pub fn set_up(&self) -> Result<(), DriverError> {
        let mut command = self.program.command("setup", &self.fields(None));
        let source = match command.stdout(Stdio::from(std::io::stderr())).status() {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => ProgramError::Exit { status, stderr: "its output is above".to_owned() },
            Err(error) => self.program.start_error(error),
        };
        Err(DriverError { action: "setup", source })
    }

    /// Returns once the machine's agent runs. What the driver writes to `scratch` counts as the job's use of the disk.
    pub async fn create(&self, machine: &str, size: MachineSize, scratch: &Path) -> Result<(), DriverError> {
        let mut fields = self.fields(Some(machine));
        fields.extend([
            ("scratch", scratch.display().to_string()),
            ("cpu_millis", size.cpu_millis.to_string()),
            ("memory_mib", size.memory_mib.to_string()),
        ]);
        self.call("create", &fields, CREATE_TIMEOUT).await.map(drop)
    }

    /// No error if there is no such machine.
    pub async fn delete(&self, machine: &str) -> Result<(), DriverError> {
        self.call("delete", &self.fields(Some(machine)), DELETE_TIMEOUT).await.map(drop)
    }

    /// May also name the machines of other nodes.
    pub async fn list(&self) -> Result<Vec<String>, DriverError> {
        let listing = self.call_list().await;
        *self.failure.lock() = listing.as_ref().err().map(ToString::to_string);
        let listing = listing?;
        let names = listing.lines().filter(|line| HostTrouble::parse(line).is_none());
        Ok(names.flat_map(str::split_whitespace).map(str::to_owned).collect())
    }

    /// Runs `list` for what it says about the host. It neither sets nor clears the driver's failure.
    pub async fn inspect_host(&self) -> Result<HostStatus, DriverError> {
        Ok(HostStatus::parse(&self.call_list().await?))
    }

    async fn call_list(&self) -> Result<String, DriverError> {
        let mut fields = self.fields(None);
        fields.push(("min_free_mib", self.min_free_mib.to_string()));
        let action = "list";
        let listing = self.program.call(action, &fields, LIST_TIMEOUT).await;
        let listing = listing.map_err(|source| DriverError { action, source })?;
        *self.host.lock() = HostStatus::parse(&listing);
        Ok(listing)
    }

    pub(crate) fn connect_command(&self, machine: &str) -> Command {
        self.program.command("connect", &self.fields(Some(machine)))
    }

    fn fields(&self, machine: Option<&str>) -> Vec<(&'static str, String)> {
        let mut fields =
            vec![("state", self.state.display().to_string()), ("agents", self.agents.display().to_string())];
        fields.extend(machine.map(|name| ("machine", name.to_owned())));
        fields
    }

    async fn call(
        &self,
        action: &'static str,
        fields: &[(&str, String)],
        timeout: Duration,
    ) -> Result<String, DriverError> {
        let answer = self.program.call(action, fields, timeout).await;
        answer
            .map_err(|source| DriverError { action, source })
            .inspect_err(|error| *self.failure.lock() = Some(error.to_string()))
    }
}
