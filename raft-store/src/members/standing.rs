//! Asks and answers the question "am I still a member?". The answer is the node's *standing*.
//!
//! The question carries the asker's current address. It is sent to the known members, and to the *seeds*,
//! which are the addresses of other nodes in this node's configuration. So members find each other again
//! after some of them, or all, have moved.
//!
//! Two processes can run as the same node, for example after its machine was cloned. The one that already
//! answers at the node's known address is the *first process*. The other one is a *copy*, and must end.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, NodeId};
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;

use super::copies::Objection;
use super::messages::MembershipStatus;
use super::{AddressBook, JoinTicket, JoinedCluster, Members, MembersReply, MembersRequest};
use crate::connection::{Connection, Connector, unexpected};
use crate::disk::LocalDisk;
use crate::state_machine::View;
use crate::store::Store;
use crate::transport::Transport;
use crate::wire::{self, Hello, Request, Response};

/// How long `troupe join` waits for each step of a question.
const JOIN_STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// Why this process must end.
pub(super) enum Dismissal {
    /// Holds the node's former name.
    Removed(String),
    /// Holds the address of the first process.
    Copy(String),
}

/// What a cluster says about the node id and certificate that a machine has on its disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    Member,
    Removed,
    /// Another process runs with this identity.
    Copy,
    /// The cluster has no record of it, as after a restore from an earlier backup.
    Stranger,
    /// No member was reached.
    NoAnswer,
}

/// Asks the node at `addr` for the caller's status, and announces `own_addr` unless it is empty. Returns that
/// node's name and its answer.
async fn ask_status(
    connector: &Connector,
    addr: &str,
    own_addr: &str,
) -> io::Result<(String, MembershipStatus)> {
    let mut link = connector.open(addr, None).await?;
    let exchange = async {
        let standing = MembersRequest::Standing { cluster_addr: own_addr.to_owned() };
        wire::send(&mut link.stream, &Request::Members(standing)).await?;
        wire::receive(&mut link.stream).await
    };
    // Allow twice the timeout: before it answers, the other node calls this node's earlier address to look
    // for a copy.
    let status = match tokio::time::timeout(connector.connect_timeout * 2, exchange).await?? {
        Response::Members(MembersReply::Standing(status)) => status,
        other => return Err(unexpected(other)),
    };

    if matches!(status, MembershipStatus::Copy(_)) {
        let confirm = async {
            wire::send(&mut link.stream, &Request::Members(MembersRequest::ConfirmCopy)).await?;
            wire::receive::<Response>(&mut link.stream).await
        };
        // The confirmation only lets the other node report the copy. The status holds even if it fails.
        drop(tokio::time::timeout(connector.connect_timeout, confirm).await);
    }

    Ok((link.peer, status))
}

impl Members {
    /// Announces this node's address to every node that may be a member, and asks each whether this process
    /// must end. Allows this node's start as soon as another member answers that it is a member.
    ///
    /// `addresses_from_others` holds the members' addresses as the other members know them. It is refreshed
    /// only while this node is cut off, so the caller keeps it from one call to the next.
    pub(super) async fn announce_and_ask_if_dismissed(
        &self,
        addresses_from_others: &mut BTreeSet<String>,
    ) -> Option<Dismissal> {
        // Believe the answer "you are a copy" only before this process was allowed to start, or while it is
        // cut off. A single member's answer must not end a process that works with the leader.
        let may_be_copy = !self.processes.counts_as_first() || self.is_cut_off();
        if self.is_cut_off() {
            *addresses_from_others = self.addresses_known_to_others().await;
        }
        self.update_addresses();

        // Include this node's own addresses: if this process is a copy, the first one answers there.
        let mut addresses = BTreeSet::from([self.me.cluster_addr.clone()]);
        addresses.extend(self.list().into_iter().map(|member| member.cluster_addr));
        addresses.extend(self.seeds.iter().chain(addresses_from_others.iter()).cloned());

        let asks = addresses.iter().map(|addr| async move {
            let answer = ask_status(&self.connector, addr, &self.me.cluster_addr).await;
            answer.inspect_err(|error| tracing::debug!(addr, %error, "failed to ask for this node's status"))
        });

        let mut answers = FuturesUnordered::from_iter(asks);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((_, MembershipStatus::Removed(name))) => return Some(Dismissal::Removed(name)),
                Ok((_, MembershipStatus::Copy(first_addr))) if may_be_copy => {
                    return Some(Dismissal::Copy(first_addr));
                }
                // One other member's confirmation lets the node start, so that it does not wait for absent
                // members.
                Ok((name, MembershipStatus::Member)) if name != self.me.name => {
                    self.processes.allow_start_unless_copy()
                }
                _ => {}
            }
        }
        None
    }

    /// Whether Raft's membership has another address for this node than it has now.
    pub(crate) fn has_moved(&self) -> bool {
        let metrics = self.metrics();
        let recorded = metrics.membership_config.membership().get_node(&self.id());
        recorded.is_some_and(|recorded| recorded.cluster_addr != self.me.cluster_addr)
    }

    /// Asks the other members for the addresses that they know. So one seed is enough for all members to find
    /// each other.
    async fn addresses_known_to_others(&self) -> BTreeSet<String> {
        let metrics = self.metrics();
        let others = metrics.membership_config.nodes().filter(|(id, _)| **id != self.id());
        let lists = others.map(|(id, address)| async {
            let mut connection = Connection::new(self.connector.clone(), *id, address.clone());
            match connection
                .call(&Request::Members(MembersRequest::List), self.connector.connect_timeout)
                .await
            {
                Ok(Response::Members(MembersReply::Members(members))) => members,
                _ => Vec::new(),
            }
        });

        let members = join_all(lists).await.into_iter().flatten();
        members.filter(|member| member.id.0 != self.id()).map(|member| member.cluster_addr).collect()
    }

    /// Returns the membership status of an authenticated caller, and records a member's announced address.
    pub(crate) async fn membership_status(&self, hello: &Hello, cluster_addr: &str) -> MembershipStatus {
        let state = self.view.current().state.clone();
        let metrics = self.metrics();
        let votes = metrics.membership_config.voter_ids().any(|id| id == hello.from);
        // A removed node must keep running while it still votes.
        if let Some(removed) = state.removed.get(&NodeId(hello.from)).filter(|_| !votes) {
            return MembershipStatus::Removed(removed.name.to_string());
        }
        if metrics.membership_config.membership().get_node(&hello.from).is_none() {
            return MembershipStatus::Unknown;
        }

        // Whether the caller may give its node a new address.
        let may_move = match self.check_process(hello).await {
            // A boot id tells a node's processes apart. A caller without one is not a node's process.
            Ok(()) => hello.boot.is_some(),
            Err(Objection::Busy(_)) => false,
            Err(Objection::Copy { first_addr }) => return MembershipStatus::Copy(first_addr),
        };

        let is_valid_addr = (1..=domain::limits::MAX_ADDRESS_BYTES).contains(&cluster_addr.len());
        let may_announce = may_move && is_valid_addr && hello.from != self.id();
        if may_announce && self.connector.addresses.announce(hello.from, cluster_addr) {
            self.has_new_address.notify_one();
        }
        MembershipStatus::Member
    }
}

impl Store {
    /// Returns whether the members have recorded another address for this node than it has now.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        self.membership().has_moved()
    }
}

impl JoinTicket {
    /// Asks the members whose addresses are in this join token for the standing of the peer `node`. They
    /// check whether the asker is a copy only if `boot`, the id of the asking process, is set.
    pub async fn standing_of(
        &self,
        node: NodeId,
        boot: Option<BootId>,
        transport: Arc<dyn Transport>,
    ) -> Standing {
        let connector = Connector {
            transport,
            disk: Arc::new(LocalDisk),
            from: node.0,
            boot,
            view: View::empty(),
            addresses: AddressBook::default(),
            joined: JoinedCluster::default(),
            connect_timeout: JOIN_STEP_TIMEOUT,
            guest: true,
        };

        let mut answers =
            FuturesUnordered::from_iter(self.addrs.iter().map(|addr| ask_status(&connector, addr, "")));
        let mut standing = Standing::NoAnswer;
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((_, MembershipStatus::Member)) => return Standing::Member,
                Ok((_, MembershipStatus::Removed(_))) => return Standing::Removed,
                Ok((_, MembershipStatus::Copy(_))) => return Standing::Copy,
                // Keep waiting for other answers, because this member may just be behind.
                Ok((_, MembershipStatus::Unknown)) => standing = Standing::Stranger,
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    standing = Standing::Stranger
                }
                Err(_) => {}
            }
        }
        standing
    }

    /// Returns whether one of the token's members runs, and has a certificate of the token's CA.
    pub async fn is_answered(&self) -> bool {
        let dials =
            self.addrs.iter().map(|addr| transport::join::dial(addr, self.fingerprint, JOIN_STEP_TIMEOUT));
        FuturesUnordered::from_iter(dials).any(|dialled| std::future::ready(dialled.is_ok())).await
    }
}
