//! The disk and wire formats of Raft's records. Troupe defines them itself, so that upgrading openraft
//! changes neither.
//!
//! [`Encodable`] converts each openraft type to and from its format. Use it on a field with
//! `#[serde(with = "crate::encoding")]`. These formats belong to format version 1 and must never change:
//! `tests/golden/raft.txt` pins their bytes.
//!
//! The rest of this file is a list of pairs: a format, then its conversion. The order of fields and variants
//! is part of each format.

use std::collections::{BTreeMap, BTreeSet};

use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, LogId as RaftLogId, Membership as RaftMembership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::{NodeAddress, Proposal, TypeConfig};
use crate::wire::AppendAnswer;

/// A record that decodes, but that no node writes.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRecord {
    #[error("the stored vote names no node")]
    VoteWithoutNode,
    #[error(transparent)]
    Membership(Box<dyn std::error::Error + Send + Sync>),
}

/// Converts an openraft type to and from Troupe's stable format.
pub trait Encodable: Sized {
    /// The form that is serialised. It borrows commands, because one append may carry thousands of them.
    type Encoded<'a>: Serialize
    where
        Self: 'a;
    /// The owned form that is deserialised.
    type Decoded: DeserializeOwned;

    fn to_encoded(&self) -> Self::Encoded<'_>;

    /// Converts the deserialised form back to the openraft type.
    fn from_encoded(encoded: Self::Decoded) -> Result<Self, InvalidRecord>;
}

/// Called by serde for a field with `#[serde(with = "crate::encoding")]`, like [`deserialize`].
pub(crate) fn serialize<T: Encodable, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_encoded().serialize(serializer)
}

pub(crate) fn deserialize<'de, T: Encodable, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let decoded = T::Decoded::deserialize(deserializer)?;
    T::from_encoded(decoded).map_err(de::Error::custom)
}

impl<T: Encodable> Encodable for Option<T> {
    type Encoded<'a>
        = Option<T::Encoded<'a>>
    where
        Self: 'a;
    type Decoded = Option<T::Decoded>;

    fn to_encoded(&self) -> Self::Encoded<'_> {
        self.as_ref().map(T::to_encoded)
    }

    fn from_encoded(encoded: Self::Decoded) -> Result<Self, InvalidRecord> {
        encoded.map(T::from_encoded).transpose()
    }
}

#[derive(Serialize, Deserialize)]
pub struct LogId {
    term: u64,
    index: u64,
}

impl Encodable for LogIdOf<TypeConfig> {
    type Encoded<'a> = LogId;
    type Decoded = LogId;

    fn to_encoded(&self) -> LogId {
        LogId { term: self.leader_id.term, index: self.index }
    }

    fn from_encoded(LogId { term, index }: LogId) -> Result<Self, InvalidRecord> {
        Ok(RaftLogId { leader_id: term.into(), index })
    }
}

#[derive(Serialize, Deserialize)]
pub struct Vote {
    pub term: u64,
    /// Always `Some`. The `Option` is part of the stored format.
    pub voted_for: Option<u64>,
    pub committed: bool,
}

impl Encodable for VoteOf<TypeConfig> {
    type Encoded<'a> = Vote;
    type Decoded = Vote;

    fn to_encoded(&self) -> Vote {
        let term = self.leader_id.term;
        let voted_for = Some(self.leader_id.voted_for);
        Vote { term, voted_for, committed: self.committed }
    }

    fn from_encoded(Vote { term, voted_for, committed }: Vote) -> Result<Self, InvalidRecord> {
        let voted_for = voted_for.ok_or(InvalidRecord::VoteWithoutNode)?;
        Ok(if committed { Self::new_committed(term, voted_for) } else { Self::new(term, voted_for) })
    }
}

#[derive(Serialize, Deserialize)]
pub struct Membership {
    /// One set of voters; two during a membership change.
    pub voters: Vec<BTreeSet<u64>>,
    pub nodes: BTreeMap<u64, NodeAddress>,
}

impl Encodable for RaftMembership<u64, NodeAddress> {
    type Encoded<'a> = Membership;
    type Decoded = Membership;

    fn to_encoded(&self) -> Membership {
        let nodes = self.nodes().map(|(id, address)| (*id, address.clone())).collect();
        Membership { voters: self.get_joint_config().clone(), nodes }
    }

    fn from_encoded(Membership { voters, nodes }: Membership) -> Result<Self, InvalidRecord> {
        Self::new(voters, nodes).map_err(|error| InvalidRecord::Membership(error.into()))
    }
}

#[derive(Serialize, Deserialize)]
pub struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl Encodable for StoredMembershipOf<TypeConfig> {
    type Encoded<'a> = StoredMembership;
    type Decoded = StoredMembership;

    fn to_encoded(&self) -> StoredMembership {
        StoredMembership { log_id: self.log_id().to_encoded(), membership: self.membership().to_encoded() }
    }

    fn from_encoded(
        StoredMembership { log_id, membership }: StoredMembership,
    ) -> Result<Self, InvalidRecord> {
        Ok(Self::new(Encodable::from_encoded(log_id)?, Encodable::from_encoded(membership)?))
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty. The field is part of the stored format.
    snapshot_id: String,
}

impl Encodable for SnapshotMetaOf<TypeConfig> {
    type Encoded<'a> = SnapshotMeta;
    type Decoded = SnapshotMeta;

    fn to_encoded(&self) -> SnapshotMeta {
        let last_log_id = self.last_log_id.to_encoded();
        let last_membership = self.last_membership.to_encoded();
        SnapshotMeta { last_log_id, last_membership, snapshot_id: String::new() }
    }

    fn from_encoded(
        SnapshotMeta { last_log_id, last_membership, .. }: SnapshotMeta,
    ) -> Result<Self, InvalidRecord> {
        Ok(Self {
            last_log_id: Encodable::from_encoded(last_log_id)?,
            last_membership: Encodable::from_encoded(last_membership)?,
        })
    }
}

/// A log entry. `P` is its command: borrowed for writing, owned for reading.
#[derive(Serialize, Deserialize)]
pub struct Entry<P> {
    log_id: LogId,
    payload: Payload<P>,
}

#[derive(Serialize, Deserialize)]
enum Payload<P> {
    Blank,
    Command(P),
    Membership(Membership),
}

impl Encodable for EntryOf<TypeConfig> {
    type Encoded<'a> = Entry<&'a Proposal>;
    type Decoded = Entry<Proposal>;

    fn to_encoded(&self) -> Entry<&Proposal> {
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(proposal) => Payload::Command(proposal),
            EntryPayload::Membership(membership) => Payload::Membership(membership.to_encoded()),
        };
        Entry { log_id: self.log_id.to_encoded(), payload }
    }

    fn from_encoded(Entry { log_id, payload }: Entry<Proposal>) -> Result<Self, InvalidRecord> {
        let payload = match payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Command(proposal) => EntryPayload::Normal(proposal),
            Payload::Membership(membership) => EntryPayload::Membership(Encodable::from_encoded(membership)?),
        };
        Ok(Self { log_id: Encodable::from_encoded(log_id)?, payload })
    }
}

/// Serialises entries one by one, without copying them.
pub struct Entries<'a>(&'a [EntryOf<TypeConfig>]);

impl Serialize for Entries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(Encodable::to_encoded))
    }
}

/// An append request. `E` is its list of entries: borrowed for writing, owned for reading.
#[derive(Serialize, Deserialize)]
pub struct Append<E> {
    vote: Vote,
    previous: Option<LogId>,
    entries: E,
    committed: Option<LogId>,
}

impl Encodable for AppendEntriesRequest<TypeConfig> {
    type Encoded<'a> = Append<Entries<'a>>;
    type Decoded = Append<Vec<Entry<Proposal>>>;

    fn to_encoded(&self) -> Append<Entries<'_>> {
        Append {
            vote: self.vote.to_encoded(),
            previous: self.prev_log_id.to_encoded(),
            entries: Entries(&self.entries),
            committed: self.leader_commit.to_encoded(),
        }
    }

    fn from_encoded(
        Append { vote, previous, entries, committed }: Self::Decoded,
    ) -> Result<Self, InvalidRecord> {
        Ok(Self {
            vote: Encodable::from_encoded(vote)?,
            prev_log_id: Encodable::from_encoded(previous)?,
            entries: entries.into_iter().map(Encodable::from_encoded).collect::<Result<_, _>>()?,
            leader_commit: Encodable::from_encoded(committed)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub enum AppendResult {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl Encodable for AppendAnswer {
    type Encoded<'a> = AppendResult;
    type Decoded = AppendResult;

    fn to_encoded(&self) -> AppendResult {
        match self {
            Self::Success => AppendResult::Success,
            Self::PartialSuccess(last) => AppendResult::PartialSuccess(last.to_encoded()),
            Self::Conflict => AppendResult::Conflict,
            Self::HigherVote(vote) => AppendResult::HigherVote(vote.to_encoded()),
        }
    }

    fn from_encoded(encoded: AppendResult) -> Result<Self, InvalidRecord> {
        Ok(match encoded {
            AppendResult::Success => Self::Success,
            AppendResult::PartialSuccess(last) => Self::PartialSuccess(Encodable::from_encoded(last)?),
            AppendResult::Conflict => Self::Conflict,
            AppendResult::HigherVote(vote) => Self::HigherVote(Encodable::from_encoded(vote)?),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct EncodedVoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    leadership_transfer: bool,
}

impl Encodable for VoteRequest<TypeConfig> {
    type Encoded<'a> = EncodedVoteRequest;
    type Decoded = EncodedVoteRequest;

    fn to_encoded(&self) -> EncodedVoteRequest {
        let vote = self.vote.to_encoded();
        let last_log_id = self.last_log_id.to_encoded();
        EncodedVoteRequest { vote, last_log_id, leadership_transfer: self.leadership_transfer_from.is_some() }
    }

    fn from_encoded(
        EncodedVoteRequest { vote, last_log_id, leadership_transfer }: EncodedVoteRequest,
    ) -> Result<Self, InvalidRecord> {
        let vote: VoteOf<TypeConfig> = Encodable::from_encoded(vote)?;
        Ok(Self {
            vote,
            last_log_id: Encodable::from_encoded(last_log_id)?,
            // The format only says whether a leader hands over, so the candidate's own vote is a placeholder.
            // `Server::name_previous_leader` replaces it with that leader's vote.
            leadership_transfer_from: leadership_transfer.then_some(vote),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct EncodedVoteResponse {
    vote: Vote,
    granted: bool,
    last_log_id: Option<LogId>,
}

impl Encodable for VoteResponse<TypeConfig> {
    type Encoded<'a> = EncodedVoteResponse;
    type Decoded = EncodedVoteResponse;

    fn to_encoded(&self) -> EncodedVoteResponse {
        let vote = self.vote.to_encoded();
        let last_log_id = self.last_log_id.to_encoded();
        EncodedVoteResponse { vote, granted: self.vote_granted, last_log_id }
    }

    fn from_encoded(
        EncodedVoteResponse { vote, granted, last_log_id }: EncodedVoteResponse,
    ) -> Result<Self, InvalidRecord> {
        Ok(Self {
            vote: Encodable::from_encoded(vote)?,
            vote_granted: granted,
            last_log_id: Encodable::from_encoded(last_log_id)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct TransferRequest {
    from: Vote,
    to: u64,
    last_log_id: Option<LogId>,
}

impl Encodable for TransferLeaderRequest<TypeConfig> {
    type Encoded<'a> = TransferRequest;
    type Decoded = TransferRequest;

    fn to_encoded(&self) -> TransferRequest {
        let last_log_id = self.last_log_id().map(Encodable::to_encoded);
        TransferRequest { from: self.from_leader().to_encoded(), to: *self.to_node_id(), last_log_id }
    }

    fn from_encoded(
        TransferRequest { from, to, last_log_id }: TransferRequest,
    ) -> Result<Self, InvalidRecord> {
        Ok(Self::new(Encodable::from_encoded(from)?, to, Encodable::from_encoded(last_log_id)?))
    }
}

#[derive(Serialize, Deserialize)]
pub enum TransferFailure {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

impl Encodable for TransferLeaderResponse<TypeConfig> {
    type Encoded<'a> = Result<(), TransferFailure>;
    type Decoded = Result<(), TransferFailure>;

    fn to_encoded(&self) -> Result<(), TransferFailure> {
        self.as_ref().copied().map_err(|why| match why {
            TransferLeaderError::VoteChanged { expected, actual } => {
                TransferFailure::VoteChanged { expected: expected.to_encoded(), actual: actual.to_encoded() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => TransferFailure::LogNotFlushed {
                expected: expected.to_encoded(),
                actual: actual.to_encoded(),
            },
        })
    }

    fn from_encoded(encoded: Result<(), TransferFailure>) -> Result<Self, InvalidRecord> {
        Ok(match encoded {
            Ok(()) => Ok(()),
            Err(TransferFailure::VoteChanged { expected, actual }) => Err(TransferLeaderError::VoteChanged {
                expected: Encodable::from_encoded(expected)?,
                actual: Encodable::from_encoded(actual)?,
            }),
            Err(TransferFailure::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: Encodable::from_encoded(expected)?,
                    actual: Encodable::from_encoded(actual)?,
                })
            }
        })
    }
}

impl Encodable for SnapshotResponse<TypeConfig> {
    type Encoded<'a> = Vote;
    type Decoded = Vote;

    fn to_encoded(&self) -> Vote {
        self.vote.to_encoded()
    }

    fn from_encoded(vote: Vote) -> Result<Self, InvalidRecord> {
        Ok(Self::new(Encodable::from_encoded(vote)?))
    }
}
