//! The records in the log's files: a journal of changes. Replaying it yields the log, the vote and the commit
//! index.

use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use serde::{Deserialize, Serialize};

use crate::forms::{self, Form};
use crate::types::TypeConfig;
use codec::{self, Error};

/// Everything besides the entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    #[serde(with = "forms")]
    pub vote: Option<VoteOf<TypeConfig>>,
    #[serde(with = "forms")]
    pub committed: Option<LogIdOf<TypeConfig>>,
    /// The last entry that was removed because a snapshot covers it.
    #[serde(with = "forms")]
    pub purged: Option<LogIdOf<TypeConfig>>,
    /// The last entry, or the same as `purged` when the log has no entries.
    #[serde(with = "forms")]
    pub last: Option<LogIdOf<TypeConfig>>,
}

#[derive(Debug)]
pub(super) enum Record {
    /// The first record of each file: the result of all files before it.
    Standing(Standing),
    Entry(EntryOf<TypeConfig>),
    Vote(VoteOf<TypeConfig>),
    Committed(LogIdOf<TypeConfig>),
    /// The entries after this one are removed. None removes all.
    Truncate(Option<LogIdOf<TypeConfig>>),
    /// The entries up to this one are removed.
    Purge(LogIdOf<TypeConfig>),
}

const STANDING: u8 = 1;
const ENTRY: u8 = 2;
const VOTE: u8 = 3;
const COMMITTED: u8 = 4;
const TRUNCATE: u8 = 5;
const PURGE: u8 = 6;

pub(super) fn encode_entry(entry: &EntryOf<TypeConfig>, out: &mut Vec<u8>) -> Result<(), Error> {
    encode(ENTRY, entry, out)
}

fn encode<T: Form>(kind: u8, value: &T, out: &mut Vec<u8>) -> Result<(), Error> {
    out.push(kind);
    codec::encode_into(&value.written(), out)
}

fn decode<T: Form>(bytes: &[u8]) -> Result<T, Error> {
    let form = codec::decode(bytes, codec::MAX_BYTES)?;
    T::of(form).map_err(|why| Error::Malformed { what: WHAT, why })
}

const WHAT: &str = "a record of the log";

impl Record {
    /// Appends the encoded record to `out`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        match self {
            Self::Standing(standing) => {
                out.push(STANDING);
                codec::encode_into(standing, out)
            }
            Self::Entry(entry) => encode_entry(entry, out),
            Self::Vote(vote) => encode(VOTE, vote, out),
            Self::Committed(id) => encode(COMMITTED, id, out),
            Self::Truncate(last) => encode(TRUNCATE, last, out),
            Self::Purge(id) => encode(PURGE, id, out),
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (kind, value) = bytes.split_first().ok_or(Error::Empty { what: WHAT })?;
        Ok(match *kind {
            STANDING => Self::Standing(codec::decode(value, codec::MAX_BYTES)?),
            ENTRY => Self::Entry(decode(value)?),
            VOTE => Self::Vote(decode(value)?),
            COMMITTED => Self::Committed(decode(value)?),
            TRUNCATE => Self::Truncate(decode(value)?),
            PURGE => Self::Purge(decode(value)?),
            other => return Err(Error::Malformed { what: WHAT, why: format!("unknown kind {other}") }),
        })
    }
}

#[cfg(test)]
mod tests;
