//! Checks that the log and the snapshot on disk are usable before Raft starts.
//!
//! A *doubt* is a reason why the log may lack entries that this node has acknowledged. A node with a doubt
//! starts in *quarantine*, where it gets those entries from the other members before it takes full part in
//! elections.

use std::path::Path;

use domain::NodeId;
use openraft::storage::{RaftLogStorage, RaftStateMachine, StorageHelper};

use crate::options::OpenError;
use crate::{LogDoubt, LogStore, StateMachine};

/// Fails if entries are in neither the snapshot nor the log, or if the log has lost its end and no other
/// member can send it again.
pub(crate) async fn check(
    data_dir: &Path,
    me: NodeId,
    mut log: LogStore,
    machine: &mut StateMachine,
) -> Result<(), OpenError> {
    let path = || data_dir.to_owned();
    let failed = |source| OpenError::Storage { what: "the log and the state", path: path(), source };

    let purged = log.get_log_state().await.map_err(failed)?.last_purged_log_id;
    let (applied, _) = machine.applied_state().await.map_err(failed)?;
    if let Some(purged) = purged
        && applied.is_none_or(|applied| applied.index < purged.index)
    {
        return Err(OpenError::NoSnapshot { path: path(), purged: purged.index });
    }

    let Some(doubt) = log.doubt() else { return Ok(()) };
    let stored = StorageHelper::new(&mut log, machine).get_membership().await;
    let membership = stored.map_err(|error| OpenError::Raft { why: error.into() })?;
    let has_other_members = membership.effective().nodes().any(|(id, _)| *id != me.0);
    if has_other_members {
        // The node starts in quarantine, and catches up from them.
        return Ok(());
    }

    // There is no other member to catch up from, so a quarantine would never end. Refuse a log that has
    // certainly lost its end, and accept one that only may have.
    if matches!(doubt, LogDoubt::Shortened { .. }) {
        return Err(OpenError::Shortened { path: path(), doubt });
    }
    tracing::warn!("{doubt}; going on with it, because this node knows no other member");
    log.clear_doubt().await.map_err(failed)
}
