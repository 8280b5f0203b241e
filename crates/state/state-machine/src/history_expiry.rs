//! Builds the commands that remove old history, when its time is up or disks stay full.

use cluster_state::{AgreedRetention, ClusterState, FreedBytes, MAX_EXPIRED, MIN_HISTORY_MILLIS, enough_for};
use domain::{HistorySegment, LogIndex, NodeId, OutputKind, Timestamp};

use crate::ExpireHistory;

/// Returns what must go before its time to free `bytes` on a node, or some of it: the oldest logs, then the
/// artifacts that expire first, then the oldest runs. Returns nothing that frees no room there.
#[must_use]
pub fn history_to_shorten(state: &ClusterState, node: NodeId, bytes: u64) -> ExpireHistory {
    if !state.has_default_retention() {
        return ExpireHistory::default();
    }
    let freed = FreedBytes { state, node };
    let mut segments = Vec::from_iter(state.history.iter());
    segments.retain(|(_, one)| state.has_passed(one.finished_at.plus_millis(MIN_HISTORY_MILLIS), state.now));
    segments.sort_by_key(|(_, segment)| segment.finished_at);

    let mut outputs = Vec::new();
    for (id, segment) in &segments {
        let removable = segment.outputs.iter().filter(|(kind, _)| **kind != OutputKind::Files);
        outputs.extend(removable.map(|(kind, output)| ((**id, *kind), freed.by(output.blobs()))));
    }
    outputs.sort_by_key(|((_, kind), _)| (*kind == OutputKind::Artifacts(None), *kind));
    let outputs = enough_for(bytes, outputs.into_iter());
    // A run would take its output on other nodes with it.
    segments
        .retain(|(_, one)| outputs.is_empty() && one.outputs.keys().all(|kind| *kind == OutputKind::Files));
    let segments = enough_for(bytes, segments.into_iter().map(|(id, one)| (*id, freed.by(one.blobs()))));
    ExpireHistory { segments, outputs }
}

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
