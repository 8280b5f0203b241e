//! Tests that the bytes of Raft's records never change on the wire. `log_record.rs` tests the stored
//! ones with samples from here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use domain::{RunId, Timestamp};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::{EntryPayload, Membership as RaftMembership};
use raft_store::internals::encoding::{Encodable, InvalidRecord, Membership, Vote};
use raft_store::internals::wire::{AppendAnswer, Request, Response};
use raft_store::{NodeAddress, Proposal, TypeConfig};
use state_machine::{Command, Entry};

/// Lines of `NAME HEX`.
const GOLDEN: &str = include_str!("../golden/raft.txt");

/// Compares an encoding with the golden one of the same name.
pub(crate) fn assert_as_ever(name: &str, bytes: &[u8]) {
    let now = bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    });
    let golden = GOLDEN.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    assert_eq!(
        Some(now.as_str()),
        golden,
        "{name}: encoding differs from tests/golden/raft.txt, or is missing there"
    );
}

pub(crate) fn log_id(term: u64, index: u64) -> LogIdOf<TypeConfig> {
    LogIdOf::<TypeConfig> { leader_id: term.into(), index }
}

pub(crate) fn vote() -> VoteOf<TypeConfig> {
    VoteOf::<TypeConfig>::new_committed(3, 300)
}

pub(crate) fn membership() -> RaftMembership<u64, NodeAddress> {
    let node = |id: u64| NodeAddress { name: format!("n{id}"), cluster_addr: format!("h{id}:1") };
    let voters = vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 300])];
    RaftMembership::new(voters, BTreeMap::from([1, 2, 4, 300].map(|id| (id, node(id)))))
        .expect("every voter has an address")
}

/// One entry of each kind.
pub(crate) fn entries() -> [(&'static str, EntryOf<TypeConfig>); 3] {
    let command = Command::from(state_machine::CancelRun { run: RunId(5), force: true });
    let proposal = Proposal::new(Entry::new(Timestamp(11), command));
    let entry = |index, payload| EntryOf::<TypeConfig> { log_id: log_id(3, index), payload };
    [
        ("Blank", entry(7, EntryPayload::Blank)),
        ("Command", entry(8, EntryPayload::Normal(proposal))),
        ("Membership", entry(9, EntryPayload::Membership(membership()))),
    ]
}

fn meta() -> SnapshotMetaOf<TypeConfig> {
    let last_membership = StoredMembershipOf::<TypeConfig>::new(Some(log_id(2, 9)), membership());
    SnapshotMetaOf::<TypeConfig> { last_log_id: Some(log_id(3, 1000)), last_membership }
}

#[test]
fn requests_are_sent_as_ever() -> Result<(), codec::Error> {
    let entries = entries().map(|(_, entry)| entry).to_vec();
    let append = |entries, prev_log_id| {
        let leader_commit = Some(log_id(3, 5));
        Request::Append(AppendEntriesRequest { vote: vote(), prev_log_id, entries, leader_commit })
    };
    let candidacy = |is_transfer: bool| {
        let vote = VoteOf::<TypeConfig>::new(4, 1);
        VoteRequest {
            vote,
            last_log_id: Some(log_id(3, 9)),
            leadership_transfer_from: is_transfer.then_some(vote),
        }
    };
    let requests = [
        ("Request.Append", append(entries, Some(log_id(2, 6)))),
        ("Request.Append.Heartbeat", append(Vec::new(), None)),
        ("Request.Vote", Request::Vote(candidacy(true))),
        ("Request.PreVote", Request::PreVote(candidacy(false))),
        (
            "Request.TransferLeader",
            Request::TransferLeader(TransferLeaderRequest::new(vote(), 2, Some(log_id(3, 9)))),
        ),
        ("Request.Snapshot", Request::Snapshot { vote: vote(), meta: meta(), bytes: 70_000 }),
    ];
    for (name, request) in requests {
        let bytes = codec::encode(&request)?;
        assert_as_ever(name, &bytes);
        let read: Request = codec::decode(&bytes, codec::MAX_BYTES)?;
        assert_eq!(format!("{read:?}"), format!("{request:?}"));
        assert_eq!(codec::encode(&read)?, bytes);
    }
    Ok(())
}

#[test]
fn answers_are_sent_as_ever() -> Result<(), codec::Error> {
    let changed = TransferLeaderError::VoteChanged { expected: vote(), actual: vote() };
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(log_id(3, 9)), actual: None };
    let answers = [
        ("Response.Append.Success", Response::Append(AppendAnswer::Success)),
        (
            "Response.Append.PartialSuccess",
            Response::Append(AppendAnswer::PartialSuccess(Some(log_id(3, 8)))),
        ),
        ("Response.Append.Conflict", Response::Append(AppendAnswer::Conflict)),
        ("Response.Append.HigherVote", Response::Append(AppendAnswer::HigherVote(vote()))),
        ("Response.Vote", Response::Vote(VoteResponse::new(vote(), Some(log_id(3, 9)), true))),
        ("Response.TransferLeader.Ok", Response::TransferLeader(Ok(()))),
        ("Response.TransferLeader.VoteChanged", Response::TransferLeader(Err(changed))),
        ("Response.TransferLeader.LogNotFlushed", Response::TransferLeader(Err(behind))),
        ("Response.Snapshot", Response::Snapshot(SnapshotResponse::new(vote()))),
    ];
    for (name, answer) in answers {
        let bytes = codec::encode(&answer)?;
        assert_as_ever(name, &bytes);
        let read: Response = codec::decode(&bytes, codec::MAX_BYTES)?;
        assert_eq!(format!("{read:?}"), format!("{answer:?}"));
    }
    Ok(())
}

#[test]
fn what_cannot_be_is_refused() {
    let read = |encoded: &Membership| {
        let bytes = codec::encode(encoded)?;
        codec::decode::<Membership>(&bytes, 100).map(RaftMembership::from_encoded)
    };
    let nobody = Membership { voters: vec![BTreeSet::from([1])], nodes: BTreeMap::new() };
    assert!(matches!(read(&nobody), Ok(Err(InvalidRecord::Membership(_)))), "a voter without an address");
    let vote = VoteOf::<TypeConfig>::from_encoded(Vote { term: 1, voted_for: None, committed: false });
    assert!(matches!(vote, Err(InvalidRecord::VoteWithoutNode)), "{vote:?}");
}
