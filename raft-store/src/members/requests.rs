//! Handles membership requests. Most can be answered only by the leader, so other nodes forward them.

use std::sync::Arc;

use cluster_state::Denial;
use domain::{NodeId, NodeName, Reply, Right};
use state_machine::Command;

use tokio::time::Instant;

use super::rules::{LeaderView, Peer, removal_objection};

use super::{Member, Members, MembersError, MembersReply, MembersRequest, Role};
use crate::authorization::{Bearer, CommandOrigin};
use crate::connection::Connection;
use crate::disk_space::Space;
use crate::proposer;
use crate::status::Leadership;
use crate::wire::{ProposalResult, Request, Response};

impl Members {
    /// Answers a membership request from another node. `bearer` is the user's token, if the node acts for a
    /// user.
    pub(crate) async fn answer(
        &self,
        ask: MembersRequest,
        from: u64,
        bearer: Option<&Bearer>,
    ) -> MembersReply {
        let is_member = self.metrics().membership_config.membership().get_node(&from).is_some();
        let refused = |what: &str, why: String| {
            MembersReply::Failed(MembersError::Refused { what: what.to_owned(), why })
        };
        match ask {
            MembersRequest::Standing { .. } | MembersRequest::ConfirmCopy => {
                refused("cannot answer", "a node asks this for itself, without a token".to_owned())
            }
            _ if !is_member => refused("cannot answer", "only members may ask about members".to_owned()),
            MembersRequest::Sign { node, csr_pem } => match self.sign(node, &csr_pem).await {
                Ok((certificate, ca)) => MembersReply::Signed { certificate, ca },
                Err(error) => MembersReply::Failed(error),
            },
            MembersRequest::List => {
                self.answer_as_leader(ask, bearer).await.unwrap_or_else(MembersReply::Failed)
            }
            MembersRequest::Remove(_) | MembersRequest::TransferLeader(_) => match self.may_change(bearer) {
                Ok(()) => self.answer_as_leader(ask, bearer).await.unwrap_or_else(MembersReply::Failed),
                // The sender's state is behind, so it did not send the token yet. `Unavailable` makes it
                // retry.
                Err(Denial::NoToken(_)) => MembersReply::Failed(MembersError::Unavailable),
                Err(denial) => refused("cannot change the members", denial.to_string()),
            },
        }
    }

    /// Checks that the token may manage nodes. Allows a missing token while the cluster is at release 0.1,
    /// whose nodes send none.
    fn may_change(&self, bearer: Option<&Bearer>) -> Result<(), Denial> {
        let state = &self.view.current().state;
        match bearer {
            None if !state.forwards_tokens() => Ok(()),
            None => Err(Denial::NoToken(Right::Admin)),
            Some(bearer) => {
                let (token, _) = state.find_token(&bearer.hash()).ok_or(Denial::UnknownToken)?;
                state.token_allows(token, Right::Admin, domain::Subject::Operations)
            }
        }
    }

    /// Asks the leader for a membership change, with a user's token or on this node's own behalf. Retries on
    /// `Unavailable` until the proposal timeout: a leader may be elected soon, or this node may not know yet
    /// that the leader requires the token.
    pub(crate) async fn request_change(
        &self,
        ask: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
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

    /// Sends the request to the leader without retrying, or answers it locally if this node leads.
    pub(super) async fn ask_leader(
        &self,
        leadership: Leadership,
        ask: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
        let (leader, address) = match (leadership.leader, leadership.is_me) {
            (_, true) => return self.answer_as_leader(ask, bearer).await,
            (Some(leader), false) => leader,
            (None, false) => return Err(MembersError::Unavailable),
        };
        let changes = !matches!(ask, MembersRequest::List);
        let mut connection = Connection::new(self.caller.clone(), leader, address);
        let request = match bearer.filter(|_| self.view.current().state.forwards_tokens()) {
            Some(bearer) => Request::MembersFor(bearer.clone(), ask),
            None => Request::Members(ask),
        };
        match connection.call(&request, self.timings.propose).await {
            Ok(Response::Members(MembersReply::Failed(error))) => Err(error),
            Ok(Response::Members(reply)) => Ok(reply),
            Ok(other) => {
                tracing::warn!(?other, "unexpected response of the leader to a request about members");
                Err(MembersError::Unavailable)
            }
            Err(crate::connection::CallError::NoAnswer(_)) if changes => Err(MembersError::Unknown),
            Err(_) => Err(MembersError::Unavailable),
        }
    }

    async fn answer_as_leader(
        &self,
        ask: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
        match ask {
            MembersRequest::List => Ok(MembersReply::Members(self.list(true))),
            MembersRequest::Remove(node) => self.remove(node, bearer).await.map(|()| MembersReply::Done),
            MembersRequest::TransferLeader(to) => self.hand_over(to).await.map(MembersReply::Leader),
            MembersRequest::Standing { .. } | MembersRequest::Sign { .. } | MembersRequest::ConfirmCopy => {
                Err(MembersError::Unavailable)
            }
        }
    }

    /// Lists the members that this node knows. If `as_leader` is set and this node leads, includes each
    /// member's lag and time since last contact.
    pub(crate) fn list(&self, as_leader: bool) -> Vec<Member> {
        let metrics = self.metrics();
        let state = self.view.current().state.clone();
        let observed = if as_leader { self.leader_view().map(|(observed, _)| observed) } else { None };
        let membership = &metrics.membership_config;
        let voters: Vec<u64> = membership.voter_ids().collect();
        let mut members: Vec<Member> = Vec::new();
        for (id, address) in membership.nodes() {
            let role = match (metrics.current_leader == Some(*id), voters.contains(id)) {
                (true, _) => Role::Leader,
                (false, true) => Role::Voter,
                (false, false) => Role::Learner,
            };
            let peer = observed.as_ref().and_then(|observed| observed.peers.get(id));
            members.push(Member {
                id: NodeId(*id),
                name: address.name.clone(),
                cluster_addr: self.caller.addresses.find(*id).unwrap_or_else(|| address.cluster_addr.clone()),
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

    /// Returns the leader's view once every member but `except` has answered again or counts as unreachable.
    /// Without the wait, a member that has just stopped would still look reachable.
    async fn await_fresh_view(&self, except: NodeId) -> Option<LeaderView> {
        let began = Instant::now();
        loop {
            let (observed, _) = self.leader_view()?;
            let is_open =
                |peer: &Peer| peer.silent > began.elapsed() && peer.silent <= self.rules.reachable_within;
            if !observed.peers.iter().any(|(id, peer)| *id != except.0 && is_open(peer)) {
                return Some(observed);
            }
            tokio::time::sleep(self.timings.heartbeat / 2).await;
        }
    }

    /// Commits a member's removal, unless the remaining voters would lack a quorum. The leader's membership
    /// task then takes the member out of Raft.
    pub(super) async fn remove(&self, node: NodeId, bearer: Option<&Bearer>) -> Result<(), MembersError> {
        let observed = self.await_fresh_view(node).await.ok_or(MembersError::Unavailable)?;
        let state = self.view.current().state.clone();
        if state.removed.contains(&node) {
            return Ok(());
        }
        let refused = |why| MembersError::Refused { what: format!("cannot remove node {node}"), why };
        let raft_name =
            || observed.peers.get(&node.0).and_then(|peer| peer.address.name.parse::<NodeName>().ok());
        let name =
            state.member_name(node).cloned().or_else(raft_name).ok_or(MembersError::NotFound { node })?;
        if let Some(why) = removal_objection(&observed, &self.effective_rules(), node.0) {
            return Err(refused(why));
        }
        let command = Command::from(state_machine::RemoveMember { node, name });
        let deadline = Instant::now() + self.timings.propose * 9 / 10;
        let view = &self.view;
        let clock = &*self.clock;
        let groups = vec![(bearer.cloned(), vec![Arc::new(command)])];
        let answers =
            proposer::write(&self.raft, view, clock, Space::Enough, CommandOrigin::Here, groups, deadline)
                .await;
        match answers.into_iter().next() {
            Some(ProposalResult::Committed { reply: Reply::Refused(refusal), .. }) => {
                Err(refused(refusal.to_string()))
            }
            Some(ProposalResult::Committed { .. }) => Ok(()),
            Some(ProposalResult::NotLeader | ProposalResult::NoSpace) => Err(MembersError::Unavailable),
            Some(ProposalResult::NotYet { needed, release }) => {
                Err(refused(format!("this needs release {needed} on every node, but one has {release}")))
            }
            Some(ProposalResult::Denied(why)) => Err(refused(why)),
            Some(ProposalResult::Unknown) | None => Err(MembersError::Unknown),
        }
    }
}
