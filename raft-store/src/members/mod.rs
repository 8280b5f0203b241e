//! Who belongs to the cluster and who votes: the leader's manager, requests from people, the orderly stop of
//! a leader, and how a node learns that it was removed.
//!
//! Raft's membership is changed only here, one change at a time. Must not depend on HTTP or on how
//! certificates are made.

mod agreement;
mod book;
mod failed_join;
mod hand_over;
mod join;
mod joined;
mod manager;
mod only;
mod requests;
mod rules;
mod standing;
mod store;
mod ticket;
mod vouch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use domain::NodeId;
use links::ca::Signer;
use openraft::alias::{LogIdOf, StoredMembershipOf};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use book::Book;
pub use join::{JoinError, Newcomer, Papers};
pub(crate) use joined::Joined;
pub use joined::{mark_joined, marked_joined};
pub(crate) use manager::run as manage;
pub(crate) use requests::{Ask, Told};
pub(crate) use rules::Rules;
pub use rules::Voting;
pub use standing::Removed;
pub(crate) use standing::run as watch_standing;
pub(crate) use ticket::hash;
pub use ticket::{NoTicket, Ticket};

use crate::clock::SharedClock;
use crate::connection::Caller;
use crate::options::Timings;
use crate::server::Node;
use crate::state_machine::View;
use crate::store::Leadership;
use crate::types::{NodeAddress, TypeConfig};
use rules::{Peer, Seen};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub name: String,
    /// The address of its cluster port, as `host:port`.
    pub cluster_addr: String,
    pub role: Role,
    /// The member was removed. It leaves once the remaining members are a safe majority without it.
    pub leaving: bool,
    /// The number of log entries it lacks. Only the leader knows.
    pub behind: Option<u64>,
    /// How long the leader has not heard from it. Only the leader knows.
    pub silent: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    Leader,
    Voter,
    /// Receives the whole log but does not vote.
    Learner,
    /// Admitted with a token, but not yet added by the leader.
    Admitted,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MembersError {
    /// The change was certainly not made.
    #[error("timed out looking for a leader; nothing was changed, try again")]
    Unavailable,
    /// The change may or may not have been made.
    #[error("lost the leader during the change; it may or may not have been made")]
    Unknown,
    #[error("no member has the id {node}")]
    NotFound { node: NodeId },
    /// The request is harmful or makes no sense.
    #[error("{what}: {why}")]
    Refused {
        /// What was refused.
        what: String,
        /// The reason, and what to do.
        why: String,
    },
}

/// Shared by all parts of this module.
pub(crate) struct Members {
    pub raft: Node,
    pub view: View,
    pub caller: Caller,
    pub clock: SharedClock,
    pub leadership: watch::Receiver<Leadership>,
    pub timings: Timings,
    pub rules: Rules,
    /// This node's name and address.
    pub me: NodeAddress,
    /// When this node last heard from a leader.
    pub heard: watch::Receiver<Instant>,
    /// Set once this node knows that it was removed.
    pub removed: watch::Sender<Option<Removed>>,
    pub memory: Mutex<Memory>,
    /// Callers that other members have vouched for. Locked while the members are asked about a caller that
    /// this node does not know.
    pub vouching: tokio::sync::Mutex<BTreeSet<(u64, String)>>,
    /// Signs certificates for admitted nodes. Set only if this node has the CA's key.
    pub signer: OnceLock<Signer>,
}

/// What this node has observed during the current term.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    term: u64,
    /// When each member was first seen.
    first: BTreeMap<u64, Instant>,
    /// Since when each member has been reachable and caught up.
    steady: BTreeMap<u64, Instant>,
    /// See [`crate::Store::set_powerless_term`].
    powerless_term: Option<u64>,
}

impl Members {
    fn id(&self) -> u64 {
        self.caller.from
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn rules_in_force(&self) -> Rules {
        self.rules.in_force(&self.view.current().state)
    }

    fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// What this node sees if it leads, and the log id of the last membership change.
    fn look(&self) -> Option<(Seen, Option<LogIdOf<TypeConfig>>)> {
        let metrics = self.metrics();
        let me = self.id();
        if metrics.state != ServerState::Leader || metrics.current_leader != Some(me) {
            return None;
        }
        let (now, state) = (Instant::now(), self.view.current().state.clone());
        let mut memory = self.memory();
        if memory.term != metrics.current_term {
            *memory = Memory { term: metrics.current_term, ..Memory::default() };
        }
        let membership = &metrics.membership_config;
        let mut peers = BTreeMap::new();
        for (id, address) in membership.nodes() {
            let first = *memory.first.entry(*id).or_insert(now);
            let mut peer = peer(*id, address, &metrics, now.duration_since(first));
            if *id == me {
                (peer.silent, peer.behind) = (Duration::ZERO, 0);
            }
            let replicated = metrics.replication.iter().flatten().find(|(other, _)| *other == id);
            let index = replicated.and_then(|(_, at)| *at).map_or(0, |at| at.index);
            peer.told = state.removed.get(&NodeId(*id)).is_some_and(|removed| index >= removed.index);
            if rules::is_caught_up(&peer, &self.rules) {
                peer.steady = now.duration_since(*memory.steady.entry(*id).or_insert(now));
            } else {
                memory.steady.remove(id);
            }
            peers.insert(*id, peer);
        }
        memory.first.retain(|id, _| peers.contains_key(id));
        memory.steady.retain(|id, _| peers.contains_key(id));
        let seen = Seen {
            me,
            configs: membership.get_joint_config().clone(),
            settled: is_settled(&metrics.committed_membership_config, membership),
            admitted: self.admitted(&peers.keys().copied().collect()),
            moved: self.moved(),
            removed: state.removed.iter().map(|(id, _)| id.0).filter(|id| peers.contains_key(id)).collect(),
            peers,
        };
        Some((seen, *membership.log_id()))
    }

    /// The addresses that members have announced. Adds this node's own, because it announces nothing to
    /// itself.
    fn moved(&self) -> BTreeMap<u64, String> {
        let mut moved = self.caller.book.announced();
        moved.insert(self.id(), self.me.cluster_addr.clone());
        moved
    }

    /// Nodes that were admitted but are not among these members of Raft yet.
    fn admitted(&self, members: &BTreeSet<u64>) -> BTreeMap<u64, NodeAddress> {
        let state = self.view.current().state.clone();
        let address = |admission: &domain::Admission| NodeAddress {
            name: admission.name.to_string(),
            cluster_addr: admission.cluster_addr.clone(),
        };
        let new = state.admitted.iter().filter(|(id, _)| !members.contains(&id.0));
        new.map(|(id, admission)| (id.0, address(admission))).collect()
    }
}

fn is_settled(
    committed: &StoredMembershipOf<TypeConfig>,
    effective: &StoredMembershipOf<TypeConfig>,
) -> bool {
    committed.log_id() == effective.log_id()
}

fn peer(id: u64, address: &NodeAddress, metrics: &RaftMetrics<TypeConfig>, known_for: Duration) -> Peer {
    let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&id).copied().flatten());
    let silent = heard.map_or(known_for, |at| openraft::Instant::elapsed(&at.into_inner()));
    let at = metrics.replication.as_ref().and_then(|at| at.get(&id).copied().flatten());
    let behind = metrics.last_log_index.unwrap_or(0).saturating_sub(at.map_or(0, |at| at.index));
    Peer { address: address.clone(), silent, behind, steady: Duration::ZERO, told: false }
}
