//! Changes of the storage, in the form in which the workload reports them to the model.

use domain::{ClusterId, Right, Timestamp, TokenId};
use openraft::EntryPayload;
use openraft::LogId;
use openraft::alias::{EntryOf, LogIdOf};
use openraft::entry::RaftEntry;
use raft_store::{Proposal, TypeConfig};
use serde::{Deserialize, Serialize};
use state_machine::{Command, Entry};

/// A log id: term and index.
pub type Id = (u64, u64);

/// A change, reported before it is made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Append entries of one term.
    Append {
        term: u64,
        /// Index of the first entry.
        first: u64,
        /// Number of entries.
        count: u64,
        /// Determines the entries' content, together with their ids.
        salt: u64,
    },
    /// Save a vote.
    Vote { term: u64, node: u64 },
    /// Save the last committed entry.
    Committed(Id),
    /// Remove the entries after this one, or all entries.
    Truncate(Option<Id>),
    /// Remove the entries up to this one.
    Purge(Id),
    /// Write a snapshot of the state after this entry.
    Snapshot(Id),
}

/// A report of the workload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The next change is about to start. Changes are numbered from 0.
    Begins(Op),
    /// The change with this number was acknowledged.
    Acknowledged(u64),
}

/// Converts to openraft's type.
#[must_use]
pub fn log_id((term, index): Id) -> LogIdOf<TypeConfig> {
    LogId::new_term_index(term, index)
}

/// Creates the entry of an id. Most are small, but some are larger than a log file.
#[must_use]
pub fn entry(term: u64, index: u64, salt: u64) -> EntryOf<TypeConfig> {
    let mixed = (term ^ index.rotate_left(20) ^ salt.rotate_left(40)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let length = match mixed >> 58 {
        0 => 40_000,
        1..8 => 3_000,
        _ => mixed >> 57,
    };
    let command = match index {
        1 => Command::from(state_machine::InitCluster {
            cluster: ClusterId(1),
            token: TokenId(1),
            token_hash: [7; 32],
            old_defaults: None.into(),
        }),
        _ => Command::from(state_machine::CreateToken {
            id: TokenId(u128::from(mixed)),
            // Use letters, so that no sector of the content consists of zeros.
            name: format!("{mixed:x}").chars().cycle().take(length as usize).collect(),
            hash: [mixed as u8; 32],
            right: Right::Read,
            expires_at: None,
            grant: None.into(),
        }),
    };
    let proposal = Proposal::new(Entry::new(Timestamp(index), command));
    EntryOf::<TypeConfig>::new(log_id((term, index)), EntryPayload::Normal(proposal))
}
