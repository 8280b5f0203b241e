//! Brings a node out of quarantine: queries the other voters, adopts their term, and waits for the missing
//! entries.
//!
//! A node is in *quarantine* while its log may lack entries or a vote that it has acknowledged. The other
//! nodes' highest term and latest entry are the *target* that it must reach to be safe again.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use openraft::alias::VoteOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;

use super::rules::{RecoveryTarget, VoterStatus, needed_learners, recovery_target};
use super::{Quarantine, Stage};
use crate::LogStore;
use crate::connection::Connection;
use crate::log::LogDoubt;
use crate::members::{Members, MembersReply, MembersRequest, Role};
use crate::types::{NodeAddress, TypeConfig};
use crate::wire::{Request, Response};

/// A placeholder candidate id. It cannot collide with a real node, because node ids have only 63 bits.
const NO_NODE: u64 = u64::MAX;
/// The quarantine error is logged again after this many election timeouts.
const REMINDER_ELECTION_TIMEOUTS: u32 = 50;

/// Builds a dummy pre-vote that queries a node's status. It has no side effects, and every release answers it
/// with the node's vote and last log id.
pub(crate) fn status_query() -> VoteRequest<TypeConfig> {
    VoteRequest::new(VoteOf::<TypeConfig>::new(0, NO_NODE), None)
}

pub(crate) fn is_status_query(request: &VoteRequest<TypeConfig>) -> bool {
    request.vote == status_query().vote
}

/// Runs until the quarantine has ended.
pub(crate) async fn run(quarantine: Quarantine, doubt: LogDoubt, members: Arc<Members>, log: LogStore) {
    let remind = async {
        loop {
            if let Some(why) = quarantine.explain(members.has_moved()) {
                tracing::error!("{why}");
            }
            tokio::time::sleep(members.timings.election * REMINDER_ELECTION_TIMEOUTS).await;
        }
    };

    // `remind` never ends. It repeats the error in the log for as long as the inquiry takes.
    let inquiry = Inquiry { quarantine: &quarantine, members: &members, log: &log };
    tokio::select! {
        biased;
        () = remind => {}
        ended = inquiry.run(doubt) => match ended {
            Ok(()) => tracing::warn!("the log is complete again: this node has left its quarantine"),
            Err(error) => tracing::error!(%error, "failed to end the quarantine; start this node again"),
        },
    }
}

struct Inquiry<'a> {
    quarantine: &'a Quarantine,
    members: &'a Members,
    log: &'a LogStore,
}

impl Inquiry<'_> {
    async fn run(&self, doubt: LogDoubt) -> io::Result<()> {
        let timings = self.members.timings;

        // This node may have cast a vote and lost the record. Wait until that election must have ended.
        tokio::time::sleep(timings.election).await;
        let target = self.find_target().await;
        self.adopt_term(target.term).await?;

        let needed = target.last.max(doubt.last_known_entry());
        self.quarantine.enter(Stage::CatchingUp(needed));
        while self.log.last() < needed {
            tokio::time::sleep(timings.heartbeat).await;
        }

        self.log.clear_doubt().await?;
        self.quarantine.end();
        Ok(())
    }

    /// Asks the other nodes for their term and last entry, until enough of them have answered.
    async fn find_target(&self) -> RecoveryTarget {
        let me = self.members.connector.from;
        let own_membership = Arc::clone(&self.members.raft.metrics().borrow_watched().membership_config);
        // The nodes to ask. `voters_known_to` adds the voters that this node's own log does not know.
        let mut nodes: BTreeMap<_, _> =
            own_membership.nodes().map(|(id, node)| (*id, node.clone())).collect();

        loop {
            let others = nodes.iter().filter(|(id, _)| **id != me);
            let asks = others.map(|(id, node)| async move { Some((*id, self.ask_status(*id, node).await?)) });
            let answers: BTreeMap<_, _> =
                futures::future::join_all(asks).await.into_iter().flatten().collect();

            // The lost entries may have changed the voters, so use the voter list of the most complete log.
            let most_complete = answers.iter().max_by_key(|(_, answer)| answer.last);
            let ahead_of_me = most_complete.filter(|(_, answer)| answer.last > self.log.last());
            let voters = match ahead_of_me {
                Some((id, _)) => self.voters_known_to(*id, &mut nodes).await,
                None => Some(own_membership.voter_ids().collect()),
            };

            // None means that the node with the most complete log did not send its voters. The next round
            // asks again.
            if let Some(voters) = voters {
                let learners = needed_learners(me, &voters, nodes.keys().copied());
                let learners_answered = learners.iter().all(|id| answers.contains_key(id));
                if learners_answered && let Some(target) = recovery_target(me, &voters, &answers) {
                    return target;
                }

                let unanswered =
                    voters.iter().chain(&learners).filter(|id| **id != me && !answers.contains_key(id));
                let names = unanswered.filter_map(|id| nodes.get(id)).map(|node| node.name.clone());
                self.quarantine.enter(Stage::Asking(names.collect()));
            }

            tokio::time::sleep(self.members.timings.election).await;
        }
    }

    /// Sends one request on a new link. Returns None after any error.
    async fn call(&self, id: u64, node: &NodeAddress, request: &Request) -> Option<Response> {
        let connector = &self.members.connector;
        Connection::new(connector.clone(), id, node.clone())
            .call(request, connector.connect_timeout)
            .await
            .ok()
    }

    async fn ask_status(&self, id: u64, node: &NodeAddress) -> Option<VoterStatus> {
        let (response, is_healthy) = match self.call(id, node, &Request::PreVote(status_query())).await? {
            Response::Vote(response) => (response, true),
            Response::InQuarantine(response) => (response, false),
            _ => return None,
        };
        Some(VoterStatus { vote: response.vote, last: response.last_log_id, is_healthy })
    }

    /// Asks a node for the voters, and adds them to `nodes`.
    async fn voters_known_to(
        &self,
        id: u64,
        nodes: &mut BTreeMap<u64, NodeAddress>,
    ) -> Option<BTreeSet<u64>> {
        let response = self.call(id, nodes.get(&id)?, &Request::Members(MembersRequest::List)).await?;
        let Response::Members(MembersReply::Members(members)) = response else { return None };

        let mut voters = BTreeSet::new();
        let voting = members.into_iter().filter(|member| matches!(member.role, Role::Leader | Role::Voter));
        for member in voting {
            voters.insert(member.id.0);
            nodes.insert(member.id.0, NodeAddress { name: member.name, cluster_addr: member.cluster_addr });
        }
        Some(voters)
    }

    /// Raises this node's term to `term` by voting for a placeholder, unless the node has already voted in
    /// it. Raft then rejects leaders of earlier terms and candidates of this term.
    async fn adopt_term(&self, term: u64) -> io::Result<()> {
        loop {
            let request = VoteRequest::new(VoteOf::<TypeConfig>::new(term, NO_NODE), self.log.last());
            let response = self.members.raft.vote(request).await.map_err(io::Error::other)?;
            if response.vote.leader_id.term >= term {
                return Ok(());
            }
            // Raft rejects the vote until the last known leader's lease expires, so retry.
            tokio::time::sleep(self.members.timings.heartbeat).await;
        }
    }
}
