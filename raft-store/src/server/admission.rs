//! Decides who may open a link. Present members may, each under its own id. Guests may ask for the status of
//! the cluster, and need a token for everything else.
//!
//! Raft's own requests are for members only: whoever can append to the log can do everything.

use std::sync::Arc;

use domain::{Command, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Server;
use crate::authorization::{CommandGroup, CommandOrigin};
use crate::members::MembersRequest;
use crate::metrics::REFUSED_PROPOSALS;
use crate::proposer;
use crate::transport::Channel;
use crate::wire::{Hello, ProposalResult, Request};

/// The requests that a guest may send.
pub(super) fn is_allowed_for_guests(request: &Request) -> bool {
    matches!(
        request,
        Request::Probe
            | Request::Standing
            | Request::Members(MembersRequest::Standing { .. })
            | Request::ProposeFor(_)
    )
}

impl Server {
    /// The reason for refusing a link, if there is one.
    pub(super) async fn refusal_reason(&self, hello: &Hello, link: &Channel) -> Option<String> {
        let (from, peer) = (hello.from, &link.peer);
        let refusal = self.check(hello, peer);
        if refusal.is_some() {
            return refusal;
        }
        // That member may have been replaced by the caller while this node was away.
        let same_name = self.find_member(|id, name| id != from && name == peer);
        if hello.target.is_none() {
            return same_name.map(|(id, name)| identity_mismatch(from, peer, id, &name));
        }
        if self.is_known_member(from, peer) || self.members.is_confirmed_member(from, peer).await {
            return None;
        }
        let who = match same_name {
            Some((id, _)) => format!(
                "you are node {from:016x} with the certificate of {peer}, but {peer} is node {id:016x}"
            ),
            None => format!("{peer}, node {from:016x}, is no member of this cluster"),
        };
        Some(format!(
            "{who} as far as {me} knows. If `troupe cluster members` lists {from:016x}, {me} \
             was away: start a member that it knows, or run `troupe cluster reseed --config FILE` on {me} (if no node \
             leads, run `troupe cluster recover --config FILE` on {peer} first). Otherwise reseed {peer}",
            me = self.me.name
        ))
    }

    /// Finds a wrong cluster, a wrong target, a removed node, or an id that belongs to another member.
    fn check(&self, hello: &Hello, peer: &str) -> Option<String> {
        if let (Some(theirs), Some(ours)) = (hello.cluster, self.members.caller.cluster())
            && theirs != ours
        {
            return Some(format!(
                "you belong to cluster {theirs}, this node to {ours}. After `troupe cluster recover` or `restore`, run \
                 `troupe cluster reseed --config FILE` on each node of the old cluster"
            ));
        }
        if let Some(target) = hello.target.filter(|target| *target != self.me.node) {
            return Some(format!("this is node {:016x}, not node {target:016x}", self.me.node));
        }
        // A node without a log is new. Only the nodes with which it forms a cluster, or the cluster that
        // admitted it, may call it. A call of any other cluster is meant for an earlier node that had a log
        // under this id.
        let is_new = {
            // Release this before the metrics are read again: Raft may be waiting to write them in between.
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_log_index.is_none() && metrics.current_term == 0
        };
        if is_new && hello.cluster.is_some() && hello.target.is_some() && !self.expects_caller(hello.from) {
            return Some(format!(
                "this node, {:016x}, is new and has no log; if it had one it may not come back under its id: \
                 `troupe cluster remove {}`, then there `troupe node --join TOKEN` with an empty data directory",
                self.me.node, self.me.name
            ));
        }
        // A removed node may still ask for its status, and learns of its removal.
        if hello.target.is_some() && self.was_removed(hello.from) {
            return Some(format!("node {:016x} was removed from this cluster", hello.from));
        }
        let other = self.find_member(|id, name| id == hello.from && name != peer);
        other.map(|(id, name)| identity_mismatch(hello.from, peer, id, &name))
    }

    /// The id and name of the first member that matches.
    fn find_member(&self, matches: impl Fn(u64, &str) -> bool) -> Option<(u64, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let state = &self.view.current().state;
        let in_raft = metrics.membership_config.nodes().map(|(id, node)| (*id, node.name.as_str()));
        let admitted = state.admitted.iter().map(|(id, admission)| (id.0, admission.name.as_str()));
        in_raft.chain(admitted).find(|(id, name)| matches(*id, name)).map(|(id, name)| (id, name.to_owned()))
    }

    /// True once the node was removed and has also left Raft's membership.
    pub(super) fn was_removed(&self, node: u64) -> bool {
        let removed = self.view.current().state.removed.contains(&NodeId(node));
        removed && !self.raft.metrics().borrow_watched().membership_config.nodes().any(|(id, _)| *id == node)
    }

    /// Whether this node knows the caller as a member. A node that knows no members yet accepts the callers
    /// it waits for.
    fn is_known_member(&self, from: u64, peer: &str) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let state = &self.view.current().state;
        let in_raft = membership.get_node(&from).is_some_and(|node| node.name == peer);
        let admitted = || state.admitted.get(&NodeId(from)).is_some_and(|node| node.name.as_str() == peer);
        // This node may have received only an old part of the log, from before the sender became a member.
        // Accept the sender until this node has the entry that admitted it.
        let me = self.me.node;
        let knows_itself = membership.get_node(&me).is_some() || state.admitted.contains(&NodeId(me));
        in_raft || admitted() || (!knows_itself && self.expects_caller(from))
    }

    /// Whether this node, which has no log yet, expects a call from `from`. Either both form a new cluster,
    /// or a cluster has admitted this node, whose members it cannot know yet.
    fn expects_caller(&self, from: u64) -> bool {
        self.members.caller.joined.0.is_some() || self.founders.borrow().contains(&from)
    }

    /// Brings the commands of another process into the log, as far as they are allowed.
    pub(super) async fn propose(
        &self,
        source: CommandOrigin,
        groups: Vec<CommandGroup>,
        link: &Channel,
    ) -> Vec<ProposalResult> {
        // Use a shorter timeout than the other side, so that it still receives the answer.
        let deadline = Instant::now() + self.propose_timeout * 9 / 10;
        let space = *self.space.borrow();
        let (raft, view, clock) = (&self.raft, &self.view, &*self.clock);
        let answers = proposer::write(raft, view, clock, space, source, groups, deadline).await;
        let denied = answers.iter().filter_map(|answer| match answer {
            ProposalResult::Denied(why) => Some(why),
            _ => None,
        });
        let count = denied.clone().count() as u64;
        if let Some(why) = denied.into_iter().next() {
            metrics::counter!(REFUSED_PROPOSALS).increment(count);
            tracing::warn!(
                peer = %link.peer, remote = %link.remote, count, why,
                "refused commands of another process"
            );
        }
        answers
    }

    /// Like `propose`, for nodes of release 0.1. They do not know that a command can be denied, so they are
    /// told that this node does not lead. The command is certainly not in the log, and they give up when it
    /// times out.
    pub(super) async fn propose_without_token(
        &self,
        from: u64,
        commands: Vec<Arc<Command>>,
        link: &Channel,
    ) -> Vec<ProposalResult> {
        let mut answers =
            self.propose(CommandOrigin::Member(NodeId(from)), vec![(None, commands)], link).await;
        for answer in &mut answers {
            if matches!(answer, ProposalResult::Denied(_)) {
                *answer = ProposalResult::NotLeader;
            }
        }
        answers
    }
}

/// The message for a caller whose id and certificate do not belong together, for example a known node that
/// lost its data.
fn identity_mismatch(from: u64, peer: &str, id: u64, name: &str) -> String {
    format!(
        "you are node {from:016x} with the certificate of {peer}, but {name} is node {id:016x}; when {peer} lost its \
         data: `troupe cluster remove {peer}`, `troupe token create {peer} --right join`, then there `troupe node --join TOKEN` \
         with the old certificate and key moved away"
    )
}
