//! The health report that a node sends to the others.
//!
//! Nodes of different releases exchange these types, so fields are only appended. A [`SinceFormat`] field has
//! its default value in a report of an older format.
//!
//! Only *peers*, the nodes with the whole state, send a report. A *worker* only runs jobs, and is linked to
//! one peer, which reports for it.

use std::collections::BTreeSet;
use std::time::Duration;

use common::tasks::{Task, TaskBoard, Visibility};
use domain::{LogIndex, NodeId, SinceFormat, Timestamp};
use raft_store::{LinkFault, RefusedCopy, StateHashes};
use serde::{Deserialize, Serialize};

use crate::fitness::Obstacle;

/// Sent between nodes since release 0.3, so the order of fields is fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkup {
    /// What hinders the node's work, such as a full disk.
    pub obstacles: Vec<Obstacle>,
    /// Set while the node is in *quarantine*: its Raft log may lack entries that it has acknowledged, and it
    /// has not caught up yet. Holds the reason.
    pub quarantine: Option<String>,
    /// The problem with the node's actors, if there is one.
    pub actors: Option<String>,
    pub certificate_expires: Timestamp,
    pub ca_expires: Timestamp,
    pub https_expires: Option<Timestamp>,
    /// Hashes of the node's replicated state. The last hash is for its applied index.
    pub hashes: StateHashes,
    /// Whether the node is the leader, as confirmed by a majority.
    pub leads: bool,
    /// Members that the node has not heard from for a while. Only the leader reports them.
    pub silent: Vec<NodeId>,
    /// The problems of the workers that are linked to the node.
    pub workers: WorkerTroubles,
    /// How far the machine's clock is ahead of the cluster's time. 0 if they agree.
    pub clock_error_millis: SinceFormat<4, i64>,
    pub ca: SinceFormat<4, Option<CaStatus>>,
    /// The copies that the node has turned away. A *copy* is a second process that runs as an existing node,
    /// for example on a cloned machine.
    pub refused_copies: SinceFormat<4, Vec<RefusedCopy>>,
    /// None if the node's export of traces is off.
    pub traces: SinceFormat<4, Option<TraceStatus>>,
    /// The last results of the node's background tasks.
    pub tasks: SinceFormat<5, Vec<TaskReport>>,
    /// The faults of the node's links to other peers.
    pub link_faults: SinceFormat<6, Vec<(NodeId, LinkFault)>>,
    /// How long the node's last proof of a sync took.
    pub sync_millis: SinceFormat<6, u64>,
}

/// The last results of a background task: a [`common::tasks::TaskStatus`] with timestamps instead of ages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The task is named by a string, so that a later release can add tasks.
    pub name: String,
    pub succeeded_at: Option<Timestamp>,
    /// The time and the message of the last error.
    pub error: Option<(Timestamp, String)>,
    /// When the present failures of the task began. None if the task is not failing.
    pub failing_since: Option<Timestamp>,
    /// Whether the task has been failing for long enough to count as a problem.
    pub is_lasting: bool,
    /// How many subjects of the task, such as repositories, fail besides the one that `error` names.
    pub other_failures: u32,
}

impl TaskReport {
    /// Returns the task if it is a proof of progress.
    #[must_use]
    pub fn proof(&self) -> Option<Task> {
        Task::from_name(&self.name).filter(|task| task.rules().visibility == Visibility::Proof)
    }

    #[must_use]
    pub fn list(board: &TaskBoard, now: Timestamp) -> Vec<Self> {
        let time_ago = |age: Duration| Timestamp(now.0.saturating_sub(age.as_millis() as u64));

        let reports = board.statuses().into_iter().map(|status| Self {
            name: status.task.rules().name.to_owned(),
            succeeded_at: status.success_age.map(time_ago),
            error: status.error.map(|(age, text)| (time_ago(age), text)),
            failing_since: status.outage.map(|outage| time_ago(outage.age)),
            is_lasting: status.outage.is_some_and(|outage| outage.is_lasting),
            other_failures: status.outage.map_or(0, |outage| outage.others as u32),
        });
        reports.collect()
    }
}

/// The progress of a peer's export of traces. Only the leader sends traces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceStatus {
    /// The runs that finished before this log entry need no export any more.
    pub position: LogIndex,
    /// Why the last request failed, if it did.
    pub failure: Option<TraceFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TraceFailure {
    /// The traces wait, and are sent again.
    Unavailable { since: Timestamp, why: String },
    /// The collector has refused spans for good.
    Refused { at: Timestamp, why: String },
}

/// The certificate authorities (CAs) that a node uses, each by its fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaStatus {
    /// The CAs whose certificates the node accepts.
    pub trusted: BTreeSet<[u8; 32]>,
    /// The CA of the node's own certificate.
    pub issuer: [u8; 32],
}

impl CaStatus {
    #[must_use]
    pub fn from_identity(identity: &transport::Identity) -> Self {
        Self {
            trusted: BTreeSet::from_iter(identity.ca_file().fingerprints),
            issuer: identity.ca_fingerprint(),
        }
    }

    /// Returns whether this node lags behind `peer` in the replacement of the cluster's CA: its certificate
    /// is from another CA than that of `peer`, or it does not trust every CA that `peer` trusts. If the
    /// operator took the next step of the replacement on `peer` now, this node could be locked out.
    #[must_use]
    pub fn is_behind(&self, peer: &Self) -> bool {
        self.issuer != peer.issuer || !self.trusted.is_superset(&peer.trusted)
    }
}

/// What is wrong with the workers that have linked to a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerTroubles {
    /// The workers that have no link to the peer now.
    pub unlinked: Vec<NodeId>,
    pub obstacles: Vec<(NodeId, Obstacle)>,
    /// The workers with wrong clocks. See [`Checkup::clock_error_millis`].
    pub clock_errors: SinceFormat<4, Vec<(NodeId, i64)>>,
    /// Workers upload their jobs' logs to the peer. If the peer has recently refused such a log for lack of
    /// disk space, and still has no room for it, this is the log's size. Otherwise 0.
    pub refused_log_bytes: SinceFormat<4, u64>,
    /// The workers that lag behind the peer in the replacement of the cluster's CA. Despite the name, they do
    /// have a CA, but not the same ones as the peer. See [`CaStatus::is_behind`].
    pub without_ca: SinceFormat<4, Vec<NodeId>>,
    /// The workers' background tasks. If the report has no room for all, the healthy ones are left out first.
    pub tasks: SinceFormat<5, Vec<(NodeId, TaskReport)>>,
}
