//! The names of this crate's metrics and their descriptions.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge};

use crate::status::Status;

/// Histogram: seconds from the append of log entries until they are synced on this node's disk.
pub(crate) const APPEND_SECONDS: &str = "troupe_raft_append_seconds";
/// Histogram: entries that shared one sync of this node's log.
pub(crate) const SYNC_ENTRIES: &str = "troupe_raft_sync_entries";
/// Histogram: seconds that a proposal took on the node that made it, including forwarding and waiting for a
/// leader.
pub(crate) const PROPOSE_SECONDS: &str = "troupe_raft_propose_seconds";
/// Histogram, on the leader: seconds until a batch of proposals is committed and applied here.
pub(crate) const WRITE_SECONDS: &str = "troupe_raft_write_seconds";
/// Histogram, on the leader: seconds until a member has synced and answered an append of entries.
pub(crate) const REPLICATE_SECONDS: &str = "troupe_raft_replicate_seconds";
/// Histogram, on the leader: seconds until a member has answered a heartbeat.
pub(crate) const HEARTBEAT_SECONDS: &str = "troupe_raft_heartbeat_seconds";
/// Counter: commands from other nodes or clients that the leader denied as unauthorised.
pub(crate) const REFUSED_PROPOSALS: &str = "troupe_raft_refused_proposals_total";
/// Gauge: bytes that can still be written to the disk of the data directory.
pub(crate) const DISK_FREE: &str = "troupe_disk_free_bytes";
const TERM: &str = "troupe_raft_term";
pub(crate) const LEADER: &str = "troupe_raft_leader";
const VOTERS: &str = "troupe_raft_voters";
const VOTER: &str = "troupe_raft_voter";
const LAST_LOG: &str = "troupe_raft_last_log_index";
const APPLIED: &str = "troupe_raft_applied_index";
const LAG: &str = "troupe_raft_lag_entries";

/// Registers the descriptions with the installed recorder.
pub fn describe() {
    describe_histogram!(
        APPEND_SECONDS,
        Unit::Seconds,
        "Time from the append of log entries to their being synced on this node's disk"
    );
    describe_histogram!(SYNC_ENTRIES, "Entries that shared one sync of this node's log");
    describe_histogram!(
        PROPOSE_SECONDS,
        Unit::Seconds,
        "Time of a proposal on the node that made it, forwarding and waiting for a leader included"
    );
    describe_histogram!(
        WRITE_SECONDS,
        Unit::Seconds,
        "On the leader: time from a batch of proposals until all of it is committed and applied"
    );
    describe_histogram!(
        REPLICATE_SECONDS,
        Unit::Seconds,
        "On the leader: time until a member has answered an append of entries, its sync included"
    );
    describe_histogram!(
        HEARTBEAT_SECONDS,
        Unit::Seconds,
        "On the leader: time until a member has answered a heartbeat"
    );

    describe_counter!(
        REFUSED_PROPOSALS,
        "Forwarded commands that were refused because their sender lacked the right"
    );
    counter!(REFUSED_PROPOSALS).increment(0);

    describe_gauge!(
        DISK_FREE,
        Unit::Bytes,
        "Bytes that can still be written to the disk of the data directory"
    );

    describe_gauge!(TERM, "Raft's term, as this node knows it");
    describe_gauge!(LEADER, "1 on the node that leads a majority, 0 on the others");
    describe_gauge!(VOTERS, "Members that vote, as this node knows them");
    describe_gauge!(VOTER, "1 on the nodes that vote, 0 on the others");
    describe_gauge!(LAST_LOG, "Index of the last entry in this node's log");
    describe_gauge!(APPLIED, "Index of the last entry that this node has applied");
    describe_gauge!(LAG, "On the leader: entries that a member is behind");
}

/// Sets the gauges that follow Raft's status.
pub(crate) fn record(status: &Status, me: domain::NodeId) {
    gauge!(TERM).set(to_f64(status.leadership.term));
    gauge!(VOTERS).set(to_f64(status.voters.len() as u64));
    gauge!(VOTER).set(f64::from(u8::from(status.voters.contains(&me))));
    gauge!(LAST_LOG).set(to_f64(status.last_log));
    gauge!(APPLIED).set(to_f64(status.applied));
    for (node, lag) in &status.lag {
        gauge!(LAG, "node" => node.to_string()).set(to_f64(*lag));
    }
}

/// Converts to a gauge value. The result is exact up to 2^53, which no term, index or size reaches.
#[allow(clippy::cast_precision_loss)]
pub(crate) fn to_f64(n: u64) -> f64 {
    n as f64
}
