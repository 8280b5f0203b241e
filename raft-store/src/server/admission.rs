//! Decides who may open a Raft link. Current members may connect under their own id. Guests (non-members with
//! a valid certificate) may query the cluster's status, and propose commands with a token.
//!
//! Raft RPCs are for members only, because appending to the log gives full control of the cluster.
//!
//! The *founders* are the nodes with which this node may form a new cluster. In this file, `from` is the node
//! id that the caller claims, and `peer` is the name in its certificate.

use domain::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Server;
use crate::authorization::{CommandGroup, CommandOrigin};
use crate::members::MembersRequest;
use crate::metrics::REFUSED_PROPOSALS;
use crate::proposer;
use crate::transport::Channel;
use crate::wire::{Hello, ProposalResult, Request};

pub(super) fn is_allowed_for_guests(request: &Request) -> bool {
    matches!(
        request,
        Request::Probe
            | Request::Standing
            | Request::Members(MembersRequest::Standing { .. } | MembersRequest::ConfirmCopy)
            | Request::ProposeFor(_)
    )
}

impl Server {
    /// Checks the caller's greeting and certificate. Returns why the link is refused, or None to accept it.
    pub(super) async fn refusal_reason(&self, hello: &Hello, link: &Channel) -> Option<String> {
        let from = hello.from;
        let peer = &link.peer;
        if let Some(refusal) = self.check_greeting(hello, peer) {
            return Some(refusal);
        }

        // Look for a member with the caller's name but another id. The caller may have replaced that member
        // while this node was offline.
        let same_name = self.find_member(|id, name| id != from && name == peer);
        let is_guest = hello.target.is_none();
        if is_guest {
            return same_name.map(|(id, name)| identity_mismatch(from, peer, id, &name));
        }

        // If this node does not know the caller, `is_confirmed_member` may ask the other members about it.
        // `check_link` then refuses a second process that runs as the same member.
        if self.is_known_member(from, peer) || self.members.is_confirmed_member(from, peer).await {
            return self.members.check_link(hello).await.err().map(|objection| objection.to_string());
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

    /// Returns a refusal if the greeting names the wrong cluster or target, comes from a removed node, or
    /// uses another member's id.
    fn check_greeting(&self, hello: &Hello, peer: &str) -> Option<String> {
        if let (Some(theirs), Some(ours)) = (hello.cluster, self.members.connector.cluster())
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

        // A node without a log expects calls only from its fellow founders, or from the cluster that admitted
        // it. If an unexpected member of a cluster knows this node's id, this node once had a log and lost
        // it.
        let is_new = {
            // This block releases the metrics lock before the checks below take it again. Otherwise a
            // waiting Raft writer could cause a deadlock.
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_log_index.is_none() && metrics.current_term == 0
        };
        let calls_as_member = hello.cluster.is_some() && hello.target.is_some();
        if is_new && calls_as_member && !self.expects_caller(hello.from) {
            return Some(format!(
                "this node, {:016x}, is new and has no log; if it had one it may not come back under its id: \
                 `troupe cluster remove {}`, then there `troupe node --join TOKEN` with an empty data directory",
                self.me.node, self.me.name
            ));
        }

        // A removed node may still connect as a guest (without a target) to learn of its removal.
        if hello.target.is_some() && self.was_removed(hello.from) {
            return Some(format!("node {:016x} was removed from this cluster", hello.from));
        }

        let same_id = self.find_member(|id, name| id == hello.from && name != peer);
        same_id.map(|(id, name)| identity_mismatch(hello.from, peer, id, &name))
    }

    /// Returns the id and name of the first Raft member or admitted node that matches.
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

    /// Whether this node knows the caller as a member. Until this node finds itself among the members,
    /// [`Self::expects_caller`] is enough.
    fn is_known_member(&self, from: u64, peer: &str) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let state = &self.view.current().state;

        let in_raft = membership.get_node(&from).is_some_and(|node| node.name == peer);
        let admitted = || state.admitted.get(&NodeId(from)).is_some_and(|node| node.name.as_str() == peer);

        // A node that is catching up may have only early entries, from before the caller became a member.
        // Accept expected callers until this node's own admission has arrived.
        let me = self.me.node;
        let knows_itself = membership.get_node(&me).is_some() || state.admitted.contains(&NodeId(me));

        in_raft || admitted() || (!knows_itself && self.expects_caller(from))
    }

    /// Whether a node without a log should accept the caller. It accepts fellow founders. After joining with
    /// a token it accepts any caller, because it does not know the members yet.
    fn expects_caller(&self, from: u64) -> bool {
        self.members.connector.joined.0.is_some() || self.founders.borrow().contains(&from)
    }

    /// Proposes commands that another node or client forwarded. Logs and counts the denied commands.
    pub(super) async fn propose(
        &self,
        origin: CommandOrigin,
        groups: Vec<CommandGroup>,
        link: &Channel,
    ) -> Vec<ProposalResult> {
        // Time out before the sender does, so that the sender still receives the results.
        let deadline = Instant::now() + self.propose_timeout * 9 / 10;
        let space = *self.space.borrow();
        let answers =
            proposer::write(&self.raft, &self.view, &self.clock, space, origin, groups, deadline).await;

        let mut denials = Vec::new();
        for answer in &answers {
            if let ProposalResult::Denied(why) = answer {
                denials.push(why);
            }
        }
        if let Some(&why) = denials.first() {
            let count = denials.len() as u64;
            metrics::counter!(REFUSED_PROPOSALS).increment(count);
            tracing::warn!(
                peer = %link.peer, remote = %link.remote, count, why,
                "refused commands of another process"
            );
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
