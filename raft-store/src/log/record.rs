//! The records in the log's files: a journal of changes. Replaying it yields the log, the vote and the commit
//! index.

use codec::{self, Error};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use serde::{Deserialize, Serialize};

use crate::encoding::{self, Encodable};
use crate::types::TypeConfig;

/// What error messages call a record.
const RECORD_DESCRIPTION: &str = "a record of the log";

/// The vote, the commit index, and the ids of the last purged entry and the last entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    #[serde(with = "encoding")]
    pub vote: Option<VoteOf<TypeConfig>>,
    #[serde(with = "encoding")]
    pub committed: Option<LogIdOf<TypeConfig>>,
    /// The last entry that was removed because a snapshot covers it.
    #[serde(with = "encoding")]
    pub purged: Option<LogIdOf<TypeConfig>>,
    /// The last entry's id. Equals `purged` when the log has no entries.
    #[serde(with = "encoding")]
    pub last: Option<LogIdOf<TypeConfig>>,
}

#[derive(Debug)]
pub enum Record {
    /// The first record of each file. Summarises all earlier files, so that they can be deleted.
    LogSummary(LogSummary),
    Entry(EntryOf<TypeConfig>),
    Vote(VoteOf<TypeConfig>),
    Committed(LogIdOf<TypeConfig>),
    /// Removes the entries after the given id, or all entries if it is None.
    Truncate(Option<LogIdOf<TypeConfig>>),
    /// Removes the entries up to and including the given id.
    Purge(LogIdOf<TypeConfig>),
}

// A stored record is one of these bytes, followed by its encoded value.
const SUMMARY: u8 = 1;
const ENTRY: u8 = 2;
const VOTE: u8 = 3;
const COMMITTED: u8 = 4;
const TRUNCATE: u8 = 5;
const PURGE: u8 = 6;

/// Encodes a [`Record::Entry`] from a borrowed entry.
pub(super) fn encode_entry(entry: &EntryOf<TypeConfig>, out: &mut Vec<u8>) -> Result<(), Error> {
    encode(ENTRY, entry, out)
}

fn encode<T: Encodable>(kind: u8, value: &T, out: &mut Vec<u8>) -> Result<(), Error> {
    out.push(kind);
    codec::encode_into(&value.to_encoded(), out)
}

fn decode<T: Encodable>(bytes: &[u8]) -> Result<T, Error> {
    let encoded = codec::decode(bytes, codec::MAX_BYTES)?;
    T::from_encoded(encoded)
        .map_err(|error| Error::Malformed { what: RECORD_DESCRIPTION, why: error.to_string() })
}

impl Record {
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        match self {
            Self::LogSummary(summary) => {
                out.push(SUMMARY);
                codec::encode_into(summary, out)
            }
            Self::Entry(entry) => encode_entry(entry, out),
            Self::Vote(vote) => encode(VOTE, vote, out),
            Self::Committed(id) => encode(COMMITTED, id, out),
            Self::Truncate(last) => encode(TRUNCATE, last, out),
            Self::Purge(id) => encode(PURGE, id, out),
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (kind, value) = bytes.split_first().ok_or(Error::Empty { what: RECORD_DESCRIPTION })?;

        Ok(match *kind {
            SUMMARY => Self::LogSummary(codec::decode(value, codec::MAX_BYTES)?),
            ENTRY => Self::Entry(decode(value)?),
            VOTE => Self::Vote(decode(value)?),
            COMMITTED => Self::Committed(decode(value)?),
            TRUNCATE => Self::Truncate(decode(value)?),
            PURGE => Self::Purge(decode(value)?),
            other => {
                return Err(Error::Malformed {
                    what: RECORD_DESCRIPTION,
                    why: format!("unknown kind {other}"),
                });
            }
        })
    }
}
