//! The requests about members that nodes send each other, and the replies. Most of them only the leader can
//! answer.

use std::sync::Arc;

use domain::{Command, Denial, NodeId, NodeName, Reply, Right};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::rules::{Peer, Seen, why_not_remove};
use super::standing::Standing;
use super::{Member, Members, MembersError, Role};
use crate::asked::{Bearer, Source};
use crate::connection::Connection;
use crate::proposer;
use crate::space::Space;
use crate::store::Leadership;
use crate::wire::{Proposed, Request, Response};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Ask {
    List,
    /// Remove a member forever.
    Remove(NodeId),
    /// Hand over leadership to this node, or to the voter with the most complete log.
    TransferLeader(Option<NodeId>),
    /// Ask whether the sender is a member, and report its current address.
    Standing {
        cluster_addr: String,
    },
    /// Sign a certificate for an admitted node, if possible.
    Sign {
        node: NodeId,
        csr_pem: String,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Told {
    Members(Vec<Member>),
    Done,
    /// The new leader.
    Leader(NodeId),
    Standing(Standing),
    Failed(MembersError),
    /// The node's certificate and those of the CA, in PEM.
    Signed {
        certificate: String,
        ca: String,
    },
}

impl Members {
    /// Answers a request of another node, which may act for a person.
    pub(crate) async fn answer(&self, ask: Ask, from: u64, bearer: Option<&Bearer>) -> Told {
        let is_member = self.metrics().membership_config.membership().get_node(&from).is_some();
        let refused =
            |what: &str, why: String| Told::Failed(MembersError::Refused { what: what.to_owned(), why });
        match ask {
            Ask::Standing { cluster_addr } => Told::Standing(self.standing_of(from, &cluster_addr)),
            _ if !is_member => refused("cannot answer", "only members may ask about members".to_owned()),
            Ask::Sign { node, csr_pem } => match self.sign(node, &csr_pem).await {
                Ok((certificate, ca)) => Told::Signed { certificate, ca },
                Err(error) => Told::Failed(error),
            },
            Ask::List => self.lead(ask, bearer).await.unwrap_or_else(Told::Failed),
            Ask::Remove(_) | Ask::TransferLeader(_) => match self.may_change(bearer) {
                Ok(()) => self.lead(ask, bearer).await.unwrap_or_else(Told::Failed),
                // The asking node does not know yet that it has to send the token.
                Err(Denial::NoToken(_)) => Told::Failed(MembersError::Unavailable),
                Err(denial) => refused("cannot change the members", denial.to_string()),
            },
        }
    }

    /// Whether the holder of this token may change members. Nodes of release 0.1 send no token.
    fn may_change(&self, bearer: Option<&Bearer>) -> Result<(), Denial> {
        let state = &self.view.current().state;
        match bearer {
            None if !state.names_persons() => Ok(()),
            None => Err(Denial::NoToken(Right::Admin)),
            Some(bearer) => {
                let (token, _) = state.find_token(&bearer.hash()).ok_or(Denial::UnknownToken)?;
                state.token_allows(token, Right::Admin)
            }
        }
    }

    /// Asks the leader for a change, on behalf of the holder of a token or of this node itself. While nothing
    /// was changed, asks again: another node may lead soon, or this node may not know yet that the leader
    /// wants a token.
    pub(crate) async fn ask_for_change(
        &self,
        ask: Ask,
        bearer: Option<&Bearer>,
    ) -> Result<Told, MembersError> {
        let deadline = Instant::now() + self.timings.propose;
        let mut leadership = self.leadership.clone();
        loop {
            let current = leadership.borrow_and_update().clone();
            match self.ask_leader(current, ask.clone(), bearer).await {
                Err(MembersError::Unavailable) if Instant::now() < deadline => {
                    proposer::wait_for_leader(&mut leadership, deadline).await;
                }
                answer => return answer,
            }
        }
    }

    /// Asks the leader once.
    pub(super) async fn ask_leader(
        &self,
        leadership: Leadership,
        ask: Ask,
        bearer: Option<&Bearer>,
    ) -> Result<Told, MembersError> {
        let (leader, address) = match (leadership.leader, leadership.is_me) {
            (_, true) => return self.lead(ask, bearer).await,
            (Some(leader), false) => leader,
            (None, false) => return Err(MembersError::Unavailable),
        };
        let changes = !matches!(ask, Ask::List);
        let mut connection = Connection::new(self.caller.clone(), leader, address);
        let request = match bearer.filter(|_| self.view.current().state.names_persons()) {
            Some(bearer) => Request::MembersFor(bearer.clone(), ask),
            None => Request::Members(ask),
        };
        match connection.call(&request, self.timings.propose).await {
            Ok(Response::Members(Told::Failed(error))) => Err(error),
            Ok(Response::Members(told)) => Ok(told),
            Ok(other) => {
                tracing::warn!(?other, "unexpected response of the leader to a request about members");
                Err(MembersError::Unavailable)
            }
            Err(crate::connection::CallError::NoAnswer(_)) if changes => Err(MembersError::Unknown),
            Err(_) => Err(MembersError::Unavailable),
        }
    }

    async fn lead(&self, ask: Ask, bearer: Option<&Bearer>) -> Result<Told, MembersError> {
        match ask {
            Ask::List => Ok(Told::Members(self.list(true))),
            Ask::Remove(node) => self.remove(node, bearer).await.map(|()| Told::Done),
            Ask::TransferLeader(to) => self.hand_over(to).await.map(Told::Leader),
            Ask::Standing { .. } | Ask::Sign { .. } => Err(MembersError::Unavailable),
        }
    }

    /// All members as this node knows them. With `as_leader`, a leader adds what only it knows.
    pub(crate) fn list(&self, as_leader: bool) -> Vec<Member> {
        let (metrics, state) = (self.metrics(), self.view.current().state.clone());
        let seen = if as_leader { self.look().map(|(seen, _)| seen) } else { None };
        let membership = &metrics.membership_config;
        let voters: Vec<u64> = membership.voter_ids().collect();
        let mut members: Vec<Member> = Vec::new();
        for (id, address) in membership.nodes() {
            let role = match (metrics.current_leader == Some(*id), voters.contains(id)) {
                (true, _) => Role::Leader,
                (false, true) => Role::Voter,
                (false, false) => Role::Learner,
            };
            let peer = seen.as_ref().and_then(|seen| seen.peers.get(id));
            members.push(Member {
                id: NodeId(*id),
                name: address.name.clone(),
                cluster_addr: self.caller.book.find(*id).unwrap_or_else(|| address.cluster_addr.clone()),
                role,
                leaving: state.removed.contains(&NodeId(*id)),
                behind: peer.map(|peer| peer.behind),
                silent: peer.map(|peer| peer.silent),
            });
        }
        let known = members.iter().map(|member| member.id.0).collect();
        members.extend(self.admitted(&known).into_iter().map(|(id, address)| Member {
            id: NodeId(id),
            name: address.name,
            cluster_addr: address.cluster_addr,
            role: Role::Admitted,
            leaving: false,
            behind: None,
            silent: None,
        }));
        members.sort_by(|a, b| (a.role, &a.name).cmp(&(b.role, &b.name)));
        members
    }

    /// Waits until each other member has answered again, or counts as unreachable. One that has stopped a moment ago
    /// still looks reachable.
    async fn roll_call(&self, except: NodeId) -> Option<Seen> {
        let began = Instant::now();
        loop {
            let (seen, _) = self.look()?;
            let is_open =
                |peer: &Peer| peer.silent > began.elapsed() && peer.silent <= self.rules.heard_within;
            if !seen.peers.iter().any(|(id, peer)| *id != except.0 && is_open(peer)) {
                return Some(seen);
            }
            tokio::time::sleep(self.timings.heartbeat / 2).await;
        }
    }

    /// Removes a member if the others are a safe majority without it. This only records the removal in the
    /// log; the manager of the current leader carries it out.
    pub(super) async fn remove(&self, node: NodeId, bearer: Option<&Bearer>) -> Result<(), MembersError> {
        let seen = self.roll_call(node).await.ok_or(MembersError::Unavailable)?;
        let state = self.view.current().state.clone();
        if state.removed.contains(&node) {
            return Ok(());
        }
        let refused = |why| MembersError::Refused { what: format!("cannot remove node {node}"), why };
        let of_raft = || seen.peers.get(&node.0).and_then(|peer| peer.address.name.parse::<NodeName>().ok());
        let name =
            state.member_name(node).cloned().or_else(of_raft).ok_or(MembersError::NotFound { node })?;
        if let Some(why) = why_not_remove(&seen, &self.rules_in_force(), node.0) {
            return Err(refused(why));
        }
        let command = Command::RemoveMember { node, name };
        let deadline = Instant::now() + self.timings.propose * 9 / 10;
        let (view, clock) = (&self.view, &*self.clock);
        let asked = (Source::Here, vec![(bearer.cloned(), vec![Arc::new(command)])]);
        let answers = proposer::write(&self.raft, view, clock, Space::Enough, asked, deadline).await;
        match answers.into_iter().next() {
            Some(Proposed::Committed { reply: Reply::Refused(refusal), .. }) => {
                Err(refused(refusal.to_string()))
            }
            Some(Proposed::Committed { .. }) => Ok(()),
            Some(Proposed::NotLeader | Proposed::NoSpace) => Err(MembersError::Unavailable),
            Some(Proposed::NotYet { needed, release }) => {
                Err(refused(format!("this needs release {needed} on every node, but one has {release}")))
            }
            Some(Proposed::Denied(why)) => Err(refused(why)),
            Some(Proposed::Unknown) | None => Err(MembersError::Unknown),
        }
    }
}
