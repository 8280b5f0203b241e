//! The options of all that runs on the leader.

use std::time::Duration;

use cluster_state::Retention;
use expansion::isolation::Isolation;

use crate::providers::Providers;

#[derive(Debug, Clone)]
pub struct Options {
    /// How long a lease lasts. Nodes stop their containers earlier, by a safety margin.
    pub lease: Duration,
    /// How long the jobs of a silent node go on if they have no mark.
    pub safe_job_time: Duration,
    /// Time that a node has to acknowledge a new placement. If a later heartbeat does not list the attempt,
    /// the placement is revoked.
    pub acknowledge: Duration,
    /// How often the leader's children recheck the replicated state when no effect wakes them.
    pub reconcile: Duration,
    /// How long a proposal can take at most.
    pub propose_timeout: Duration,
    /// How long the scheduler waits before planning, so that one plan covers a burst of changes.
    pub debounce: Duration,
    /// Timeout for expanding a delivery into runs. After it, the delivery is taken back and retried later.
    pub expansion: Duration,
    /// How long this node's configuration keeps runs, logs and artifacts.
    pub retention: Retention,
    /// How long finished runs stay in memory: this node's `queue.memory_seconds`.
    pub memory: Duration,
    /// How long statements about artifacts are kept: this node's `artifacts.provenance_days`.
    pub statement_retention: Duration,
    /// How often to look for runs past retention.
    pub retention_every: Duration,
    /// How often to ask forges about a repository, for example for webhooks that did not arrive.
    pub missed_every: Duration,
    /// Settings for sending commit statuses and notifications.
    pub outbox: notify::Settings,
    /// The GitHub App that is configured in `[github_app]`.
    pub github_app: Option<forge_api::github::App>,
    /// Used to poll git servers. None in tests that poll none.
    pub mirrors: Option<git::Mirrors>,
    /// Where the expressions of undecided jobs are evaluated: in child processes, or on a thread in tests.
    pub isolation: Isolation,
    /// Create and delete the machines of elastic pools.
    pub providers: Providers,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(15),
            safe_job_time: Duration::ZERO,
            acknowledge: Duration::from_secs(10),
            reconcile: Duration::from_millis(500),
            propose_timeout: raft_store::Timings::default().propose,
            debounce: Duration::from_millis(2),
            expansion: Duration::from_secs(300),
            retention: Retention::default(),
            memory: Duration::from_secs(30 * 24 * 3600),
            statement_retention: Duration::MAX,
            retention_every: Duration::from_secs(60),
            missed_every: Duration::from_secs(300),
            outbox: notify::Settings::default(),
            github_app: None,
            mirrors: None,
            isolation: Isolation::default(),
            providers: Providers::default(),
        }
    }
}
