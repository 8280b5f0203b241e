//! The health of the cluster as the API shows it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The answering node's assessment of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct HealthView {
    /// True if there are no findings other than notices.
    pub well: bool,
    /// The assessment in one sentence.
    pub summary: String,
    /// Number of voters that may still fail before the cluster stops accepting changes.
    pub tolerated_failures: usize,
    /// Time of the last complete backup; null if none is on record.
    pub last_backup_at: Option<u64>,
    /// Problems and notices, the most severe first.
    pub findings: Vec<FindingView>,
    /// The background tasks that have run on each node since its start.
    pub tasks: Vec<TaskView>,
}

/// A background task of one node.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TaskView {
    /// Name of the peer or worker.
    pub node: String,
    /// Name of the task, such as `polling` or `disk_scrub`.
    pub name: String,
    /// Time of the last success; null if there was none.
    pub last_success_at: Option<u64>,
    /// Time of the first of the present failures; null while the task works.
    pub failing_since: Option<u64>,
    /// Human-readable error of the present failure, or else of the last one; null if there was none.
    pub last_error: Option<String>,
    /// Time of that error.
    pub last_error_at: Option<u64>,
}

/// A problem or a notice.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FindingView {
    /// Name of the check: `quorum`, `state`, `nodes`, `disk`, `keys`, `firewall`, `actors`, `tasks`, `quarantine`,
    /// `lag`, `clocks`, `certificates`, `ca`, `identities`, `settings`, `copies`, `deliveries`, `statuses`, `statements`, `connections`,
    /// `traces`, `trust`, `upgrade`, `backup`, `backup_failures` or `backup_damage`.
    pub check: String,
    /// `critical`, `warning` or `notice`.
    pub severity: String,
    /// Human-readable description of the problem.
    pub problem: String,
    /// Human-readable advice on how to fix the problem.
    pub advice: String,
    /// Names of the affected nodes; empty if the finding is not about specific nodes.
    pub nodes: Vec<String>,
}
