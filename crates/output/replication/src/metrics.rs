//! Names and descriptions of the replication metrics.

use metrics::{counter, describe_counter, describe_gauge};

pub(crate) const BLOBS: &str = "troupe_storage_blobs";
pub(crate) const STORED_BYTES: &str = "troupe_storage_bytes";
pub(crate) const COPIED_BYTES: &str = "troupe_storage_copied_bytes_total";
pub(crate) const BAD_COPIES: &str = "troupe_storage_bad_copies_total";
pub(crate) const FINISHED_WITHOUT_COPIES: &str = "troupe_storage_finished_without_copies_total";
pub(crate) const ARCHIVED_RUNS: &str = "troupe_history_archived_runs_total";
pub(crate) const UNINDEXED_BLOBS: &str = "troupe_history_unindexed_blobs";

/// Describes the metrics, and starts the counters at 0.
pub fn describe() {
    describe_gauge!(BLOBS, "Blobs of the cluster by state: replicated, under_replicated or unavailable");
    describe_gauge!(STORED_BYTES, "Size of the copies that this node keeps");
    describe_counter!(
        COPIED_BYTES,
        "Bytes of the copies that this node gave to other nodes or to the bucket"
    );
    describe_counter!(BAD_COPIES, "Copies that this node found damaged or missing");
    describe_counter!(
        FINISHED_WITHOUT_COPIES,
        "Attempts of this node that ended before their output was copied"
    );
    describe_counter!(ARCHIVED_RUNS, "Finished runs that this node moved out of memory while it led");
    describe_gauge!(
        UNINDEXED_BLOBS,
        "Blobs that this node could not add to an index: runs, audit or statements"
    );
    for name in [COPIED_BYTES, BAD_COPIES, FINISHED_WITHOUT_COPIES, ARCHIVED_RUNS] {
        counter!(name).increment(0);
    }
}
