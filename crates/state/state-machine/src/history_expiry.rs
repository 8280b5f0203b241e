//! Builds the commands that remove old history, when its time is up or disks stay full.

use cluster_state::{AgreedRetention, ClusterState, MAX_EXPIRED};
use domain::{HistorySegment, LogIndex, OutputKind, Timestamp};

use crate::ExpireHistory;

/// Says what a removal takes, for the audit log.
pub(crate) fn describe_removal(state: &ClusterState, removal: &ExpireHistory) -> String {
    let runs = |id: &LogIndex| {
        let HistorySegment { runs, finished_at, newest_run, .. } = &**state.history.get(id)?;
        let time = common::text::rfc3339(finished_at.0);
        let day = time.split('T').next().unwrap_or_default();
        Some(format!("{} of {day}, up to {newest_run}", common::text::count(*runs as usize, "run")))
    };
    let outputs = removal.outputs.iter().filter_map(|(id, kind)| {
        let what = if *kind == OutputKind::Logs { "logs" } else { "artifacts" };
        Some(format!("{what} of {}", runs(id)?))
    });
    Vec::from_iter(outputs.chain(removal.segments.iter().filter_map(runs))).join("; ")
}

/// Returns some of the segments and outputs of old runs that are past their time.
#[must_use]
pub fn expired_history(state: &ClusterState, keep: AgreedRetention, now: Timestamp) -> ExpireHistory {
    let mut expired = ExpireHistory::default();
    for (id, segment) in state.history.iter() {
        let is_expired = |kind: &&OutputKind| match kind {
            OutputKind::Logs => state.is_older(segment.finished_at, keep.log_millis, now),
            OutputKind::Artifacts(end) => end.is_some_and(|end| state.has_passed(end, now)),
            OutputKind::Files => false,
        };
        if state.is_older(segment.finished_at, keep.run_millis, now) {
            expired.segments.push(*id);
        } else {
            expired.outputs.extend(segment.outputs.keys().filter(is_expired).map(|kind| (*id, *kind)));
        }
        if expired.len() >= MAX_EXPIRED {
            break;
        }
    }
    expired
}
