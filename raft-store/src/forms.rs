//! Raft's records as they are stored and sent. The formats are our own, so that a new version of openraft
//! changes neither the disk nor the wire.
//!
//! [`Form`] defines how each type of openraft is written and read; `#[serde(with = "crate::forms")]` uses it
//! for a field. These formats belong to format version 1 and must never change: `tests/golden/raft.txt` has
//! their bytes.
//!
//! Must not depend on where records are stored or sent.

use std::collections::{BTreeMap, BTreeSet};

use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{EntryPayload, LogId as RaftLogId, Membership as RaftMembership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::types::{NodeAddress, Proposal, TypeConfig};

/// A type of openraft that is stored or sent.
pub(crate) trait Form: Sized {
    /// The type that is written. It borrows commands, because an append writes thousands of them.
    type Written<'a>: Serialize
    where
        Self: 'a;
    /// The type that is read.
    type Read: DeserializeOwned;

    fn written(&self) -> Self::Written<'_>;

    /// Converts from the type that is read.
    ///
    /// # Errors
    /// A message, when the values are invalid.
    fn of(form: Self::Read) -> Result<Self, String>;
}

pub(crate) fn serialize<T: Form, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.written().serialize(serializer)
}

pub(crate) fn deserialize<'de, T: Form, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::of(T::Read::deserialize(deserializer)?).map_err(de::Error::custom)
}

impl<T: Form> Form for Option<T> {
    type Written<'a>
        = Option<T::Written<'a>>
    where
        Self: 'a;
    type Read = Option<T::Read>;

    fn written(&self) -> Self::Written<'_> {
        self.as_ref().map(T::written)
    }

    fn of(form: Self::Read) -> Result<Self, String> {
        form.map(T::of).transpose()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogId {
    term: u64,
    index: u64,
}

impl Form for LogIdOf<TypeConfig> {
    type Written<'a> = LogId;
    type Read = LogId;

    fn written(&self) -> LogId {
        LogId { term: self.leader_id.term, index: self.index }
    }

    fn of(LogId { term, index }: LogId) -> Result<Self, String> {
        Ok(RaftLogId { leader_id: term.into(), index })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Vote {
    term: u64,
    /// Always set. The format has an option here.
    voted_for: Option<u64>,
    committed: bool,
}

impl Form for VoteOf<TypeConfig> {
    type Written<'a> = Vote;
    type Read = Vote;

    fn written(&self) -> Vote {
        let (term, voted_for) = (self.leader_id.term, Some(self.leader_id.voted_for));
        Vote { term, voted_for, committed: self.committed }
    }

    fn of(Vote { term, voted_for, committed }: Vote) -> Result<Self, String> {
        let voted_for = voted_for.ok_or("a vote without a node")?;
        Ok(if committed { Self::new_committed(term, voted_for) } else { Self::new(term, voted_for) })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Membership {
    /// One set of voters; two during a membership change.
    voters: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, NodeAddress>,
}

impl Form for RaftMembership<u64, NodeAddress> {
    type Written<'a> = Membership;
    type Read = Membership;

    fn written(&self) -> Membership {
        let nodes = self.nodes().map(|(id, address)| (*id, address.clone())).collect();
        Membership { voters: self.get_joint_config().clone(), nodes }
    }

    fn of(Membership { voters, nodes }: Membership) -> Result<Self, String> {
        Self::new(voters, nodes).map_err(|error| error.to_string())
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl Form for StoredMembershipOf<TypeConfig> {
    type Written<'a> = StoredMembership;
    type Read = StoredMembership;

    fn written(&self) -> StoredMembership {
        StoredMembership { log_id: self.log_id().written(), membership: self.membership().written() }
    }

    fn of(StoredMembership { log_id, membership }: StoredMembership) -> Result<Self, String> {
        Ok(Self::new(Form::of(log_id)?, Form::of(membership)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty. Kept for the format.
    snapshot_id: String,
}

impl Form for SnapshotMetaOf<TypeConfig> {
    type Written<'a> = SnapshotMeta;
    type Read = SnapshotMeta;

    fn written(&self) -> SnapshotMeta {
        let (last_log_id, last_membership) = (self.last_log_id.written(), self.last_membership.written());
        SnapshotMeta { last_log_id, last_membership, snapshot_id: String::new() }
    }

    fn of(SnapshotMeta { last_log_id, last_membership, .. }: SnapshotMeta) -> Result<Self, String> {
        Ok(Self { last_log_id: Form::of(last_log_id)?, last_membership: Form::of(last_membership)? })
    }
}

/// A log entry. `P` is its command, or the place where the command is stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct Entry<P> {
    log_id: LogId,
    payload: Payload<P>,
}

#[derive(Serialize, Deserialize)]
enum Payload<P> {
    Blank,
    Command(P),
    Membership(Membership),
}

impl Form for EntryOf<TypeConfig> {
    type Written<'a> = Entry<&'a Proposal>;
    type Read = Entry<Proposal>;

    fn written(&self) -> Entry<&Proposal> {
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(proposal) => Payload::Command(proposal),
            EntryPayload::Membership(membership) => Payload::Membership(membership.written()),
        };
        Entry { log_id: self.log_id.written(), payload }
    }

    fn of(Entry { log_id, payload }: Entry<Proposal>) -> Result<Self, String> {
        let payload = match payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Command(proposal) => EntryPayload::Normal(proposal),
            Payload::Membership(membership) => EntryPayload::Membership(Form::of(membership)?),
        };
        Ok(Self { log_id: Form::of(log_id)?, payload })
    }
}

/// Serialises entries one by one, without copying them.
pub(crate) struct Entries<'a>(&'a [EntryOf<TypeConfig>]);

impl Serialize for Entries<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(Form::written))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Append<E> {
    vote: Vote,
    previous: Option<LogId>,
    entries: E,
    committed: Option<LogId>,
}

impl Form for AppendEntriesRequest<TypeConfig> {
    type Written<'a> = Append<Entries<'a>>;
    type Read = Append<Vec<Entry<Proposal>>>;

    fn written(&self) -> Append<Entries<'_>> {
        Append {
            vote: self.vote.written(),
            previous: self.prev_log_id.written(),
            entries: Entries(&self.entries),
            committed: self.leader_commit.written(),
        }
    }

    fn of(Append { vote, previous, entries, committed }: Self::Read) -> Result<Self, String> {
        Ok(Self {
            vote: Form::of(vote)?,
            prev_log_id: Form::of(previous)?,
            entries: entries.into_iter().map(Form::of).collect::<Result<_, _>>()?,
            leader_commit: Form::of(committed)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Appended {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl Form for AppendEntriesResponse<TypeConfig> {
    type Written<'a> = Appended;
    type Read = Appended;

    fn written(&self) -> Appended {
        match self {
            Self::Success => Appended::Success,
            Self::PartialSuccess(last) => Appended::PartialSuccess(last.written()),
            Self::Conflict => Appended::Conflict,
            Self::HigherVote(vote) => Appended::HigherVote(vote.written()),
        }
    }

    fn of(form: Appended) -> Result<Self, String> {
        Ok(match form {
            Appended::Success => Self::Success,
            Appended::PartialSuccess(last) => Self::PartialSuccess(Form::of(last)?),
            Appended::Conflict => Self::Conflict,
            Appended::HigherVote(vote) => Self::HigherVote(Form::of(vote)?),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    leadership_transfer: bool,
}

impl Form for VoteRequest<TypeConfig> {
    type Written<'a> = Candidacy;
    type Read = Candidacy;

    fn written(&self) -> Candidacy {
        let (vote, last_log_id) = (self.vote.written(), self.last_log_id.written());
        Candidacy { vote, last_log_id, leadership_transfer: self.leadership_transfer }
    }

    fn of(Candidacy { vote, last_log_id, leadership_transfer }: Candidacy) -> Result<Self, String> {
        Ok(Self { vote: Form::of(vote)?, last_log_id: Form::of(last_log_id)?, leadership_transfer })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Voted {
    vote: Vote,
    granted: bool,
    last_log_id: Option<LogId>,
}

impl Form for VoteResponse<TypeConfig> {
    type Written<'a> = Voted;
    type Read = Voted;

    fn written(&self) -> Voted {
        let (vote, last_log_id) = (self.vote.written(), self.last_log_id.written());
        Voted { vote, granted: self.vote_granted, last_log_id }
    }

    fn of(Voted { vote, granted, last_log_id }: Voted) -> Result<Self, String> {
        Ok(Self { vote: Form::of(vote)?, vote_granted: granted, last_log_id: Form::of(last_log_id)? })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct HandOver {
    from: Vote,
    to: u64,
    last_log_id: Option<LogId>,
}

impl Form for TransferLeaderRequest<TypeConfig> {
    type Written<'a> = HandOver;
    type Read = HandOver;

    fn written(&self) -> HandOver {
        let last_log_id = self.last_log_id().map(Form::written);
        HandOver { from: self.from_leader().written(), to: *self.to_node_id(), last_log_id }
    }

    fn of(HandOver { from, to, last_log_id }: HandOver) -> Result<Self, String> {
        Ok(Self::new(Form::of(from)?, to, Form::of(last_log_id)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum NotHandedOver {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

impl Form for TransferLeaderResponse<TypeConfig> {
    type Written<'a> = Result<(), NotHandedOver>;
    type Read = Result<(), NotHandedOver>;

    fn written(&self) -> Result<(), NotHandedOver> {
        self.as_ref().copied().map_err(|why| match why {
            TransferLeaderError::VoteChanged { expected, actual } => {
                NotHandedOver::VoteChanged { expected: expected.written(), actual: actual.written() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                NotHandedOver::LogNotFlushed { expected: expected.written(), actual: actual.written() }
            }
        })
    }

    fn of(form: Result<(), NotHandedOver>) -> Result<Self, String> {
        Ok(match form {
            Ok(()) => Ok(()),
            Err(NotHandedOver::VoteChanged { expected, actual }) => Err(TransferLeaderError::VoteChanged {
                expected: Form::of(expected)?,
                actual: Form::of(actual)?,
            }),
            Err(NotHandedOver::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: Form::of(expected)?,
                    actual: Form::of(actual)?,
                })
            }
        })
    }
}

impl Form for SnapshotResponse<TypeConfig> {
    type Written<'a> = Vote;
    type Read = Vote;

    fn written(&self) -> Vote {
        self.vote.written()
    }

    fn of(vote: Vote) -> Result<Self, String> {
        Ok(Self::new(Form::of(vote)?))
    }
}

#[cfg(test)]
pub(crate) mod tests;
