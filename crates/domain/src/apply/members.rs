//! Removes members, and finds them by id or name.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, wrong_state};
use crate::ownership::Owner;
use crate::{
    Authority, ClusterState, NodeChange, NodeId, NodeName, Refusal, RemovedNode, Reply, Right, Subject,
};

/// Removes a node for good. Its id is never used again, and its name becomes free. Succeeds if the node
/// was already removed. Refused while the node has jobs and is not lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveMember {
    pub node: NodeId,
    /// The node's name. Given here because the state has no name for a node that never registered.
    pub name: NodeName,
}

impl ApplyCommand for RemoveMember {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Operations)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { node: id, ref name } = *self;
        if context.state.removed.contains(&id) {
            return Ok(Reply::Done);
        }
        if let Some(known) = context.state.member_name(id).filter(|known| *known != name) {
            let (name, owner) = (name.to_string(), format!("another node than {id}, which is {known}"));
            return Err(Refusal::NameTaken { what: "node name".to_owned(), name, owner });
        }
        // The node may run its jobs until its lease expires. They must not run elsewhere before that.
        let jobs = context.state.held_jobs(id).count();
        if jobs > 0 && context.state.nodes.get(&id).is_some_and(|node| !node.lost) {
            let state = format!(
                "not lost and has {jobs} of the cluster's jobs (drain it and wait; if it is dead, cancel them or wait until it is lost)"
            );
            return Err(wrong_state(format!("node {name}"), state, "removing it"));
        }
        // The leader removes workers that are gone, and those may come back.
        if context.token.is_some() && context.has_release_0_4() {
            context.bar_worker(id);
        }
        context.forget_member(id, name);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn forget_member(&mut self, id: NodeId, name: &NodeName) {
        let pool = if self.has_release_0_4() { self.state.pool_of(id).to_owned() } else { String::new() };
        if self.state.nodes.contains(&id) {
            self.mark_node_lost(id, &format!("node {name} was removed"));
        }
        if self.state.is_worker(id) {
            self.forget_worker(id);
        } else {
            self.state.forget_copies_of(id);
            self.state.forget_uncopied_uploads();
            self.state.close_logs_of(id);
            self.forget_caches_of(id);
            self.state.peer_index.remove(&id);
            self.state.backups.remove(&crate::CopyLocation::Node(id));
        }
        if self.state.nodes.remove(&id).is_some() {
            self.node_changed(id, NodeChange::Removed);
        }
        self.state.remove_records_of(Owner::Node(id));
        self.state.tally.nodes.remove(&id);
        let removed =
            RemovedNode { name: name.clone(), at: self.state.now, index: self.fence.0, pool: pool.into() };
        self.state.removed.insert(id, removed);
    }
}

pub(super) fn removed_node_refusal(id: NodeId, wanted: &str) -> Refusal {
    wrong_state(format!("node {id}"), "removed from the cluster", wanted)
}

impl ClusterState {
    /// Returns a member's name, or None if the id is unknown or was removed.
    #[must_use]
    pub fn member_name(&self, id: NodeId) -> Option<&NodeName> {
        let registered = self.nodes.get(&id).map(|node| &node.name);
        registered
            .or_else(|| Some(&self.admitted.get(&id)?.name))
            .or_else(|| Some(&self.workers.get(&id)?.name))
    }

    /// Returns the name of a member, or of a node that was removed.
    #[must_use]
    pub fn last_name_of(&self, node: NodeId) -> Option<&NodeName> {
        self.member_name(node).or_else(|| Some(&self.removed.get(&node)?.name))
    }

    #[must_use]
    pub fn find_member(&self, name: &NodeName) -> Option<NodeId> {
        let worker = || self.workers.iter().find(|(_, worker)| worker.name == *name).map(|(id, _)| *id);
        self.find_peer(name).or_else(worker)
    }

    #[must_use]
    pub fn find_peer(&self, name: &NodeName) -> Option<NodeId> {
        let registered = self.peers().find(|(_, node)| node.name == *name).map(|(id, _)| *id);
        let admitted = || self.admitted.iter().find(|(_, node)| node.name == *name).map(|(id, _)| *id);
        registered.or_else(admitted)
    }
}
