//! Tests that the bytes of the log's records never change.

use codec::Error;
use raft_store::internals::log::{LogSummary, Record};

use super::encoding::{assert_as_ever, entries, log_id, vote};

#[test]
fn records_are_stored_as_ever() -> Result<(), Error> {
    let summary = LogSummary {
        vote: Some(vote()),
        committed: Some(log_id(3, 8)),
        purged: Some(log_id(1, 4)),
        last: Some(log_id(3, 9)),
    };
    let others = [
        ("Log.Standing", Record::LogSummary(summary)),
        ("Log.Standing.Empty", Record::LogSummary(LogSummary::default())),
        ("Log.Vote", Record::Vote(vote())),
        ("Log.Committed", Record::Committed(log_id(3, 8))),
        ("Log.Truncate", Record::Truncate(Some(log_id(3, 8)))),
        ("Log.Truncate.All", Record::Truncate(None)),
        ("Log.Purge", Record::Purge(log_id(1, 4))),
    ];
    let entries = entries().map(|(kind, entry)| (format!("Log.Entry.{kind}"), Record::Entry(entry)));
    let others = others.map(|(name, record)| (name.to_owned(), record));
    for (name, record) in others.into_iter().chain(entries) {
        let mut bytes = Vec::new();
        record.encode(&mut bytes)?;
        assert_as_ever(&name, &bytes);
        assert_eq!(format!("{:?}", Record::decode(&bytes)?), format!("{record:?}"));
    }
    Ok(())
}
