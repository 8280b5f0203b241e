//! Handles membership requests. Most can be answered only by the leader, so other nodes forward them.

use std::sync::Arc;

use cluster_state::Denial;
use domain::{NodeId, NodeName, Reply, Right};
use state_machine::Command;
use tokio::time::Instant;

use super::rules::{LeaderView, Peer, removal_objection};
use super::{Member, Members, MembersError, MembersReply, MembersRequest, Role};
use crate::authorization::{Bearer, CommandOrigin};
use crate::connection::{CallError, Connection};
use crate::disk_space::Space;
use crate::proposer;
use crate::status::Leadership;
use crate::wire::{ProposalResult, Request, Response};

/// Whether a list of members has each member's lag and time since last contact.
#[derive(Clone, Copy)]
enum Progress {
    Include,
    Omit,
}

impl Members {
    /// Answers a membership request from another node. `bearer` is the user's token, if the node acts for a
    /// user.
    pub(crate) async fn answer(
        &self,
        request: MembersRequest,
        from: u64,
        bearer: Option<&Bearer>,
    ) -> MembersReply {
        let is_member = self.metrics().membership_config.membership().get_node(&from).is_some();
        let refused = |what: &str, why: String| {
            MembersReply::Failed(MembersError::Refused { what: what.to_owned(), why })
        };

        match request {
            // `Server::answer` handles these two itself. They get here only if they came with a user's token,
            // which is wrong.
            MembersRequest::Standing { .. } | MembersRequest::ConfirmCopy => {
                refused("cannot answer", "a node asks this for itself, without a token".to_owned())
            }
            _ if !is_member => refused("cannot answer", "only members may ask about members".to_owned()),
            MembersRequest::Sign { node, csr_pem } => match self.sign(node, &csr_pem).await {
                Ok((certificate, ca)) => MembersReply::Signed { certificate, ca },
                Err(error) => MembersReply::Failed(error),
            },
            MembersRequest::List => {
                self.answer_as_leader(request, bearer).await.unwrap_or_else(MembersReply::Failed)
            }
            MembersRequest::Remove(_) | MembersRequest::TransferLeader(_) => match self.may_change(bearer) {
                Ok(()) => self.answer_as_leader(request, bearer).await.unwrap_or_else(MembersReply::Failed),
                // A stale state may lack the token. `Unavailable` makes the sender retry.
                Err(_) if !crate::proposer::is_up_to_date_leader(&self.raft) => {
                    MembersReply::Failed(MembersError::Unavailable)
                }
                Err(denial) => refused("cannot change the members", denial.to_string()),
            },
        }
    }

    /// Checks that the token may manage nodes.
    fn may_change(&self, bearer: Option<&Bearer>) -> Result<(), Denial> {
        let bearer = bearer.ok_or(Denial::NoToken(Right::Admin))?;
        let state = &self.view.current().state;

        let (token, _) = state.find_token(&bearer.hash()).ok_or(Denial::UnknownToken)?;
        state.token_allows(token, Right::Admin, domain::Subject::Operations)
    }

    /// Asks the leader for a membership change, with a user's token or on this node's own behalf. Retries on
    /// `Unavailable` until the proposal timeout, because a leader may be elected soon.
    pub(crate) async fn request_change(
        &self,
        request: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
        let deadline = Instant::now() + self.timings.propose;
        let mut leadership = self.leadership.clone();

        loop {
            let current = leadership.borrow_and_update().clone();
            match self.ask_leader(current, request.clone(), bearer).await {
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
        request: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
        if leadership.is_me {
            return self.answer_as_leader(request, bearer).await;
        }
        let Some((leader, address)) = leadership.leader else { return Err(MembersError::Unavailable) };

        let changes_members = !matches!(request, MembersRequest::List);
        let mut connection = Connection::new(self.connector.clone(), leader, address);
        let message = match bearer {
            Some(bearer) => Request::MembersFor(bearer.clone(), request),
            None => Request::Members(request),
        };

        match connection.call(&message, self.timings.propose).await {
            Ok(Response::Members(MembersReply::Failed(error))) => Err(error),
            Ok(Response::Members(reply)) => Ok(reply),
            Ok(other) => {
                tracing::warn!(?other, "unexpected response of the leader to a request about members");
                Err(MembersError::Unavailable)
            }
            Err(CallError::NoAnswer(_)) if changes_members => Err(MembersError::Unknown),
            Err(_) => Err(MembersError::Unavailable),
        }
    }

    async fn answer_as_leader(
        &self,
        request: MembersRequest,
        bearer: Option<&Bearer>,
    ) -> Result<MembersReply, MembersError> {
        match request {
            MembersRequest::List => Ok(MembersReply::Members(self.list_with_progress())),
            MembersRequest::Remove(node) => self.remove(node, bearer).await.map(|()| MembersReply::Done),
            MembersRequest::TransferLeader(to) => self.hand_over(to).await.map(MembersReply::Leader),
            // No caller passes these requests: any member answers them, not only the leader.
            MembersRequest::Standing { .. } | MembersRequest::Sign { .. } | MembersRequest::ConfirmCopy => {
                Err(MembersError::Unavailable)
            }
        }
    }

    /// Lists the members that this node knows, sorted by role and name.
    pub(crate) fn list(&self) -> Vec<Member> {
        self.build_list(Progress::Omit)
    }

    /// Like [`Self::list`]. If this node leads, also includes each member's lag and time since last contact.
    pub(crate) fn list_with_progress(&self) -> Vec<Member> {
        self.build_list(Progress::Include)
    }

    fn build_list(&self, progress: Progress) -> Vec<Member> {
        let metrics = self.metrics();
        let state = self.view.current().state.clone();
        let observed = match progress {
            Progress::Include => self.leader_view().map(|(observed, _)| observed),
            Progress::Omit => None,
        };
        let membership = &metrics.membership_config;
        let voters: Vec<u64> = membership.voter_ids().collect();

        let mut members: Vec<Member> = Vec::new();
        for (id, address) in membership.nodes() {
            let role = if metrics.current_leader == Some(*id) {
                Role::Leader
            } else if voters.contains(id) {
                Role::Voter
            } else {
                Role::Learner
            };
            let peer = observed.as_ref().and_then(|observed| observed.peers.get(id));
            members.push(Member {
                id: NodeId(*id),
                name: address.name.clone(),
                cluster_addr: self
                    .connector
                    .addresses
                    .find(*id)
                    .unwrap_or_else(|| address.cluster_addr.clone()),
                role,
                leaving: state.removed.contains(&NodeId(*id)),
                behind: peer.map(|peer| peer.behind),
                silent: peer.map(|peer| peer.silent_for),
            });
        }

        let in_raft = members.iter().map(|member| member.id.0).collect();
        members.extend(self.admitted_outside(&in_raft).into_iter().map(|(id, address)| Member {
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
    /// Without the wait, a member that has just stopped would still look reachable. Returns None if this node
    /// does not lead.
    async fn await_fresh_view(&self, except: NodeId) -> Option<LeaderView> {
        let began = Instant::now();
        loop {
            let (observed, _) = self.leader_view()?;

            // An undecided member has not answered since the wait began, but still counts as reachable.
            let is_undecided = |peer: &Peer| {
                peer.silent_for > began.elapsed() && peer.silent_for <= self.rules.reachable_within
            };
            if !observed.peers.iter().any(|(id, peer)| *id != except.0 && is_undecided(peer)) {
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
        // A founding node that has not registered yet has its name only in Raft's membership.
        let raft_name =
            || observed.peers.get(&node.0).and_then(|peer| peer.address.name.parse::<NodeName>().ok());
        let name =
            state.member_name(node).cloned().or_else(raft_name).ok_or(MembersError::NotFound { node })?;
        if let Some(why) = removal_objection(&observed, &self.effective_rules(), node.0) {
            return Err(refused(why));
        }

        let command = Command::from(state_machine::RemoveMember { node, name });
        // Time out before the node that forwarded the request does, so that it still receives the result.
        let deadline = Instant::now() + self.timings.propose * 9 / 10;
        let groups = vec![(bearer.cloned(), vec![Arc::new(command)])];
        // A removal is not refused for lack of disk space.
        let space = Space::Enough;
        let answers = proposer::write(
            &self.raft,
            &self.view,
            &self.clock,
            space,
            CommandOrigin::Here,
            groups,
            deadline,
        )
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
