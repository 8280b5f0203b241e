//! The result of a check, and the time limits that all checks use.

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;

/// How long Docker, a disk or a server gets to answer one question.
pub const PATIENCE: Duration = Duration::from_secs(8);

/// In the order of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "String")]
pub enum Check {
    Config,
    Git,
    Limits,
    Docker,
    Disks,
    Firewall,
    Job,
    Signals,
    Service,
    Engine,
    Driver,
    Names,
    Network,
    Mtu,
    Clock,
    Sources,
    Images,
    Node,
    Ports,
    Cluster,
}

impl From<Check> for String {
    fn from(check: Check) -> Self {
        format!("{check:?}").to_lowercase()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "String")]
pub enum Outcome {
    Passed,
    Unchecked,
    /// Builds work, but some may fail or be slow.
    Warning,
    Failed,
}

impl From<Outcome> for String {
    fn from(outcome: Outcome) -> Self {
        format!("{outcome:?}").to_lowercase()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub check: Check,
    pub outcome: Outcome,
    pub detail: String,
    /// Each failure and each warning has one.
    pub remedy: Option<String>,
}

impl Check {
    pub fn passed(self, detail: impl Display) -> Finding {
        Finding { check: self, outcome: Outcome::Passed, detail: detail.to_string(), remedy: None }
    }

    pub fn unchecked(self, why: impl Display) -> Finding {
        Finding { outcome: Outcome::Unchecked, ..self.passed(why) }
    }

    pub fn warning(self, cause: impl Display, remedy: impl Display) -> Finding {
        Finding { outcome: Outcome::Warning, ..self.failed(cause, remedy) }
    }

    pub fn failed(self, cause: impl Display, remedy: impl Display) -> Finding {
        Finding { outcome: Outcome::Failed, remedy: Some(remedy.to_string()), ..self.passed(cause) }
    }

    /// Returns the faults, or else that the check has passed.
    pub fn passed_unless(self, faults: Vec<Finding>, detail: impl Display) -> Vec<Finding> {
        if faults.is_empty() { vec![self.passed(detail)] } else { faults }
    }
}

impl Finding {
    pub fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    pub fn only_warning_if(self, is_bearable: bool) -> Self {
        if is_bearable && self.has_failed() { Self { outcome: Outcome::Warning, ..self } } else { self }
    }
}

/// Returns the result of `work`, or a message for a person if it fails or takes too long.
pub async fn within<T, E: Display>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    match tokio::time::timeout(limit, work).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("timed out after {} s", limit.as_secs())),
    }
}

/// Runs blocking work, which a dead disk can hold for ever.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    within(PATIENCE, tokio::task::spawn_blocking(work)).await
}

/// Returns an empty text if the file cannot be read.
pub fn read_text(path: impl AsRef<std::path::Path>) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).trim().to_owned()
}

/// Runs a program, and returns what it has printed.
pub async fn output_of(program: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = tokio::process::Command::new(program);
    command.args(arguments).current_dir("/").stdin(std::process::Stdio::null()).kill_on_drop(true);
    let output = within(PATIENCE, command.output()).await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(format!("{}: {}", output.status, text(&output.stderr))),
    }
}
