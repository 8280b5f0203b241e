//! Registers and drains nodes, and handles their loss.

use super::members::was_removed;
use super::{Answer, Applying, invalid, not_found, wrong_state};
use crate::{
    BootId, DeliveryState, Effect, JobId, Leave, Node, NodeChange, NodeFacts, NodeId, Refusal, Release,
    Reply, Timestamp, shared,
};

impl Applying<'_> {
    /// Registers a node. A known node keeps its jobs, because it may have adopted their containers.
    pub(super) fn register_node(&mut self, facts: &NodeFacts) -> Answer {
        if self.state.removed.contains(&facts.node) {
            return Err(was_removed(facts.node, "registering"));
        }
        if let Some(owner) = self.state.member_of_name(&facts.name).filter(|id| *id != facts.node) {
            let (name, owner) = (facts.name.to_string(), format!("node {owner}"));
            return Err(Refusal::NameTaken { what: "node name".to_owned(), name, owner });
        }
        if let Some(known) = self.state.member_name(facts.node).filter(|known| **known != facts.name) {
            let (name, owner) = (facts.node.to_string(), known.to_string());
            return Err(Refusal::NameTaken { what: "node id".to_owned(), name, owner });
        }
        let (release, agreed) = (Release::of(&facts.version), self.state.release);
        if release < agreed {
            let wanted = format!(
                "joining a cluster that has agreed on release {agreed}; start a build of that release or a later one"
            );
            return Err(wrong_state(
                format!("node {}", facts.name),
                format!("of release {release}"),
                &wanted,
            ));
        }
        let known = self.state.nodes.get(&facts.node);
        let node = Node {
            name: facts.name.clone(),
            boot: facts.boot,
            cluster_addr: facts.cluster_addr.clone(),
            http_addr: facts.http_addr.clone(),
            labels: facts.labels.clone(),
            capacity: facts.capacity,
            version: facts.version.clone(),
            drain: known.is_some_and(|known| known.drain),
            drain_until: known.and_then(|known| known.drain_until),
            leave: known.and_then(|known| known.leave).filter(|leave| leave.boot == facts.boot),
            lost: false,
            registered_at: self.state.now,
        };
        self.state.put_node(facts.node, node);
        self.state.end_reservation_on(facts.node);
        self.node_changed(facts.node, NodeChange::Registered);
        self.state.replace_second_nodes();
        self.effects.push(Effect::WakeExpansion);
        Ok(Reply::Done)
    }

    pub(super) fn set_drain(
        &mut self,
        id: NodeId,
        drain: bool,
        until: Option<Timestamp>,
        life: Option<BootId>,
    ) -> Answer {
        let node = self.state.nodes.get(&id).ok_or_else(|| not_found("node", id))?;
        if !drain && until.is_some() {
            return Err(invalid("deadline_seconds", "only a node that drains has one"));
        }
        if life.is_some_and(|life| life != node.boot) {
            return Err(wrong_state(format!("node {id}"), "registered anew", "draining its earlier life"));
        }
        let before = node.clone();
        self.state.nodes.update(&id, |node| match life {
            None => (node.drain, node.drain_until) = (drain, until),
            Some(boot) => node.leave = drain.then_some(Leave { boot, until }),
        });
        if self.state.nodes.get(&id) != Some(&before) {
            self.state.end_reservation_on(id);
            self.node_changed(id, NodeChange::Drain);
        }
        Ok(Reply::Done)
    }

    pub(super) fn lose_node(&mut self, id: NodeId, boot: BootId) -> Answer {
        let node = self.state.nodes.get(&id).ok_or_else(|| not_found("node", id))?;
        if node.boot != boot || node.lost {
            return Err(wrong_state(
                format!("node {id}"),
                if node.lost { "lost" } else { "registered anew" },
                "losing it",
            ));
        }
        let reason = format!("node {} was lost", node.name);
        self.node_changed(id, NodeChange::Lost);
        self.lose_work(id, &reason);
        Ok(Reply::Done)
    }

    /// Marks a node as lost, together with its attempts and expansions.
    pub(super) fn lose_work(&mut self, id: NodeId, reason: &str) {
        self.state.nodes.update(&id, |node| node.lost = true);
        self.state.end_reservation_on(id);
        for job in self.held_by(id) {
            self.lose_attempt(job, reason);
        }
        self.state.replace_second_nodes();
        let expanding =
            |state: &DeliveryState| matches!(state, DeliveryState::Expanding { node, .. } if *node == id);
        let deliveries: Vec<_> =
            self.state.pending_deliveries.iter().map(|(delivery, ())| *delivery).collect();
        for id in deliveries {
            let Some(delivery) = self.state.deliveries.get(&id).filter(|d| expanding(&d.state)) else {
                continue;
            };
            // The delivery keeps its place before later ones.
            let not_before = if self.is_second() { delivery.accepted_at } else { self.state.now };
            let state = DeliveryState::Pending { not_before, reason: shared(reason) };
            self.state.deliveries.update(&id, |d| d.state = state);
            self.effects.push(Effect::WakeExpansion);
        }
    }

    fn held_by(&self, node: NodeId) -> Vec<JobId> {
        self.state.held_jobs(node).map(|(job, _)| job).collect()
    }
}
