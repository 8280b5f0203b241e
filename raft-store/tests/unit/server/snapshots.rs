//! Tests snapshots over a real link, good and bad ones. A bad snapshot is answered with an error, is not
//! installed, and does not stop the node.

use std::io::ErrorKind;
use std::sync::Arc;

use domain::{ClusterId, Timestamp, TokenId};
use openraft::alias::{EntryOf, SnapshotMetaOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::RaftStateMachine;
use openraft::{EntryPayload, LogId, RaftSnapshotBuilder};
use raft_store::disk::LocalDisk;
use raft_store::internals::markers;
use raft_store::internals::network::{Connector, PEER_TIMEOUT};
use raft_store::internals::wire::{self, Request, Response, SNAPSHOT_CHUNK_BYTES};
use raft_store::transport::Channel;
use raft_store::{Proposal, StateMachine, TypeConfig};
use state_machine::{Command, Entry};
use tokio::io::AsyncWriteExt;

use super::alone::{Alone, ME, Result, caller, identity};

const LEADER: u64 = 77;

/// A node that belongs to no cluster yet, and a leader that calls it.
struct Receiver {
    node: Alone,
    leader: Connector,
}

impl Receiver {
    async fn start(dir: &std::path::Path) -> Result<Self> {
        // The node cannot form a cluster alone. It has already seen the leader as a partner for a new
        // cluster.
        let data = dir.join("data");
        std::fs::create_dir_all(&data)?;
        markers::save_founders(&LocalDisk, &data, &[ME, LEADER])?;
        let node = Alone::start(dir, 3).await?;
        let leader = caller(dir, identity(dir, "leader")?, LEADER)?;
        Ok(Self { node, leader })
    }

    /// Announces a snapshot. Returns the link and the position from which to send.
    async fn announce(&self, meta: &SnapshotMetaOf<TypeConfig>, bytes: u64) -> Result<(Channel, u64)> {
        let mut link = self.leader.open(&self.node.addr, Some((ME, "me"))).await?;
        let vote = VoteOf::<TypeConfig>::new_committed(1, LEADER);
        wire::send(&mut link.stream, &Request::Snapshot { vote, meta: meta.clone(), bytes }).await?;
        match tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await?? {
            Response::SnapshotFrom(from) => Ok((link, from)),
            other => Err(format!("{other:?}").into()),
        }
    }

    async fn send(&self, meta: &SnapshotMetaOf<TypeConfig>, bytes: &[u8]) -> Result<Response> {
        let (mut link, from) = self.announce(meta, bytes.len() as u64).await?;
        for chunk in bytes[from as usize..].chunks(SNAPSHOT_CHUNK_BYTES) {
            wire::send_raw(&mut link.stream, chunk).await?;
        }
        Ok(tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await??)
    }

    /// Checks that nothing was installed.
    fn is_untouched(&self) {
        assert_eq!(self.node.store.state().tokens.iter().count(), 0);
        assert_eq!(self.node.store.status().fatal, None);
    }
}

/// Checks that the other side closes the link without an answer.
async fn expect_closed(link: &mut Channel) -> Result {
    let end = tokio::time::timeout(PEER_TIMEOUT, wire::receive_raw(&mut link.stream)).await?;
    let error = end.err().ok_or("an answer to an incomplete snapshot")?;
    assert!(matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset), "{error}");
    Ok(())
}

/// A snapshot made by another node, of a cluster with one token.
async fn snapshot_elsewhere(dir: &std::path::Path) -> Result<(SnapshotMetaOf<TypeConfig>, Vec<u8>)> {
    let mut machine = StateMachine::open(Arc::new(LocalDisk), dir)?;
    let command = Command::from(state_machine::InitCluster {
        cluster: ClusterId(5),
        token: TokenId(1),
        token_hash: [7; 32],
        old_defaults: None.into(),
    });
    let payload = EntryPayload::Normal(Proposal::new(Entry::new(Timestamp(1), command)));
    let entry = EntryOf::<TypeConfig>::new(LogId::new_term_index(1, 9), payload);
    machine.apply(Box::pin(futures::stream::iter([Ok((entry, None))]))).await?;
    let snapshot = machine.get_snapshot_builder().await.build_snapshot().await?;
    Ok((snapshot.meta, std::fs::read(&snapshot.snapshot.path)?))
}

#[tokio::test]
async fn only_a_complete_and_matching_snapshot_is_installed() -> Result {
    let dir = tempfile::tempdir()?;
    let (meta, good) = snapshot_elsewhere(&dir.path().join("elsewhere")).await?;
    let receiver = Receiver::start(dir.path()).await?;

    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    for bad in [&flipped[..], &good[..good.len() - 1], b"", b"nothing of the kind"] {
        match receiver.send(&meta, bad).await? {
            Response::Failed(why) => assert!(why.contains("is damaged"), "{why}"),
            other => panic!("{other:?}"),
        }
        receiver.is_untouched();
    }
    let another =
        SnapshotMetaOf::<TypeConfig> { last_log_id: Some(LogId::new_term_index(1, 10)), ..meta.clone() };
    match receiver.send(&another, &good).await? {
        Response::Failed(why) => assert!(why.contains("the snapshot is of"), "{why}"),
        other => panic!("{other:?}"),
    }
    receiver.is_untouched();

    match receiver.send(&meta, &good).await? {
        Response::Snapshot(_) => {}
        other => panic!("{other:?}"),
    }
    let mut applied = receiver.node.store.applied();
    tokio::time::timeout(PEER_TIMEOUT, applied.wait_for(|index| *index == 9)).await??;
    let state = receiver.node.store.state();
    assert_eq!((state.cluster, state.tokens.iter().count()), (Some(ClusterId(5)), 1));
    receiver.node.store.shutdown().await;

    // The snapshot is on the disk, too, and no temporary file is left.
    let state_dir = dir.path().join("data/state");
    assert_eq!(StateMachine::open(Arc::new(LocalDisk), &state_dir)?.view().current().index, 9);
    assert_eq!(std::fs::read_dir(state_dir)?.count(), 1);
    Ok(())
}

#[tokio::test]
async fn a_snapshot_goes_on_where_its_link_broke_off() -> Result {
    let dir = tempfile::tempdir()?;
    let (meta, good) = snapshot_elsewhere(&dir.path().join("elsewhere")).await?;
    let receiver = Receiver::start(dir.path()).await?;
    let bytes = good.len() as u64;
    let half = good.len() / 2;

    let (mut link, from) = receiver.announce(&meta, bytes).await?;
    assert_eq!(from, 0);
    wire::send_raw(&mut link.stream, &good[..half]).await?;
    link.stream.shutdown().await?;
    // Once the other side closes the link, it has noticed the end and kept what it received.
    expect_closed(&mut link).await?;

    // Another snapshot starts from the beginning and replaces the incomplete one.
    let other =
        SnapshotMetaOf::<TypeConfig> { last_log_id: Some(LogId::new_term_index(1, 10)), ..meta.clone() };
    let (mut link, from) = receiver.announce(&other, bytes).await?;
    assert_eq!(from, 0);
    link.stream.shutdown().await?;
    expect_closed(&mut link).await?;

    let (mut link, from) = receiver.announce(&meta, bytes).await?;
    assert_eq!(from, 0);
    wire::send_raw(&mut link.stream, &good[..half]).await?;
    link.stream.shutdown().await?;
    expect_closed(&mut link).await?;
    let (mut link, from) = receiver.announce(&meta, bytes).await?;
    assert_eq!(from, half as u64);
    wire::send_raw(&mut link.stream, &good[half..]).await?;
    match tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await?? {
        Response::Snapshot(_) => {}
        other => panic!("{other:?}"),
    }
    let mut applied = receiver.node.store.applied();
    tokio::time::timeout(PEER_TIMEOUT, applied.wait_for(|index| *index == 9)).await??;
    receiver.node.store.shutdown().await;
    Ok(())
}
