//! Registers and drains nodes, and handles their loss.

use domain::{
    BootId, Capability, Capacity, DeliveryState, JobId, Labels, Node, NodeChange, NodeId, NodeName, Refusal,
    Release, Reply, Right, ShutdownDrain, Subject, Timestamp, invalid, not_found, shared_str, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::logs::replace_log_followers;
use super::members::removed_node_refusal;
use super::reservations::end_reservation_on;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect, is_used_up};

/// Registers a node. Proposed at every start, and again after the node was lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRegistration {
    pub node: NodeId,
    /// Bound to the node id at the first registration.
    pub name: NodeName,
    /// Identifies this start of the node's process.
    pub boot: BootId,
    /// Address of the cluster port, `host:port`.
    pub cluster_addr: String,
    /// Address of the HTTP API, `host:port`.
    pub http_addr: String,
    pub labels: Labels,
    pub capacity: Capacity,
    /// The version of the node's binary.
    pub version: String,
}

impl ApplyCommand for NodeRegistration {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    /// Registers a node. A known node keeps its jobs, because it may have adopted their containers.
    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.removed.contains(&self.node) {
            return Err(removed_node_refusal(self.node, "registering"));
        }
        if let Some(owner) = context.state.find_member(&self.name).filter(|id| *id != self.node) {
            let name = self.name.to_string();
            let owner = format!("node {owner}");
            return Err(Refusal::NameTaken { what: "node name".to_owned(), name, owner });
        }
        if let Some(known) = context.state.member_name(self.node).filter(|known| **known != self.name) {
            let name = self.node.to_string();
            let owner = known.to_string();
            return Err(Refusal::NameTaken { what: "node id".to_owned(), name, owner });
        }
        let release = Release::from_version(&self.version);
        let agreed = context.state.release;
        if release < context.state.release_required_of(self.node) {
            let wanted = format!(
                "joining a cluster that has agreed on release {agreed}; start a build of that release or a later one"
            );
            return Err(wrong_state(format!("node {}", self.name), format!("of release {release}"), &wanted));
        }
        if context.state.is_replaced(self.node, self.boot) {
            let state = "linked from another process";
            return Err(wrong_state(format!("node {}", self.name), state, "registering this one"));
        }
        context.state.check_takeover(self.node, self.boot)?;
        let known = context.state.nodes.get(&self.node);
        let node = Node {
            name: self.name.clone(),
            boot: self.boot,
            cluster_addr: self.cluster_addr.clone(),
            http_addr: self.http_addr.clone(),
            labels: self.labels.clone(),
            capacity: self.capacity,
            version: self.version.clone(),
            drain: known.is_some_and(|known| known.drain),
            drain_until: known.and_then(|known| known.drain_until),
            leave: known.and_then(|known| known.leave).filter(|leave| leave.boot == self.boot),
            lost: false,
            registered_at: context.state.now,
        };
        context.state.put_node(self.node, node);
        end_reservation_on(context.state, self.node);
        context.node_changed(self.node, NodeChange::Registered);
        if context.state.is_peer(self.node) {
            replace_log_followers(context.state);
            context.effects.push(Effect::WakeExpansion);
        }
        Ok(Reply::Done)
    }
}

/// Stops or allows new placements on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDrain {
    pub node: NodeId,
    /// True stops new placements. False allows them again.
    pub drain: bool,
    /// The deadline at which the node stops its remaining jobs. None lets them finish. Allowed only with
    /// `drain`.
    pub until: Option<Timestamp>,
    /// Set for a shutdown drain, which ends when the node restarts and leaves an administrator's drain
    /// unchanged. Refused if the node has registered with another boot id since.
    pub boot: Option<BootId>,
}

impl ApplyCommand for SetDrain {
    fn authority(&self) -> Authority {
        // A node that is about to stop may drain itself until its next start.
        if self.boot.is_some() {
            Authority::Node(self.node)
        } else {
            Authority::Person(Right::Admin, Subject::Operations)
        }
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { node: id, drain, until, boot: life } = *self;
        let node = context.state.nodes.get(&id).ok_or_else(|| not_found("node", id))?;
        if !drain && until.is_some() {
            return Err(invalid("deadline_seconds", "only a node that drains has one"));
        }
        if life.is_some_and(|life| life != node.boot) {
            return Err(wrong_state(format!("node {id}"), "registered anew", "draining its earlier life"));
        }
        if !drain && life.is_none() && is_used_up(context.state, id) {
            return Err(wrong_state(
                format!("node {}", node.name),
                "a machine for one job",
                "giving it another",
            ));
        }
        let before = node.clone();
        context.state.nodes.update(&id, |node| match life {
            None => {
                node.drain = drain;
                node.drain_until = until;
            }
            Some(boot) => node.leave = drain.then_some(ShutdownDrain { boot, until }),
        });
        if context.state.nodes.get(&id) != Some(&before) {
            end_reservation_on(context.state, id);
            context.node_changed(id, NodeChange::Drain);
        }
        Ok(Reply::Done)
    }
}

/// Marks a node as lost after its lease expired. The node's attempts end as `Lost`, and their jobs return to
/// the front of the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoseNode {
    pub node: NodeId,
    /// The process that was lost. Refused if the node has registered again since.
    pub boot: BootId,
}

impl ApplyCommand for LoseNode {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { node: id, boot } = *self;
        let node = context.state.nodes.get(&id).ok_or_else(|| not_found("node", id))?;
        if node.boot != boot || node.lost {
            return Err(wrong_state(
                format!("node {id}"),
                if node.lost { "lost" } else { "registered anew" },
                "losing it",
            ));
        }
        let reason = format!("node {} was lost", node.name);
        context.node_changed(id, NodeChange::Lost);
        context.mark_node_lost(id, &reason);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Marks a node as lost, ends its attempts as `Lost`, and makes the deliveries it was expanding pending
    /// again.
    pub(super) fn mark_node_lost(&mut self, id: NodeId, reason: &str) {
        self.state.nodes.update(&id, |node| node.lost = true);
        end_reservation_on(self.state, id);
        for job in self.held_by(id) {
            self.lose_attempt(job, reason);
        }
        if self.state.is_worker(id) {
            return;
        }
        replace_log_followers(self.state);
        let expanding =
            |state: &DeliveryState| matches!(state, DeliveryState::Expanding { node, .. } if *node == id);
        let deliveries: Vec<_> =
            self.state.pending_deliveries.iter().map(|(delivery, ())| *delivery).collect();
        for id in deliveries {
            let Some(delivery) = self.state.deliveries.get(&id).filter(|d| expanding(&d.state)) else {
                continue;
            };
            // Use the original acceptance time, so that the delivery stays ahead of later deliveries.
            let not_before =
                if self.has(Capability::DeliveryOrder) { delivery.accepted_at } else { self.state.now };
            let state = DeliveryState::Pending { not_before, reason: shared_str(reason) };
            self.state.deliveries.update(&id, |d| d.state = state);
            self.effects.push(Effect::WakeExpansion);
        }
    }

    fn held_by(&self, node: NodeId) -> Vec<JobId> {
        self.state.held_jobs(node).map(|(job, _)| job).collect()
    }
}
