//! Initialises the cluster, and recovers it from the state of one node.

use super::{Answer, Applying};
use crate::{
    ClusterId, ClusterState, Fence, LogIndex, NodeId, NodeName, Refusal, Reply, Right, Timestamp, Token,
    TokenId,
};

impl Applying<'_> {
    pub(super) fn init_cluster(&mut self, cluster: ClusterId, token: TokenId, hash: [u8; 32]) -> Answer {
        if self.state.cluster.is_some() {
            return Err(Refusal::AlreadyDone { what: "initialising the cluster".to_owned() });
        }
        self.state.cluster = Some(cluster);
        let name = "bootstrap".to_owned();
        let created_at = self.state.now;
        let bootstrap = Token { name, hash, right: Right::Admin, created_at, expires_at: None };
        self.state.tokens.insert(token, bootstrap);
        Ok(Reply::Done)
    }
}

impl ClusterState {
    /// Turns the state of one node into a new cluster, after the other nodes were lost for good. The cluster
    /// gets a new id, and all members except `survivor` are removed. `others` lists members that may never
    /// have registered.
    ///
    /// Acts like the entry at `index`, and is as deterministic.
    pub fn recover(
        &mut self,
        (index, at): (LogIndex, Timestamp),
        cluster: ClusterId,
        survivor: NodeId,
        others: &[(NodeId, NodeName)],
    ) {
        self.now = self.now.max(at);
        self.cluster = Some(cluster);
        let registered = self.nodes.iter().map(|(id, node)| (*id, node.name.clone()));
        let admitted = self.admitted.iter().map(|(id, node)| (*id, node.name.clone()));
        let mut gone: Vec<_> = registered.chain(admitted).collect();
        gone.extend(others.iter().cloned());
        let mut applying = Applying {
            state: self,
            fence: Fence(index),
            effects: Vec::new(),
            changes: &mut Vec::new(),
            touched: Vec::new(),
            by: None,
        };
        for (id, name) in gone.iter().filter(|(id, _)| *id != survivor) {
            if !applying.state.removed.contains(id) {
                applying.forget_member(*id, name);
            }
        }
    }
}
