//! Decides when to write a snapshot: once there are as many new log entries as the state has jobs.
//!
//! A snapshot writes the whole state, so a fixed interval is wasteful for a large state. With 100,000 jobs
//! and a snapshot every 20,000 entries, nodes spend half of their CPU time and most of their disk writes on
//! snapshots. Scaling the interval keeps the snapshot cost per entry constant, at about the cost of the entry
//! itself. At startup, replaying the log then takes about as much work as loading the snapshot.

use cluster_state::ClusterState;
use domain::LogIndex;
use openraft::alias::LogIdOf;
use openraft::async_runtime::watch::WatchReceiver;

use crate::state_machine::{RaftHandle, View};
use crate::types::TypeConfig;

/// Triggers snapshots, at least `min_entries` entries apart, until Raft stops.
pub(crate) async fn run(raft: RaftHandle, view: View, min_entries: u64) {
    let mut metrics = raft.metrics();
    // The index of the snapshot that was the newest when this task last requested one. As long as Raft still
    // reports that index, the requested snapshot is being written.
    let mut snapshot_at_last_request = None;

    loop {
        let (applied, snapshot) = {
            let metrics = metrics.borrow_watched();
            let index = |id: Option<LogIdOf<TypeConfig>>| id.map_or(0, |id| id.index);
            (index(metrics.last_applied), index(metrics.snapshot))
        };

        let is_being_written = snapshot_at_last_request == Some(snapshot);
        if !is_being_written && is_due(applied, snapshot, min_entries, &view.current().state) {
            snapshot_at_last_request = Some(snapshot);
            if let Err(error) = raft.trigger().snapshot().await {
                tracing::debug!(%error, "stopped requesting snapshots: raft has ended");
                return;
            }
        }

        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Whether enough entries were applied since the last snapshot. Uses the job count as the measure of the
/// state's size, because almost all of the state belongs to jobs.
pub fn is_due(applied: LogIndex, snapshot: LogIndex, min_entries: u64, state: &ClusterState) -> bool {
    applied.saturating_sub(snapshot) >= min_entries.max(state.jobs.len() as u64)
}
