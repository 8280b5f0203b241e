//! Manages who belongs to the cluster and who votes: joins, removals, promotions and leadership hand-overs.
//!
//! Only this module changes Raft's membership, and it makes one change at a time.
//!
//! A *voter* takes part in elections and commits. A *learner* only receives the log. The leader runs
//! `manager`, which builds a view of the members here and lets `rules` decide on the next change. Every node
//! runs `removal`, to learn that it must end, `timekeeper`, `links` and `elections`. The other files add
//! methods to [`Members`] and to the store.

pub(crate) mod address_book;
mod agreement;
mod copies;
pub(crate) mod elections;
pub(crate) mod failed_join;
mod hand_over;
pub(crate) mod join;
pub(crate) mod join_token;
pub(crate) mod joined;
mod link_filter;
mod links;
mod manager;
pub(crate) mod messages;
pub(crate) mod progress;
mod removal;
mod requests;
pub(crate) mod rules;
mod standing;
mod store;
pub(crate) mod timekeeper;
mod vouch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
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
pub use links::LinkFault;
pub(crate) use links::{Links, run as test_links};
pub(crate) use manager::run as manage;
pub use messages::{Member, MembersError, Role};
pub(crate) use messages::{MembersReply, MembersRequest};
pub use removal::RemovalNotice;
pub(crate) use removal::run as watch_for_removal;
pub use rules::Voting;
pub(crate) use rules::VotingRules;
pub use standing::Standing;
pub(crate) use timekeeper::run as keep_time;

use crate::connection::Connector;
use crate::network::SpareConnections;
use crate::options::Timings;
use crate::state_machine::{RaftHandle, View};
use crate::status::Leadership;
use crate::types::{NodeAddress, TypeConfig};
use clock::ClusterClock;
use progress::Progress;
use rules::{LeaderView, Peer};

/// The handles and state that the membership tasks and request handlers share.
pub(crate) struct Members {
    pub raft: RaftHandle,
    pub view: View,
    pub connector: Connector,
    pub clock: Arc<ClusterClock>,
    pub tasks: TaskBoard,
    pub leadership: watch::Receiver<Leadership>,
    pub timings: Timings,
    pub rules: VotingRules,
    /// This node's name and address.
    pub me: NodeAddress,
    /// When this node last heard from a leader.
    pub leader_contact: watch::Receiver<Instant>,
    pub leader_links: elections::LeaderLinks,
    pub links: Links,
    pub spares: SpareConnections,
    /// How long the last proof of a sync took.
    pub sync_time: Mutex<Duration>,
    /// While this is set, this node sends neither heartbeats nor entries.
    pub is_muted: Arc<AtomicBool>,
    /// Set once this node knows that it was removed.
    pub removed: watch::Sender<Option<RemovalNotice>>,
    pub observations: Mutex<TermObservations>,
    /// The ids and names of unknown callers that another member has confirmed as members. The lock is held
    /// while the other members are asked, so only one such query runs at a time.
    pub confirmed_callers: tokio::sync::Mutex<BTreeSet<(u64, String)>>,
    /// Signs certificates for admitted nodes. Set only if this node has the CA's key.
    pub signer: OnceLock<Signer>,
    /// The addresses of other nodes in this node's configuration. Through them, members find each other even
    /// if all their recorded addresses are out of date.
    pub seeds: Vec<String>,
    pub data_dir: PathBuf,
    /// Detects a second process that runs as the same node, for example on a cloned machine.
    pub processes: Processes,
    /// Notified when a member announces a new address. This node then announces its own, which may be new as
    /// well.
    pub has_new_address: Notify,
}

/// What this node has observed about the members. Reset when the node leads in a new term.
#[derive(Debug, Default)]
pub(crate) struct TermObservations {
    term: u64,
    /// When this leader first saw each member in the membership.
    first_seen: BTreeMap<u64, Instant>,
    progress: BTreeMap<u64, Progress>,
    /// See [`crate::Store::set_stalled_members`].
    stalled: BTreeSet<NodeId>,
    /// Since when each member has been reachable and caught up.
    caught_up_since: BTreeMap<u64, Instant>,
    /// A term whose leader reported that it has no quorum. See [`crate::Store::set_quorumless_term`].
    quorumless_term: Option<u64>,
}

impl Members {
    /// Returns this node's id.
    fn id(&self) -> u64 {
        self.connector.from
    }

    fn observations(&self) -> MutexGuard<'_, TermObservations> {
        self.observations.lock()
    }

    /// Returns this node's voting rules, combined with the cluster's settings.
    fn effective_rules(&self) -> VotingRules {
        self.rules.with_cluster_settings(&self.view.current().state)
    }

    fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// Copies the addresses of Raft's membership into the address book.
    fn update_addresses(&self) {
        self.connector.addresses.set_recorded(self.metrics().membership_config.nodes());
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
            let stalled = std::mem::take(&mut observations.stalled);
            *observations =
                TermObservations { term: metrics.current_term, stalled, ..TermObservations::default() };
        }

        let membership = &metrics.membership_config;
        let committed = metrics.local_committed.map_or(0, |id| id.index);
        let mut peers = BTreeMap::new();
        for (id, address) in membership.nodes() {
            let first_seen = *observations.first_seen.entry(*id).or_insert(now);
            let mut peer = peer_from_metrics(*id, address, &metrics, now.duration_since(first_seen));
            if *id == me {
                peer.silent_for = Duration::ZERO;
                peer.behind = 0;
            }

            let progress = observations.progress.entry(*id).or_insert(Progress::new(committed, now));
            let delay = progress.update(replicated_index(&metrics, *id), committed, now);
            peer.keeps_up = delay.is_some_and(|delay| delay <= self.rules.settle)
                && !observations.stalled.contains(&NodeId(*id));

            let removal = state.removed.get(&NodeId(*id));
            peer.knows_removal =
                removal.is_some_and(|removal| replicated_index(&metrics, *id) >= removal.index);

            if rules::is_caught_up(&peer, &self.rules) {
                let since = *observations.caught_up_since.entry(*id).or_insert(now);
                peer.caught_up_for = now.duration_since(since);
            } else {
                observations.caught_up_since.remove(id);
            }
            peers.insert(*id, peer);
        }

        // Forget the nodes that have left.
        observations.first_seen.retain(|id, _| peers.contains_key(id));
        observations.progress.retain(|id, _| peers.contains_key(id));
        observations.caught_up_since.retain(|id, _| peers.contains_key(id));

        let observed = LeaderView {
            me,
            configs: membership.get_joint_config().clone(),
            settled: is_settled(&metrics.committed_membership_config, membership),
            admitted: self.admitted_outside(&peers.keys().copied().collect()),
            announced_addresses: self.announced_addresses(),
            removed: peers.keys().copied().filter(|id| state.removed.contains(&NodeId(*id))).collect(),
            peers,
        };
        Some((observed, *membership.log_id()))
    }

    /// Returns the addresses that members have announced, plus this node's own address.
    fn announced_addresses(&self) -> BTreeMap<u64, String> {
        let mut announced_addresses = self.connector.addresses.announced();
        announced_addresses.insert(self.id(), self.me.cluster_addr.clone());
        announced_addresses
    }

    /// Returns the admitted nodes that are not among `members`, the ids in Raft's membership.
    fn admitted_outside(&self, members: &BTreeSet<u64>) -> BTreeMap<u64, NodeAddress> {
        let state = self.view.current().state.clone();
        let address = |admission: &domain::Admission| NodeAddress {
            name: admission.name.to_string(),
            cluster_addr: admission.cluster_addr.clone(),
        };
        let outside = state.admitted.iter().filter(|(id, _)| !members.contains(&id.0));
        outside.map(|(id, admission)| (id.0, address(admission))).collect()
    }
}

/// Whether the membership that is in effect is also committed.
fn is_settled(
    committed: &StoredMembershipOf<TypeConfig>,
    effective: &StoredMembershipOf<TypeConfig>,
) -> bool {
    committed.log_id() == effective.log_id()
}

/// Returns the index of the last entry that the leader knows the member to have, or 0.
fn replicated_index(metrics: &RaftMetrics<TypeConfig>, id: u64) -> u64 {
    let last = metrics.replication.as_ref().and_then(|by_member| by_member.get(&id).copied().flatten());
    last.map_or(0, |last| last.index)
}

/// Fills in what Raft's metrics say about a member. `known_for` is the time since this leader first saw the
/// member. If the member has never answered, it counts as silent for that long.
fn peer_from_metrics(
    id: u64,
    address: &NodeAddress,
    metrics: &RaftMetrics<TypeConfig>,
    known_for: Duration,
) -> Peer {
    let last_answer = metrics.heartbeat.as_ref().and_then(|by_member| by_member.get(&id).copied().flatten());
    let silent_for = last_answer.map_or(known_for, |at| openraft::Instant::elapsed(&at.into_inner()));
    let behind = metrics.last_log_index.unwrap_or(0).saturating_sub(replicated_index(metrics, id));

    Peer {
        address: address.clone(),
        silent_for,
        has_answered: last_answer.is_some(),
        behind,
        keeps_up: false,
        caught_up_for: Duration::ZERO,
        knows_removal: false,
    }
}
