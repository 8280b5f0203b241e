//! Calls the program that creates, connects, lists and deletes machines (docs/operations/drivers.md).

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common::lock;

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
        Self { program, state, agents, failure: Arc::default() }
    }

    /// Returns the last error since `list` has succeeded. All clones share it.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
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
        let names = self.call("list", &self.fields(None), LIST_TIMEOUT).await?;
        *lock(&self.failure) = None;
        Ok(names.split_whitespace().map(str::to_owned).collect())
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
            .inspect_err(|error| *lock(&self.failure) = Some(error.to_string()))
    }
}
