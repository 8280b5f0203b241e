//! Tests that this release reads the files of a data directory written by the first release. `golden/log.txt`
//! is the log of a cluster that ran one job, in hexadecimal.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use domain::{ClusterId, NodeId};
use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, RaftLogReader};
use raft_store::disk::LocalDisk;
use raft_store::{LogSizes, LogStore, identity, joined_cluster};
use state_machine::{Command, Progress};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const FILE: &str = "0000000000000000.log";

fn log() -> Result<Vec<u8>> {
    let text = include_str!("golden/log.txt").trim();
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16);
    Ok((0..text.len()).step_by(2).map(byte).collect::<std::result::Result<_, _>>()?)
}

fn open(dir: &Path, bytes: &[u8]) -> Result<LogStore> {
    fs::write(dir.join(FILE), bytes)?;
    Ok(LogStore::open(Arc::new(LocalDisk), dir, LogSizes { segment: 1 << 20, cache: 0 })?)
}

/// The purpose of an entry.
fn kind(
    payload: &EntryPayload<raft_store::Proposal, openraft::Membership<u64, raft_store::NodeAddress>>,
) -> &'static str {
    match payload {
        EntryPayload::Blank => "leads",
        EntryPayload::Membership(_) => "members",
        EntryPayload::Normal(proposal) => match &*proposal.entry().command {
            Command::InitCluster(_) => "cluster",
            Command::RegisterNode(_) => "node",
            Command::PutRepo(_) => "repo",
            Command::PutVariable(_) => "variable",
            Command::AcceptDelivery(_) => "delivery",
            Command::AssignExpansion(_) => "expansion",
            Command::ExpandDelivery(_) => "runs",
            Command::SubmitRun(_) => "run",
            Command::Place(_) => "placed",
            Command::Report(report) if matches!(report.what, Progress::Started { .. }) => "started",
            Command::Report(report) if matches!(report.what, Progress::Steps { .. }) => "steps",
            _ => "other",
        },
    }
}

#[tokio::test]
async fn a_log_of_the_first_release_is_read_whole() -> Result {
    let dir = tempfile::tempdir()?;
    let mut store = open(dir.path(), &log()?)?;
    let state = store.get_log_state().await?;
    let vote = store.read_vote().await?.ok_or("it has a vote")?;
    assert_eq!(
        (vote.leader_id.term, vote.leader_id.voted_for, vote.committed),
        (1, 0x36f3_3b88_493a_e2b8, true)
    );
    let entries = store.try_get_log_entries(0..u64::MAX).await?;
    assert_eq!(entries.last().map(|entry| entry.log_id), state.last_log_id);
    let kinds: Vec<_> = entries.iter().map(|entry| kind(&entry.payload)).collect();
    let expected = "members leads cluster node repo variable delivery expansion runs placed steps started steps steps steps steps \
                    steps steps";
    assert_eq!(kinds.join(" "), expected);
    Ok(())
}

#[tokio::test]
async fn a_log_with_something_of_a_later_release_is_refused_and_left_as_it_is() -> Result {
    let mut bytes = log()?;
    // A record of an unknown kind in a valid frame.
    let at = bytes.len() as u64;
    let body = [7, 1, 2, 3];
    let mut head = b"TRL1".to_vec();
    head.extend((body.len() as u32).to_le_bytes());
    head.extend(0_u64.to_le_bytes());
    head.extend(crc32fast::hash(&body).to_le_bytes());
    let crc = crc32fast::hash(&[&at.to_le_bytes()[..], &head].concat());
    bytes.extend([&head[..], &crc.to_le_bytes(), &body, &[0x7e]].concat());
    let dir = tempfile::tempdir()?;
    let refused = open(dir.path(), &bytes).err().map(|error| error.to_string()).unwrap_or_default();
    assert!(refused.contains("written by a later release"), "{refused}");
    assert_eq!(fs::read(dir.path().join(FILE))?, bytes);
    Ok(())
}

#[test]
fn who_a_node_is_and_where_it_belongs_is_read() -> Result {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("node-id"), "36f33b88493ae2b8\n")?;
    fs::write(dir.path().join("joined"), "01MA3M62Z9RE4CGWZ8CB2YQ7H5\n")?;
    assert_eq!(identity::load_or_create(&LocalDisk, dir.path())?, NodeId(0x36f3_3b88_493a_e2b8));
    let cluster: ClusterId = "01MA3M62Z9RE4CGWZ8CB2YQ7H5".parse()?;
    assert_eq!(joined_cluster(dir.path())?, Some(cluster));
    Ok(())
}
