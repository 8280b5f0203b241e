//! The health of the cluster as the API shows it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The answering node's verdict on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct HealthView {
    /// True if there are no findings other than notices.
    pub well: bool,
    /// The verdict in one sentence.
    pub summary: String,
    /// Number of voters that may still fail before the cluster stops accepting changes.
    pub tolerated_failures: usize,
    /// Time of the last complete backup; null if none is on record.
    pub last_backup_at: Option<u64>,
    /// Problems and notices, the most severe first.
    pub findings: Vec<FindingView>,
}

/// A problem or a notice.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FindingView {
    /// Name of the check: `quorum`, `state`, `nodes`, `disk`, `keys`, `firewall`, `actors`, `quarantine`,
    /// `lag`, `clocks`, `certificates`, `ca`, `identities`, `settings`, `access`, `copies`, `deliveries`, `statuses`, `statements`, `connections`,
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
