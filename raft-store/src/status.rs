//! Raft's state as one node sees it: the leader, the members and the log indexes.

use domain::{LogIndex, NodeId};
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;

use crate::types::{NodeAddress, TypeConfig};

/// The leader as this node knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    pub term: u64,
    /// The leader's id and address. None during an election.
    pub leader: Option<(u64, NodeAddress)>,
    /// Whether this node is the leader.
    pub is_me: bool,
}

/// Resolves once this node knows the leader of a later term than `term`.
pub(crate) async fn until_replaced(mut leadership: watch::Receiver<Leadership>, term: u64) {
    let is_closed = leadership.wait_for(|now| now.term > term && now.leader.is_some()).await.is_err();
    if is_closed {
        std::future::pending::<()>().await;
    }
}

/// This node's Raft status, for status reports and metrics.
#[derive(Debug, Clone)]
pub struct Status {
    pub leadership: Leadership,
    /// The index of the last log entry. 0 before the first one.
    pub last_log: LogIndex,
    pub applied: LogIndex,
    /// The index of the last entry in the newest snapshot. 0 without a snapshot.
    pub snapshot: LogIndex,
    pub voters: Vec<NodeId>,
    /// Whether a voter change (joint consensus) is in progress. Commits then need a quorum of the old voters
    /// too.
    pub changing: bool,
    pub learners: Vec<NodeId>,
    /// How many entries each member is behind. Only set on the leader.
    pub lag: Vec<(NodeId, u64)>,
    /// The error that stopped Raft permanently, if any. The process must then exit.
    pub fatal: Option<String>,
}

impl Status {
    pub(crate) fn from_metrics(metrics: &RaftMetrics<TypeConfig>, me: u64) -> Self {
        let membership = metrics.membership_config.membership();
        let address_of = |id: u64| membership.get_node(&id).cloned().unwrap_or_default();
        let last_log = metrics.last_log_index.unwrap_or(0);
        let lag = metrics.replication.iter().flatten().map(|(id, last_replicated)| {
            let replicated = last_replicated.map_or(0, |last| last.index);
            (NodeId(*id), last_log.saturating_sub(replicated))
        });

        Self {
            leadership: Leadership {
                term: metrics.current_term,
                leader: metrics.current_leader.map(|id| (id, address_of(id))),
                is_me: metrics.current_leader == Some(me) && metrics.state == ServerState::Leader,
            },
            last_log,
            applied: metrics.last_applied.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
            voters: membership.voter_ids().map(NodeId).collect(),
            changing: membership.get_joint_config().len() > 1,
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
            lag: lag.collect(),
            fatal: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}
