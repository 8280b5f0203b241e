//! Manages who belongs to the cluster and who votes: joins, removals, promotions and leadership hand-overs.
//!
//! Only this module changes Raft's membership, and it makes one change at a time.

pub(crate) mod address_book;
mod agreement;
mod copies;
pub(crate) mod failed_join;
mod hand_over;
pub(crate) mod join;
pub(crate) mod join_token;
pub(crate) mod joined;
mod link_filter;
mod manager;
pub(crate) mod messages;
mod removal;
mod requests;
pub(crate) mod rules;
mod standing;
mod store;
pub(crate) mod timekeeper;
mod vouch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::tasks::TaskBoard;
use domain::NodeId;
use openraft::alias::{LogIdOf, StoredMembershipOf};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use parking_lot::{Mutex, MutexGuard};

use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use transport::ca::Signer;

pub(crate) use address_book::AddressBook;
pub(crate) use copies::Processes;
pub use copies::{CopyNotice, RefusedCopy};
pub(crate) use hand_over::hand_over_on_low_disk;
pub use join::{CertificateError, ClusterKeys, JoinCredentials, JoinError, JoiningNode, KeySource};
pub(crate) use join_token::hash;
pub use join_token::{InvalidJoinTicket, JoinTicket};
pub(crate) use joined::JoinedCluster;
pub use joined::{forget_join, joined_cluster, mark_joined};
pub(crate) use manager::run as manage;
pub use messages::{Member, MembersError, Role};
pub(crate) use messages::{MembersReply, MembersRequest};
pub use removal::RemovalNotice;
pub(crate) use removal::run as watch_for_removal;
pub use rules::Voting;
pub(crate) use rules::VotingRules;
pub use standing::Standing;
pub(crate) use timekeeper::run as keep_time;

use crate::clock::ClusterClock;
use crate::connection::Connector;
use crate::options::Timings;
use crate::state_machine::{RaftHandle, View};
use crate::status::Leadership;
use crate::types::{NodeAddress, TypeConfig};
use rules::{LeaderView, Peer};

/// The handles and state that the membership tasks and request handlers share.
pub(crate) struct Members {
    pub raft: RaftHandle,
    pub view: View,
    pub caller: Connector,
    pub clock: Arc<ClusterClock>,
    pub tasks: TaskBoard,
    pub leadership: watch::Receiver<Leadership>,
    pub timings: Timings,
    pub rules: VotingRules,
    /// This node's name and address.
    pub me: NodeAddress,
    /// When this node last heard from a leader.
    pub leader_contact: watch::Receiver<Instant>,
    /// Set once this node knows that it was removed.
    pub removed: watch::Sender<Option<RemovalNotice>>,
    pub observations: Mutex<TermObservations>,
    /// The ids and names of unknown callers that another member has confirmed as members. The lock is held
    /// while the other members are asked, so only one such query runs at a time.
    pub confirmed_callers: tokio::sync::Mutex<BTreeSet<(u64, String)>>,
    /// Signs certificates for admitted nodes. Set only if this node has the CA's key.
    pub signer: OnceLock<Signer>,
    /// Addresses at which members may be, if all have moved.
    pub seeds: Vec<String>,
    pub data_dir: PathBuf,
    pub processes: Processes,
    /// Notified when a member announces a new address. It may not know this node's either.
    pub has_new_address: Notify,
}

/// What this node has observed about the members. Reset when the node leads in a new term.
#[derive(Debug, Default)]
pub(crate) struct TermObservations {
    term: u64,
    /// When this leader first saw each member in the membership.
    first: BTreeMap<u64, Instant>,
    /// Since when each member has been reachable and caught up.
    caught_up_for: BTreeMap<u64, Instant>,
    /// A term whose leader reported that it has no quorum. See [`crate::Store::set_quorumless_term`].
    powerless_term: Option<u64>,
}

impl Members {
    fn id(&self) -> u64 {
        self.caller.from
    }

    fn observations(&self) -> MutexGuard<'_, TermObservations> {
        self.observations.lock()
    }

    fn effective_rules(&self) -> VotingRules {
        self.rules.with_cluster_settings(&self.view.current().state)
    }

    fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    fn update_addresses(&self) {
        self.caller.addresses.set_recorded(self.metrics().membership_config.nodes());
    }

    /// Returns the leader's view of the members and the log id of the last membership change. Returns None on
    /// a follower.
    fn leader_view(&self) -> Option<(LeaderView, Option<LogIdOf<TypeConfig>>)> {
        let metrics = self.metrics();
        let me = self.id();
        if metrics.state != ServerState::Leader || metrics.current_leader != Some(me) {
            return None;
        }
        let now = Instant::now();
        let state = self.view.current().state.clone();
        let mut observations = self.observations();
        if observations.term != metrics.current_term {
            *observations = TermObservations { term: metrics.current_term, ..TermObservations::default() };
        }
        let membership = &metrics.membership_config;
        let mut peers = BTreeMap::new();
        for (id, address) in membership.nodes() {
            let first = *observations.first.entry(*id).or_insert(now);
            let mut peer = peer(*id, address, &metrics, now.duration_since(first));
            if *id == me {
                (peer.silent, peer.behind) = (Duration::ZERO, 0);
            }
            let replicated = metrics.replication.iter().flatten().find(|(other, _)| *other == id);
            let index = replicated.and_then(|(_, at)| *at).map_or(0, |at| at.index);
            peer.knows_removal =
                state.removed.get(&NodeId(*id)).is_some_and(|removed| index >= removed.index);
            if rules::is_caught_up(&peer, &self.rules) {
                peer.caught_up_for =
                    now.duration_since(*observations.caught_up_for.entry(*id).or_insert(now));
            } else {
                observations.caught_up_for.remove(id);
            }
            peers.insert(*id, peer);
        }
        observations.first.retain(|id, _| peers.contains_key(id));
        observations.caught_up_for.retain(|id, _| peers.contains_key(id));
        let observed = LeaderView {
            me,
            configs: membership.get_joint_config().clone(),
            settled: is_settled(&metrics.committed_membership_config, membership),
            admitted: self.admitted(&peers.keys().copied().collect()),
            announced_addresses: self.announced_addresses(),
            removed: peers.keys().copied().filter(|id| state.removed.contains(&NodeId(*id))).collect(),
            peers,
        };
        Some((observed, *membership.log_id()))
    }

    /// Returns the addresses that members have announced, plus this node's own address.
    fn announced_addresses(&self) -> BTreeMap<u64, String> {
        let mut announced_addresses = self.caller.addresses.announced();
        announced_addresses.insert(self.id(), self.me.cluster_addr.clone());
        announced_addresses
    }

    /// Returns the admitted nodes that are not yet in Raft's membership, which is given as `members`.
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
    let leader_contact =
        metrics.heartbeat.as_ref().and_then(|leader_contact| leader_contact.get(&id).copied().flatten());
    let silent = leader_contact.map_or(known_for, |at| openraft::Instant::elapsed(&at.into_inner()));
    let at = metrics.replication.as_ref().and_then(|at| at.get(&id).copied().flatten());
    let behind = metrics.last_log_index.unwrap_or(0).saturating_sub(at.map_or(0, |at| at.index));
    Peer {
        address: address.clone(),
        silent,
        has_answered: leader_contact.is_some(),
        behind,
        caught_up_for: Duration::ZERO,
        knows_removal: false,
    }
}
