//! Tests the gateway between two processes over real links. ractor's process groups and registry are global
//! to a process, so the peer is this test's own binary, started again. Bulk transfers need no second process.

use std::sync::Arc;

use actors::bulk;
use actors::gateway::{Answer, CallError, Rejection, Request};
use actors::supervisor::{Policy, Supervisor};
use bytes::Bytes;
use domain::{AttemptId, DeliveryId, Fence, HeldAttempt, JobId, NodeId, RunId};
use futures::StreamExt;
use futures::future::BoxFuture;
use replication::bulk::{BulkRequest, BulkService, Client, FetchError, Peers};
use state_machine::Command;
use storage::blobs::ByteStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use transport::{Dialer, Limits, Port, Protocol, ca};

use crate::support::peers::{self, A, B, Here, facts, identity, peer, port_child};
use crate::support::{OneCopy, PATIENCE};

#[tokio::test]
async fn requests_between_two_processes() {
    let dir = tempfile::tempdir().unwrap();
    ca::init(&dir.path().join("ca")).unwrap();
    let (mut other, address) = peer(dir.path(), "b", B.2).await;
    let mut here = Here::new(dir.path()).await;
    here.knows(B, &address);
    let gateway = here.gateway.clone();
    assert_eq!(gateway.call(B.0, Request::Ping).await, Err(CallError::NoSession(B.0)));
    assert_eq!(gateway.call(NodeId(9), Request::Ping).await, Err(CallError::UnknownNode(NodeId(9))));
    here.start().await;
    here.until_peers(&["b"]).await;

    let attempt = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 };
    assert_eq!(gateway.call(B.0, Request::Ping).await, Ok(Answer::Done));
    let start = Request::StartAttempt { attempt, fence: Fence(3) };
    let refused = CallError::Rejected { node: B.0, rejection: Rejection::Unavailable };
    assert_eq!(gateway.call(B.0, start).await, Err(refused));
    let holding = HeldAttempt { job: attempt.job, number: 1, fence: Fence(3) };
    let beat_of = |node, n| Request::Heartbeat { node, boot: A.2, holdings: vec![holding; n], slots: 1 };
    let beat = |n| beat_of(A.0, n);
    let stranger = CallError::Rejected { node: B.0, rejection: Rejection::NotIntroduced };
    // Heartbeats are refused until the peer has given this node a ticket, which comes with the peer's first
    // ping.
    let lease = |granted_millis| {
        Ok(Answer::Lease(actors::gateway::GrantedLease { granted_millis, term: 9, clock_micros: 0 }))
    };
    peers::until_answered(&here, B.0, beat(0), lease(0)).await;
    // A node cannot send a heartbeat for another node.
    assert_eq!(gateway.call(B.0, beat_of(B.0, 0)).await, Err(stranger));
    assert_eq!(
        gateway.call(B.0, beat(500)).await,
        Ok(Answer::Lease(actors::gateway::GrantedLease { granted_millis: 500, term: 9, clock_micros: 0 }))
    );
    // A message over the size limit is not sent, and the session stays up.
    assert!(matches!(gateway.call(B.0, beat(100_000)).await, Err(CallError::Envelope { .. })));
    assert_eq!(gateway.call(B.0, Request::Ping).await, Ok(Answer::Done));

    // Requests that are never answered time out. Above the limit of open requests, nothing more is sent.
    let stuck = || gateway.call(B.0, Request::StartExpansion { delivery: DeliveryId(1), fence: Fence(1) });
    let all = futures::future::join_all((0..6).map(|_| stuck())).await;
    assert_eq!(all.iter().filter(|r| matches!(r, Err(CallError::TimedOut { .. }))).count(), 4);
    assert_eq!(all.iter().filter(|r| matches!(r, Err(CallError::InFlight(_)))).count(), 2);

    // The peer is suspended, not dead, so only its missing pings show that it is down.
    let pid = rustix::process::Pid::from_raw(other.id().unwrap() as i32).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    here.until_peers(&[]).await;
    rustix::process::kill_process(pid, rustix::process::Signal::CONT).unwrap();
    here.until_peers(&["b"]).await;
    assert_eq!(gateway.call(B.0, Request::Ping).await, Ok(Answer::Done));

    other.kill().await.unwrap();
    here.until_peers(&[]).await;
    here.stop().await;
}

struct OneBlob;

impl BulkService for OneBlob {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        let rest = match wanted {
            BulkRequest::Range { start: 1, .. } => Ok(Ok(Bytes::from(vec![b'x'; 300_000]))),
            BulkRequest::Range { start: 3, .. } => Ok(Err(std::io::Error::other("disk"))),
            _ => Err(FetchError::NotFound),
        };
        let bytes = rest.map(|rest| futures::stream::iter([Ok(format!("{wanted:?}").into()), rest]).boxed());
        Box::pin(std::future::ready(bytes))
    }
}

#[tokio::test]
async fn bulk_fetch_returns_all_data_or_an_error() {
    let dir = tempfile::tempdir().unwrap();
    ca::init(&dir.path().join("ca")).unwrap();
    let port = Port::bind("127.0.0.1:0", identity(dir.path(), "b"), Limits::default()).await.unwrap();
    let copy = OneCopy::led_by(A.0);
    let addr = port.local_addr().unwrap().to_string();
    copy.apply(Command::RegisterNode(facts(B, &addr)));
    let incoming = port.incoming(Protocol::Bulk).unwrap();
    let children = vec![bulk::child(Arc::new(OneBlob), incoming, bulk::Options::default()), port_child(port)];
    let (supervisor, over) = Supervisor::start(Policy::default(), children).await.unwrap();
    let client = Client::new(Dialer::new(identity(dir.path(), "a")), copy, PATIENCE);

    let wanted =
        |start| BulkRequest::Range { blob: domain::Blob { digest: [2; 32], size: 9 }, start, end: 5 };
    let mut bytes = Vec::new();
    let mut log = client.fetch(B.0, wanted(1)).await.unwrap();
    while let Some(chunk) = log.next().await {
        bytes.extend_from_slice(&chunk.unwrap());
    }
    let head = format!("{:?}", wanted(1));
    assert!(bytes.starts_with(head.as_bytes()));
    assert_eq!(bytes.len(), head.len() + 300_000);
    assert!(matches!(client.fetch(B.0, wanted(2)).await, Err(FetchError::NotFound)));
    assert!(matches!(client.fetch(NodeId(9), wanted(1)).await, Err(FetchError::UnknownNode)));

    // A transfer that breaks off is an error, never a short file. The reset may arrive before the response
    // headers.
    match client.fetch(B.0, wanted(3)).await {
        Ok(bytes) => assert!(bytes.collect::<Vec<_>>().await.last().unwrap().is_err()),
        Err(error) => assert!(matches!(error, FetchError::Broken { .. })),
    }
    // Data that is not HTTP/2 ends its connection, and later requests still work (row 45).
    let rogue = Dialer::new(identity(dir.path(), "rogue"));
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let giant = [&preface[..], &[0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1], &[0; 70_000]].concat();
    for bytes in [b"GET / HTTP/1.1\r\n\r\n".to_vec(), vec![0xff; 10_000], giant, preface[..9].to_vec()] {
        let mut link = rogue.dial(&addr, Protocol::Bulk, None, PATIENCE).await.unwrap();
        let _ = link.stream.write_all(&bytes).await;
        let _ = link.stream.shutdown().await;
        let mut answer = Vec::new();
        drop(tokio::time::timeout(PATIENCE, link.stream.read_to_end(&mut answer)).await.expect("still open"));
        assert!(matches!(client.fetch(B.0, wanted(2)).await, Err(FetchError::NotFound)));
    }
    supervisor.stop_and_wait(None, None).await.unwrap();
    over.await.unwrap();
}
