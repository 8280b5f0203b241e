//! Raises a new cluster to the current release, before its clients begin.

use cluster_state::ClusterState;
use domain::Release;
use state_machine::{Command, RaiseRelease};

use crate::fleet::registration;
use crate::node::SimNode;

/// The pause between two commands in milliseconds.
const INTERVAL: u64 = 25;

pub fn is_complete(state: &ClusterState) -> bool {
    state.release == Release::current()
}

/// Lets each node that believes that it leads propose the next command. Does not wait for earlier ones.
pub fn step(now: u64, nodes: &[SimNode]) {
    if !now.is_multiple_of(INTERVAL) {
        return;
    }

    for node in nodes {
        let Some(store) = node.store().filter(|store| store.leadership().borrow().is_me).cloned() else {
            continue;
        };
        let command = next_command(&store.state());
        if let Some(command) = command {
            // The state shows whether it has succeeded.
            node.spawn(async move { drop(store.propose(command).await) });
        }
    }
}

fn next_command(state: &ClusterState) -> Option<Command> {
    if state.cluster.is_none() || is_complete(state) {
        return None;
    }

    // The clients register the worker. Every admitted node must register too, before the cluster can agree.
    match state.admitted.iter().find(|(id, _)| !state.nodes.contains(id)) {
        Some((id, node)) => Some(registration(*id, &node.name, &node.cluster_addr)),
        None => state.next_release().map(|to| RaiseRelease { to }.into()),
    }
}
