//! Tests peers with a valid certificate that send bad data (rows 45 and 46 of docs/internals/bad-input.md, and the
//! traps in docs/internals/libraries.md). Each one gets an answer or loses its link, and the node keeps
//! running.

use std::sync::Arc;

use domain::{NodeId, Reply};
use raft_store::internals::network::{Connector, IDLE_TIMEOUT, PEER_TIMEOUT};
use raft_store::internals::wire::{self, MAX_FRAME, ProposalResult, Request, Response};
use raft_store::transport::Channel;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::alone::{Alone, ME, Result, caller, identity, register, report};

/// A node that leads its own cluster, and another member that calls it.
struct Rig {
    node: Alone,
    peer: Connector,
}

impl Rig {
    async fn start(dir: &std::path::Path) -> Result<Self> {
        let node = Alone::begun(dir).await?;
        node.admit(ME + 1, "peer").await?;
        let peer = caller(dir, identity(dir, "peer")?, ME + 1)?;
        Ok(Self { node, peer })
    }

    async fn link(&self) -> Result<Channel> {
        Ok(self.peer.open(&self.node.addr, Some((ME, "me"))).await?)
    }

    /// Checks that the node still answers.
    async fn lives(&self) -> Result {
        let mut link = self.link().await?;
        wire::send(&mut link.stream, &Request::Probe).await?;
        let answer = tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await??;
        assert!(matches!(answer, Response::Probe(_)), "{answer:?}");
        assert_eq!(self.node.store.status().fatal, None);
        Ok(())
    }
}

/// Whether the other side closes the link without sending anything.
async fn is_closed(mut link: Channel) -> bool {
    let read = tokio::time::timeout(PEER_TIMEOUT, link.stream.read(&mut [0])).await;
    matches!(read, Ok(Ok(0) | Err(_)))
}

fn frame(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes()[..], bytes].concat()
}

#[tokio::test]
async fn invalid_frame_closes_only_its_own_link() -> Result {
    let dir = tempfile::tempdir()?;
    let rig = Rig::start(dir.path()).await?;
    let good = codec::encode(&Request::ReadIndex)?;
    let mut longer = good.clone();
    longer.push(0);
    let mut newer = good.clone();
    newer[0] = codec::VERSION + 1;
    // A list of lists, a hundred thousand levels deep, for decoders that recurse.
    let deep = [&[codec::VERSION][..], &[1; 100_000]].concat();
    // A list that claims to have more entries than fit in memory.
    let many = [&[codec::VERSION, 6, 253][..], &u64::MAX.to_le_bytes()].concat();
    let cases: [(&str, Vec<u8>); 9] = [
        ("too large", (MAX_FRAME as u32 + 1).to_le_bytes().to_vec()),
        ("a length of all ones", u32::MAX.to_le_bytes().to_vec()),
        ("nothing", frame(&[])),
        ("garbage", frame(b"GET / HTTP/1.1\r\n\r\n")),
        ("an unknown request", frame(&[codec::VERSION, 200])),
        ("bytes left over", frame(&longer)),
        ("an unknown version", frame(&newer)),
        ("nested values", frame(&deep)),
        ("a list with a false length", frame(&many)),
    ];
    for (what, bytes) in cases {
        let mut link = rig.link().await?;
        link.stream.write_all(&bytes).await?;
        link.stream.flush().await?;
        assert!(is_closed(link).await, "{what}");
        rig.lives().await.map_err(|error| format!("after {what}: {error}"))?;
    }
    // A frame that is cut off.
    let mut link = rig.link().await?;
    link.stream.write_all(&frame(&good)[..3]).await?;
    link.stream.shutdown().await?;
    assert!(is_closed(link).await);
    rig.lives().await?;
    rig.node.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn idle_and_stalled_links_are_closed() -> Result {
    let dir = tempfile::tempdir()?;
    let rig = Rig::start(dir.path()).await?;
    let silent = rig.link().await?;
    let mut halting = rig.link().await?;
    halting.stream.write_all(&[9, 0]).await?;
    halting.stream.flush().await?;
    let mut busy = rig.link().await?;
    tokio::time::pause();
    for part in 0..4 {
        tokio::time::advance(IDLE_TIMEOUT / 3).await;
        tokio::time::resume();
        // A link with a request now and then stays open.
        wire::send(&mut busy.stream, &Request::ReadIndex).await?;
        let answer: Response = tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut busy.stream)).await??;
        assert!(matches!(answer, Response::ReadIndex(_)), "{part}: {answer:?}");
        tokio::time::pause();
    }
    tokio::time::resume();
    assert!(is_closed(silent).await);
    assert!(is_closed(halting).await);
    rig.node.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn node_reports_and_registers_only_in_its_own_name() -> Result {
    let dir = tempfile::tempdir()?;
    let rig = Rig::start(dir.path()).await?;
    let peer = ME + 1;
    let of_another = [register(ME, "me", "0.1.0"), report(ME)];
    let own = [register(peer, "peer", "0.1.0"), report(peer)];
    let commands = of_another.into_iter().chain(own).map(Arc::new).collect();
    let mut link = rig.link().await?;
    wire::send(&mut link.stream, &Request::ProposeFor(vec![(None, commands)])).await?;
    let answer = tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await??;
    let Response::ProposalResult(answers) = answer else { return Err(format!("{answer:?}").into()) };
    let denied = |answer: &ProposalResult| matches!(answer, ProposalResult::Denied(why) if why.contains("in its own name alone"));
    assert!(answers[..2].iter().all(denied), "{answers:?}");
    // Its own commands enter the log. The state refuses the report, because nobody holds that attempt.
    assert!(
        matches!(
            &answers[2..],
            [
                ProposalResult::Committed { reply: Reply::Done, .. },
                ProposalResult::Committed { reply: Reply::Refused(_), .. }
            ]
        ),
        "{answers:?}"
    );
    assert!(!rig.node.store.state().nodes.contains(&NodeId(ME)));
    rig.node.store.shutdown().await;
    Ok(())
}
