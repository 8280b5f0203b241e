//! Initialises the cluster, and recovers it from the state of one node.

use cluster_state::ClusterState;
use domain::replay::Preset;
use domain::{
    ClusterId, Fence, LogIndex, NodeId, NodeName, Refusal, Reply, Restore, Right, SinceFormat, Timestamp,
    Token, TokenId,
};
use serde::{Deserialize, Serialize};

use super::runner_images::remove_runner_images;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// The first command of a cluster, proposed by the node that initialises it. Refused if it was applied
/// before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitCluster {
    pub cluster: ClusterId,
    /// Id of the first admin token.
    pub token: TokenId,
    /// SHA-256 of the admin token's secret.
    pub token_hash: [u8; 32],
    /// Only the logs of release 0.6 have it.
    pub old_defaults: SinceFormat<6, Option<Preset>>,
}

impl ApplyCommand for InitCluster {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { cluster, token, token_hash: hash, old_defaults } = *self;
        if context.state.cluster.is_some() {
            return Err(Refusal::AlreadyDone { what: "initialising the cluster".to_owned() });
        }
        context.state.cluster = Some(cluster);
        if let Some(preset) = *old_defaults {
            context.state.recorded_defaults.insert((), preset);
        }

        let name = "bootstrap".to_owned();
        let created_at = context.state.now;
        let bootstrap = Token {
            name,
            hash,
            right: Right::Admin,
            created_at,
            expires_at: None,
            grant: None.into(),
            owner: None.into(),
        };
        context.state.insert_token(token, bootstrap);
        Ok(Reply::Done)
    }
}

/// Turns the state of one node into a new cluster, after the other nodes were lost for good. The cluster
/// gets a new id, and all members except `survivor` are removed. `others` lists members that may never
/// have registered.
///
/// Deterministic, and behaves as if it were the log entry at `index`.
pub fn recover(
    state: &mut ClusterState,
    index: LogIndex,
    at: Timestamp,
    cluster: ClusterId,
    survivor: NodeId,
    others: &[(NodeId, NodeName)],
) {
    state.now = state.now.max(at);
    state.cluster = Some(cluster);
    let registered = state.nodes.iter().map(|(id, node)| (*id, node.name.clone()));
    let admitted = state.admitted.iter().map(|(id, node)| (*id, node.name.clone()));
    let workers = state.workers.iter().map(|(id, worker)| (*id, worker.name.clone()));
    let mut gone: Vec<_> = registered.chain(admitted).chain(workers).collect();
    // The old cluster may still run, if this is a copy from a backup.
    state.machines = cluster_state::Table::default();
    // Backups leave out the images and the kept downloads. The new cluster gets its own.
    remove_runner_images(state, |_| true);
    super::kept_downloads::remove_downloads(state, |_| true);
    for (_, folder) in std::mem::take(&mut state.backups).iter() {
        state.unlist_backups(folder);
    }
    if state.restore.get(&()).is_none_or(|prepared| prepared.at != state.now) {
        state
            .restore
            .insert((), Restore { at: state.now, is_drill: state.is_drill(), has_listed_bucket: false });
    }
    gone.extend(others.iter().cloned());
    let mut context = ApplyContext {
        state,
        fence: Fence(index),
        effects: Vec::new(),
        changes: &mut Vec::new(),
        runs_to_settle: Vec::new(),
        token: None,
    };
    context.hold_possible_repeats();
    for (id, name) in gone.iter().filter(|(id, _)| *id != survivor) {
        if !context.state.removed.contains(id) {
            context.forget_member(*id, name);
        }
    }
    context.take_repeats_out_of_groups();
    while let Some(run) = context.runs_to_settle.pop() {
        context.settle(run);
    }
}
