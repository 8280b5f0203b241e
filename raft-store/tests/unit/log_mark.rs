//! Tests the size of the log's mark file.

use openraft::LogId;
use openraft::alias::VoteOf;
use raft_store::internals::frame;
use raft_store::internals::log::{LogSummary, MARK_BYTES, Mark};
use raft_store::{LogDoubt, TypeConfig};

#[test]
fn largest_mark_fits() -> Result<(), codec::Error> {
    let id = Some(LogId::new_term_index(u64::MAX, u64::MAX));
    let vote = Some(VoteOf::<TypeConfig>::new(u64::MAX, u64::MAX));
    let summary = LogSummary { vote, committed: id, purged: id, last: id };
    let mark =
        Mark { file: u64::MAX, synced: u64::MAX, summary, doubt: Some(LogDoubt::Shortened { had: id }) };
    let bytes = frame::put(&mut Vec::new(), 0, 0, |out| codec::encode_into(&mark, out))?;
    assert!(bytes as usize <= MARK_BYTES, "{bytes}");
    Ok(())
}
