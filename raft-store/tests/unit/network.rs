//! Tests heartbeats and votes on links that open or answer more slowly than openraft waits.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::Vote;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use parking_lot::Mutex;
use raft_store::disk::LocalDisk;
use raft_store::internals::members::{AddressBook, JoinedCluster};
use raft_store::internals::network::{Connector, Network};
use raft_store::internals::quarantine::Quarantine;
use raft_store::internals::wire::{self, AppendAnswer, Hello, Request, Response, Welcome};
use raft_store::transport::{Channel, Transport};
use raft_store::{NodeAddress, StateMachine};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The time limit that openraft suggests for each call.
const INTERVAL: Duration = Duration::from_millis(150);
const SLOW: Duration = Duration::from_millis(400);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);

/// A transport whose other end grants every vote and accepts every heartbeat.
#[derive(Debug, Default)]
struct Far {
    opens_after: Duration,
    /// The delay of each response on the first link.
    answers_after: Duration,
    /// The link carries one kilobyte in this time, from a buffer of this many bytes.
    narrow: Option<(Duration, usize)>,
    dials: AtomicUsize,
    links: Mutex<JoinSet<io::Result<()>>>,
}

async fn answer(mut link: DuplexStream, delay: Duration) -> io::Result<()> {
    let _: Hello = wire::receive(&mut link).await?;
    wire::send(&mut link, &Welcome { refused: None, process: None.into() }).await?;
    loop {
        let response = match wire::receive(&mut link).await? {
            Request::Vote(rpc) => Response::Vote(VoteResponse::new(rpc.vote, None, true)),
            _ => Response::Append(AppendAnswer::Success),
        };
        sleep(delay).await;
        wire::send(&mut link, &response).await?;
    }
}

async fn relay_slowly(from: DuplexStream, to: DuplexStream, pause: Duration) -> io::Result<()> {
    let (mut requests, mut back) = tokio::io::split(from);
    let (mut responses, mut onward) = tokio::io::split(to);
    let forward = async {
        let mut piece = [0; 1000];
        while let length @ 1.. = requests.read(&mut piece).await? {
            onward.write_all(&piece[..length]).await?;
            sleep(pause).await;
        }
        Ok(())
    };
    tokio::try_join!(forward, tokio::io::copy(&mut responses, &mut back)).map(drop)
}

impl Transport for Far {
    fn dial<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: Duration) -> BoxFuture<'a, io::Result<Channel>> {
        let first = self.dials.fetch_add(1, Ordering::Relaxed) == 0;
        Box::pin(async move {
            sleep(self.opens_after).await;
            let (mut near, far) = tokio::io::duplex(1024);
            if let Some((pause, buffer)) = self.narrow {
                let (before, inner) = tokio::io::duplex(buffer);
                self.links.lock().spawn(relay_slowly(inner, std::mem::replace(&mut near, before), pause));
            }
            let serve = answer(far, if first { self.answers_after } else { Duration::ZERO });
            self.links.lock().spawn(serve);
            Ok(Channel { stream: Box::new(near), peer: "far".to_owned(), remote: "far away".to_owned() })
        })
    }
}

#[derive(Debug, Clone, Copy)]
enum Call {
    Heartbeat,
    Vote,
}

fn network_over(far: &Arc<Far>, dir: &std::path::Path) -> io::Result<Network> {
    let caller = Connector {
        transport: Arc::clone(far) as Arc<dyn Transport>,
        disk: Arc::new(LocalDisk),
        from: 1,
        boot: None,
        view: StateMachine::open(Arc::new(LocalDisk), dir).map_err(io::Error::other)?.view(),
        addresses: AddressBook::default(),
        joined: JoinedCluster::default(),
        connect_timeout: CONNECT_TIMEOUT,
        guest: false,
    };
    Ok(Network::new(caller, Quarantine::default()))
}

/// Calls until a call succeeds. Returns how many calls failed and how many links were opened.
///
/// Like openraft, it makes a new client for each vote.
async fn failures_and_links(far: Far, call: Call) -> io::Result<(usize, usize)> {
    let dir = tempfile::tempdir()?;
    let far = Arc::new(far);
    let mut network = network_over(&far, dir.path())?;
    let address = NodeAddress { name: "far".to_owned(), cluster_addr: "far:1".to_owned() };
    let mut heartbeats = network.new_heartbeat_client(2, &address).await;
    for failures in 0..10 {
        let vote = Vote::new(1, 1);
        let option = RPCOption::new(INTERVAL);
        let once = async {
            match call {
                Call::Heartbeat => {
                    let rpc = AppendEntriesRequest {
                        vote,
                        prev_log_id: None,
                        entries: vec![],
                        leader_commit: None,
                    };
                    heartbeats.append_entries(rpc, option).await.is_ok()
                }
                Call::Vote => {
                    let mut client = network.new_client(2, &address).await;
                    client.vote(VoteRequest::new(vote, None), option).await.is_ok()
                }
            }
        };
        if once.await {
            return Ok((failures, far.dials.load(Ordering::Relaxed)));
        }
    }
    Err(io::Error::other(format!("no {call:?} got through")))
}

#[tokio::test(start_paused = true)]
async fn late_answer_counts() -> io::Result<()> {
    for call in [Call::Heartbeat, Call::Vote] {
        let far = Far { opens_after: SLOW, answers_after: SLOW, ..Far::default() };
        assert_eq!(failures_and_links(far, call).await?, (0, 1), "{call:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn silent_link_is_replaced() -> io::Result<()> {
    for call in [Call::Heartbeat, Call::Vote] {
        let far = Far { answers_after: Duration::from_secs(3600), ..Far::default() };
        assert_eq!(failures_and_links(far, call).await?, (1, 2), "{call:?}");
    }
    Ok(())
}

/// Returns how many appends fail until 4 MB have crossed a link of 500 kbit/s.
async fn failures_on_a_slow_link(buffer: usize) -> io::Result<usize> {
    let dir = tempfile::tempdir()?;
    let far = Arc::new(Far { narrow: Some((Duration::from_millis(16), buffer)), ..Far::default() });
    let address = NodeAddress { name: "far".to_owned(), cluster_addr: "far:1".to_owned() };
    let mut client = network_over(&far, dir.path())?.new_client(2, &address).await;
    let entries = Vec::from_iter((0..40).map(|index| crate::storage::entry_of_size(index, 100_000)));

    let mut failures = 0;
    let mut stored = 0;
    while stored < entries.len() && failures < 10 {
        let rpc = AppendEntriesRequest {
            vote: Vote::new(1, 1),
            prev_log_id: entries[..stored].last().map(|entry| entry.log_id),
            entries: entries[stored..].to_vec(),
            leader_commit: None,
        };
        match client.append_entries(rpc, RPCOption::new(INTERVAL)).await {
            Ok(Ok(Some(last))) => stored = last.index as usize + 1,
            _ => failures += 1,
        }
    }
    Ok(failures)
}

#[tokio::test(start_paused = true)]
async fn entries_cross_a_slow_link_at_the_first_try() -> io::Result<()> {
    assert_eq!(failures_on_a_slow_link(64 * 1024).await?, 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn entries_cross_a_slow_link_behind_a_proxy_in_smaller_appends() -> io::Result<()> {
    assert!((1..5).contains(&failures_on_a_slow_link(8 << 20).await?));
    Ok(())
}
