//! Offline recovery: creates a new cluster from one node's data after a majority of the old cluster is
//! permanently lost.
//!
//! The node must be stopped. Its whole log is applied, so every acknowledged entry that reached this node is
//! kept, even if no quorum is left to confirm it. The result is a snapshot with a new cluster id and this
//! node as the only member.
//!
//! Recovery must never run automatically: if both sides of a partition ran it, there would be two clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{ClusterId, LogIndex, NodeId, NodeName, Timestamp};
use futures::stream;
use openraft::RaftLogReader;
use openraft::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{LogId, Membership};
use rand::Rng;

use crate::disk::{LocalDisk, SharedDisk};
use crate::members::{joined_cluster, mark_joined};
use crate::quarantine::REPAIR_HINT;
use crate::random::Random;
use crate::types::{NodeAddress, TypeConfig};
use crate::{LogDoubt, LogSizes, LogStore, StateMachine, identity};

const REPLAY_BATCH_ENTRIES: u64 = 1000;

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(
        "no cluster data in {}: {why}; recover the node with the most complete data (see docs/operations/recovery.md)",
        path.display()
    )]
    NoClusterData { path: PathBuf, why: &'static str },
    #[error("{} is not empty: {found} is there; use --replace to set that node aside, or choose another node.data_dir", path.display())]
    NotEmpty {
        path: PathBuf,
        /// The first file found that shows the directory belongs to a node.
        found: &'static str,
    },
    #[error(transparent)]
    Identity(#[from] identity::Error),
    #[error("{action} in {}: {source}", path.display())]
    Storage { action: &'static str, path: PathBuf, source: io::Error },
}

/// A summary of the cluster data on a stopped node's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCluster {
    pub cluster: ClusterId,
    /// The Raft term of the last log entry.
    pub term: u64,
    pub last_log: LogIndex,
    /// The stored commit index. It may lag behind what the node knew, because it is not synced on every
    /// change.
    pub committed: LogIndex,
    /// Each member's id and address, and whether it votes.
    pub members: Vec<(NodeId, NodeAddress, bool)>,
    pub runs: usize,
    /// The replicated time of the last entry.
    pub at: Timestamp,
    /// Why the log may lack entries that this node has acknowledged.
    pub doubt: Option<LogDoubt>,
}

/// A stopped node's log and state, opened for inspection and recovery.
#[derive(Debug)]
pub struct Recovery {
    data_dir: PathBuf,
    node: NodeId,
    log: LogStore,
    machine: StateMachine,
    last_applied: LogIdOf<TypeConfig>,
    stored_cluster: StoredCluster,
}

impl Recovery {
    /// Opens a stopped node's data and applies its whole log in memory, without changing the stored state.
    /// The caller must hold the data directory's lock.
    pub async fn open(data_dir: &Path) -> Result<Self, RecoverError> {
        let failed = |action| failed(data_dir, action);
        let no_data = |why| RecoverError::NoClusterData { path: data_dir.to_owned(), why };
        for (file, why) in [("node-id", "there is no node id"), ("log", "there is no log")] {
            if !data_dir.join(file).exists() {
                return Err(no_data(why));
            }
        }

        let node = identity::load_or_create(&LocalDisk, data_dir)?;
        let disk: SharedDisk = Arc::new(LocalDisk);
        let mut log = LogStore::open(Arc::clone(&disk), &data_dir.join("log"), LogSizes::default())
            .map_err(failed("cannot open the log"))?;
        let mut machine =
            StateMachine::open(disk, &data_dir.join("state")).map_err(failed("cannot open the state"))?;

        let log_state = log.get_log_state().await.map_err(failed("cannot read the log"))?;
        let committed = log.read_committed().await.map_err(failed("cannot read the log"))?;
        let end = log_state.last_log_id.map_or(0, |last| last.index + 1);
        apply_log(data_dir, &mut log, &mut machine, end).await?;

        let (applied, membership) = machine.applied_state().await.map_err(failed("cannot read the state"))?;
        let last_applied = applied.ok_or_else(|| no_data("the log and the state are empty"))?;
        let state = machine.view().current().state.clone();
        let cluster = state.cluster.ok_or_else(|| no_data("the cluster was never formed"))?;

        let stored_cluster = StoredCluster {
            cluster,
            term: last_applied.leader_id.term,
            last_log: last_applied.index,
            committed: committed.map_or(0, |id| id.index),
            members: members(&membership),
            runs: state.runs.len() + state.count_archived_runs() as usize,
            at: state.now,
            doubt: log.doubt(),
        };

        Ok(Self { data_dir: data_dir.to_owned(), node, log, machine, last_applied, stored_cluster })
    }

    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    #[must_use]
    pub fn stored_cluster(&self) -> &StoredCluster {
        &self.stored_cluster
    }

    /// Returns the state after applying the whole log, including uncommitted entries.
    #[must_use]
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.machine.view().current().state)
    }

    /// Creates a new cluster with this node as its only member, and returns the new cluster id. An
    /// interruption leaves either the old or the new cluster intact. Each call creates a different cluster.
    pub async fn recover(self, me: NodeAddress, at: Timestamp) -> Result<ClusterId, RecoverError> {
        let cluster = new_cluster_id(at);
        let old_members = member_names(&self.stored_cluster.members);

        // The recovery takes the next log index, so the new snapshot supersedes the whole old log.
        let last = LogId { index: self.last_applied.index + 1, ..self.last_applied };
        let mut state = (*self.machine.view().current().state).clone();
        state_machine::recover(&mut state, last.index, at, cluster, self.node, &old_members);

        // If this node joined with a token, its `joined` file still names the old cluster. Make it name the
        // new one.
        let data_dir = &self.data_dir;
        if joined_cluster(data_dir).map_err(failed(data_dir, "cannot read the mark"))?.is_some() {
            mark_joined(data_dir, cluster).map_err(failed(data_dir, "cannot write the mark"))?;
        }

        become_sole_member(data_dir, self.log, self.machine, last, self.node, me, &state).await?;
        Ok(cluster)
    }
}

/// Applies the entries before index `end` that the state does not have yet, whether or not they are
/// committed.
async fn apply_log(
    data_dir: &Path,
    log: &mut LogStore,
    machine: &mut StateMachine,
    end: LogIndex,
) -> Result<(), RecoverError> {
    let failed = |action| failed(data_dir, action);
    loop {
        let (applied, _) = machine.applied_state().await.map_err(failed("cannot read the state"))?;
        let from = applied.map_or(0, |id| id.index + 1);
        if from >= end {
            return Ok(());
        }

        let batch = from..end.min(from + REPLAY_BATCH_ENTRIES);
        let entries = log.try_get_log_entries(batch).await.map_err(failed("cannot read the log"))?;
        if entries.is_empty() {
            let why = format!("entry {from} is missing. {REPAIR_HINT}");
            return Err(failed("cannot read the log")(io::Error::new(io::ErrorKind::InvalidData, why)));
        }

        let without_responders = stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
        machine.apply(without_responders).await.map_err(failed("cannot apply the log"))?;
    }
}

pub(crate) fn new_cluster_id(at: Timestamp) -> ClusterId {
    let mut random = Random;
    ClusterId::from_parts(at, u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()))
}

/// Returns a function for `map_err` that adds the directory and the failed action to an I/O error.
pub(crate) fn failed(
    data_dir: &Path,
    action: &'static str,
) -> impl FnOnce(io::Error) -> RecoverError + use<> {
    let path = data_dir.to_owned();
    move |source| RecoverError::Storage { action, path, source }
}

/// Writes `state` as a snapshot at the entry `last`, with `node` as the only member, and purges the log.
pub(crate) async fn become_sole_member(
    data_dir: &Path,
    mut log: LogStore,
    machine: StateMachine,
    last: LogIdOf<TypeConfig>,
    node: NodeId,
    me: NodeAddress,
    state: &ClusterState,
) -> Result<(), RecoverError> {
    let voters = vec![BTreeSet::from([node.0])];
    let alone = Membership::new(voters, BTreeMap::from([(node.0, me)]))
        .map_err(io::Error::other)
        .map_err(failed(data_dir, "cannot make the membership"))?;
    let meta = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(last),
        last_membership: StoredMembershipOf::<TypeConfig>::new(Some(last), alone),
    };

    // Once the snapshot is written, the recovery has taken effect. If the next steps are interrupted, the
    // node purges the old log when it starts.
    let written = machine.snapshots().write(&meta, state);
    written.map_err(io::Error::from).map_err(failed(data_dir, "cannot write the snapshot"))?;
    log.purge(last).await.map_err(failed(data_dir, "cannot purge the log"))?;
    // The new cluster is whatever this node has, so its log no longer counts as possibly incomplete.
    log.clear_doubt().await.map_err(failed(data_dir, "cannot write the mark of the log"))?;

    let mut open = log.watch_open();
    drop((log, machine));
    // Wait until background work has released the log, so that the node can be started safely.
    while open.changed().await.is_ok() {}
    Ok(())
}

/// Returns the id and name of each member whose name is valid.
pub(crate) fn member_names(members: &[(NodeId, NodeAddress, bool)]) -> Vec<(NodeId, NodeName)> {
    members.iter().filter_map(|(id, address, _)| Some((*id, address.name.parse().ok()?))).collect()
}

/// Returns each member's id and address, and whether it votes.
pub(crate) fn members(membership: &StoredMembershipOf<TypeConfig>) -> Vec<(NodeId, NodeAddress, bool)> {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    membership.nodes().map(|(id, node)| (NodeId(*id), node.clone(), voters.contains(id))).collect()
}
