//! Removes members.

use cluster_state::Owner;
use domain::{
    Capability, NodeChange, NodeId, NodeName, Refusal, RemovedNode, Reply, Right, Subject, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::artifacts::forget_uncopied_uploads;
use super::copies::forget_copies_of;
use super::logs::close_logs_of;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
            let name = name.to_string();
            let owner = format!("another node than {id}, which is {known}");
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
        if context.token.is_some() && context.has(Capability::RemovedWorkersStayOut) {
            context.bar_worker(id);
        }
        context.forget_member(id, name);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn forget_member(&mut self, id: NodeId, name: &NodeName) {
        let pool = if self.has(Capability::MachineTrust) {
            self.state.pool_of(id).to_owned()
        } else {
            String::new()
        };
        if self.state.nodes.contains(&id) {
            self.mark_node_lost(id, &format!("node {name} was removed"));
        }
        if self.state.is_worker(id) {
            self.forget_worker(id);
        } else {
            forget_copies_of(self.state, id);
            forget_uncopied_uploads(self.state);
            close_logs_of(self.state, id);
            self.forget_caches_of(id);
            self.state.peer_index.remove(&id);
            self.state.backups.remove(&domain::CopyLocation::Node(id));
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
