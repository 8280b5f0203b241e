//! The job queue. It runs on the leader's node, only while that node leads.
//!
//! Effects only wake the queue's actors. The actors regularly derive all decisions from the replicated state,
//! so a lost effect causes nothing worse than a delay.

mod connection_watchers;
mod decider;
mod dispatcher;
mod expansions;
mod intents;
mod leases;
mod missed_webhooks;
mod outbox;
mod polling;
mod pools;
mod resealing;
mod retention;
mod scheduler;
mod statements;
mod supervisor;
mod timer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::{ClusterState, Retention};
use common::tasks::{Task, TaskBoard};
use domain::{BootId, HeldAttempt, NodeId, Reply, Repo, RepoId};
use forge_sync::Connector;
use parking_lot::Mutex;
use planner::RenewError;
use replication::ClusterStorage;
use state_machine::Command;

use crate::gateway::{Answer, Gateway, GrantedLease, LeaseAnswer, Outcome, Rejection};
use crate::providers::Providers;
use crate::replica::{ProposeError, SharedReplica};
use expansion::isolation::Isolation;
use leases::Leases;
pub use supervisor::child;
pub use timer::next_time;

#[derive(Debug, Clone)]
pub struct Options {
    /// How long a lease lasts. Nodes stop their containers earlier, by a safety margin.
    pub lease: Duration,
    /// How long the jobs of a silent node go on if they are safe to run twice.
    pub safe_job_time: Duration,
    /// Time that a node has to acknowledge a new placement. If a later heartbeat does not list the attempt,
    /// the placement is revoked.
    pub acknowledge: Duration,
    /// How often the queue's actors recheck the replicated state when no effect wakes them.
    pub reconcile: Duration,
    /// How long the scheduler waits before planning, so that one plan covers a burst of changes.
    pub debounce: Duration,
    /// Timeout for expanding a delivery into runs. After it, the delivery is taken back and retried later.
    pub expansion: Duration,
    /// This node's times for runs, logs and artifacts.
    pub retention: Retention,
    /// This node's `queue.memory_seconds`.
    pub memory: Duration,
    /// This node's `artifacts.provenance_days`.
    pub statement_retention: Duration,
    /// How often to look for runs past retention.
    pub retention_every: Duration,
    /// How often to ask forges about a repository, for example for webhooks that did not arrive.
    pub missed_every: Duration,
    /// Settings for sending commit statuses and notifications.
    pub outbox: notify::Settings,
    /// The App of `[github_app]`.
    pub github_app: Option<forge_api::github::App>,
    /// Used to poll git servers. None in tests that poll none.
    pub mirrors: Option<git::Mirrors>,
    /// Where the expressions of undecided jobs are evaluated: in child processes, or on a thread in tests.
    pub isolation: Isolation,
    pub providers: Providers,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            lease: Duration::from_secs(15),
            safe_job_time: Duration::ZERO,
            acknowledge: Duration::from_secs(10),
            reconcile: Duration::from_millis(500),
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

/// Receives heartbeats for the queue of the current term, if this node leads.
#[derive(Clone, Default)]
pub struct HeartbeatReceiver {
    current: Arc<Mutex<Option<Arc<Leases>>>>,
}

impl std::fmt::Debug for HeartbeatReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeartbeatReceiver").field("leads", &self.current().is_some()).finish()
    }
}

impl HeartbeatReceiver {
    fn current(&self) -> Option<Arc<Leases>> {
        self.current.lock().clone()
    }

    fn open(&self, leases: &Arc<Leases>) {
        *self.current.lock() = Some(Arc::clone(leases));
    }

    /// Stops passing heartbeats to `leases`. Does nothing if a later term's leases have replaced them.
    fn close(&self, leases: &Arc<Leases>) {
        let mut current = self.current.lock();
        current.take_if(|current| Arc::ptr_eq(current, leases));
    }

    /// Handles a heartbeat: renews the node's lease and records which attempts the node has.
    ///
    /// # Errors
    /// [`Rejection::NotLeader`], or [`Rejection::NotRegistered`] if the node was declared lost or is about to
    /// be.
    pub fn heartbeat(
        &self,
        replica: &SharedReplica,
        node: NodeId,
        boot: BootId,
        holdings: Vec<HeldAttempt>,
        slots: u16,
    ) -> LeaseAnswer {
        let leases = self.current().ok_or(Rejection::NotLeader)?;
        if !replica.state().is_registered(node, boot) {
            return Err(Rejection::NotRegistered);
        }
        let granted = leases.renew(node, boot, holdings, slots).map_err(|why| match why {
            RenewError::Expired => Rejection::NotRegistered,
            RenewError::NotLeader => Rejection::NotLeader,
        })?;
        // The node may have been declared lost during the renewal. The next lease check then drops the new
        // lease.
        if !replica.state().is_registered(node, boot) {
            return Err(Rejection::NotRegistered);
        }
        Ok(GrantedLease {
            granted_millis: granted.as_millis() as u64,
            term: leases.term,
            clock_micros: leases.began.elapsed().as_micros() as u64,
        })
    }

    /// Returns the nodes that currently get no jobs, with the reasons.
    pub(crate) fn absences(&self, replica: &SharedReplica) -> Outcome {
        let leases = self.current().ok_or(Rejection::NotLeader)?;
        let state = replica.state();
        Ok(Answer::Absences(leases.with_table(|table, now| table.unavailable_nodes(&state, now))))
    }

    /// Returns the nodes that have a valid lease. Empty if this node is not the leader.
    #[must_use]
    pub fn live(&self) -> BTreeSet<NodeId> {
        self.current().map(|leases| leases.live()).unwrap_or_default()
    }
}

/// The handles and options that all of the queue's actors share.
#[derive(Clone)]
struct QueueContext {
    replica: SharedReplica,
    storage: ClusterStorage,
    gateway: Gateway,
    options: Options,
    leases: Arc<Leases>,
    /// Shared, so that a forge's rate limit holds for all of them.
    connector: Connector,
}

impl QueueContext {
    fn tasks(&self) -> &TaskBoard {
        &self.storage.parts().tasks
    }

    /// Proposes a command as one try of `task`. A refusal is no failure: it means that the state has moved on.
    async fn propose(&self, task: Task, command: Command) -> Result<Reply, ProposeError> {
        let proposed = self.replica.propose(command).await;
        self.tasks().record(task, &proposed);
        proposed
    }

    /// For a task whose subjects are names of repositories: forgets the failures of those that it no longer serves.
    fn retain_repos(&self, task: Task, is_served: impl Fn(&ClusterState, RepoId, &Repo) -> bool) {
        let state = self.replica.state();
        self.tasks().retain_subjects(task, |name| {
            let found = name.parse().ok().and_then(|name| state.find_repo(&name));
            found.is_some_and(|(id, repo)| is_served(&state, id, repo))
        });
    }

    /// Returns the settings for commit statuses and notifications, including the cluster's public URL.
    fn notify_settings(&self) -> notify::Settings {
        self.options.outbox.with_cluster_settings(&self.replica.state())
    }
}
