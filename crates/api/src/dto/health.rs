//! The health of the cluster as the API shows it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::health::{Report, last_backup_at};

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

impl HealthView {
    pub(crate) fn from_report(Report { facts, verdict, .. }: &Report) -> Self {
        let findings = verdict.findings.iter().map(|(check, finding)| FindingView {
            check: (*check).to_owned(),
            severity: finding.severity.as_str().to_owned(),
            problem: finding.problem.clone(),
            advice: finding.advice.clone(),
            nodes: finding.nodes.clone(),
        });
        Self {
            well: verdict.is_well(),
            summary: verdict.summary(facts.has_leader),
            tolerated_failures: verdict.tolerated_failures,
            last_backup_at: last_backup_at(facts).map(|at| at.0),
            findings: findings.collect(),
        }
    }
}
