//! Tests what a machine without a certificate may send to a real port: its size is limited, bad requests are
//! refused with a reason, and they change nothing.

use std::time::Duration;

use domain::limits::MAX_ADDRESS_BYTES;
use domain::{NodeId, TokenId};
use raft_store::internals::join::{JoinReply, JoinRequest, sign};
use raft_store::{JoinError, JoinTicket, JoiningNode};
use state_machine::Command;
use transport::ca;

use super::server::alone::{Alone, Result};

const PATIENCE: Duration = Duration::from_secs(20);

/// A member that can sign, in a cluster that has been formed.
async fn member(dir: &std::path::Path) -> Result<Alone> {
    Alone::begun(dir).await
}

async fn ticket(alone: &Alone, number: u8) -> Result<JoinTicket> {
    let ticket = JoinTicket::new([number; 32], alone.mine.ca_fingerprint(), [alone.addr.clone()]);
    let expires_at = alone.store.state().now.plus_millis(60_000);
    let id = TokenId(u128::from(number));
    let made = Command::from(state_machine::CreateJoinToken {
        id,
        name: "t".to_owned(),
        hash: ticket.hash(),
        expires_at,
    });
    alone.store.propose(made).await?.accepted()?;
    Ok(ticket)
}

fn newcomer(node: u64, name: &str) -> Result<JoiningNode> {
    let csr_pem = ca::request(&name.parse()?)?.csr_pem;
    Ok(JoiningNode {
        node: NodeId(node),
        name: name.parse()?,
        cluster_addr: "127.0.0.1:1".to_owned(),
        csr_pem,
        wants_keys: false,
    })
}

/// Sends the bytes of one frame as they are.
async fn say(alone: &Alone, frame: &[u8]) -> Result<JoinReply> {
    let mut connection = transport::join::dial(&alone.addr, alone.mine.ca_fingerprint(), PATIENCE).await?;
    connection.send(frame).await?;
    Ok(codec::decode(&connection.receive().await?, transport::join::MAX_FRAME)?)
}

#[tokio::test]
async fn invalid_join_requests_are_refused_with_the_reason() -> Result {
    let dir = tempfile::tempdir()?;
    let alone = member(dir.path()).await?;
    let ticket = ticket(&alone, 1).await?;
    let good = newcomer(1, "one")?;
    let long = "x".repeat(MAX_ADDRESS_BYTES + 1);
    let large = "x".repeat(ca::MAX_REQUEST_BYTES + 1);
    let token = ticket.to_string();
    let secret = token.split('.').nth(1).ok_or("the token has no secret")?;
    let join_request = |name: &str, cluster_addr: &str, csr_pem: &str| {
        let secret = secret.to_owned();
        let node = NodeId(1);
        let name = name.to_owned();
        let cluster_addr = cluster_addr.to_owned();
        let csr_pem = csr_pem.to_owned();
        codec::encode(&JoinRequest { secret, node, name, cluster_addr, csr_pem, wants_keys: false.into() })
    };
    for (frame, expected_text) in [
        (b"no frame of ours".to_vec(), "cannot decode"),
        (Vec::new(), "it is empty"),
        (join_request("Not A Name", "h:1", &good.csr_pem)?, "node.name"),
        (join_request("one", "h:1", &large)?, "the limit is 16384"),
        (join_request("one", &long, &good.csr_pem)?, "cluster.advertise"),
        (join_request("one", "", &good.csr_pem)?, "cluster.advertise"),
    ] {
        match say(&alone, &frame).await? {
            JoinReply::Refused(why) => assert!(why.contains(expected_text), "{expected_text} in {why}"),
            other => return Err(format!("{other:?}").into()),
        }
    }
    let state = alone.store.state();
    assert!(state.admitted.is_empty() && state.join_tokens.iter().all(|(_, token)| token.used.is_none()));
    let papers = ticket.join(&good).await?;
    assert_eq!(Some(papers.cluster), state.cluster);
    alone.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn a_member_signs_for_whom_the_state_has_let_in_and_for_that_request_alone() -> Result {
    let dir = tempfile::tempdir()?;
    let alone = member(dir.path()).await?;
    let first = newcomer(1, "one")?;
    let second = newcomer(2, "two")?;
    let ticket = ticket(&alone, 1).await?;
    ticket.join(&first).await?;
    // Repeat the join, as after a lost reply.
    ticket.join(&first).await?;
    let other_key = JoiningNode { csr_pem: second.csr_pem.clone(), ..first.clone() };
    for refused in [&second, &other_key] {
        match ticket.join(refused).await {
            Err(JoinError::Refused(why)) => assert!(why.contains("used already"), "{why}"),
            other => return Err(format!("{other:?}").into()),
        }
    }
    for (node, request) in [(NodeId(2), &second), (NodeId(1), &second)] {
        let refused = sign(&alone.store, node, &request.csr_pem).await.err().ok_or("signed")?;
        assert!(refused.to_string().contains("was not admitted with this request"), "{refused}");
    }
    // An invalid request admits nobody and does not use up the token.
    let ticket = self::ticket(&alone, 2).await?;
    let none = JoiningNode { csr_pem: "no request".to_owned(), ..second.clone() };
    assert!(matches!(ticket.join(&none).await, Err(JoinError::Refused(_))));
    assert!(!alone.store.state().admitted.contains(&none.node));
    ticket.join(&second).await?;
    alone.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn join_reports_a_foreign_ca_and_an_unreachable_member() -> Result {
    let here = tempfile::tempdir()?;
    let there = tempfile::tempdir()?;
    let alone = member(here.path()).await?;
    let other = member(there.path()).await?;
    let foreign = JoinTicket::new([1; 32], other.mine.ca_fingerprint(), [alone.addr.clone()]);
    let nobody = JoinTicket::new([1; 32], alone.mine.ca_fingerprint(), ["127.0.0.1:1".to_owned()]);
    for ticket in [foreign, nobody] {
        match ticket.join(&newcomer(1, "one")?).await {
            Err(JoinError::Unavailable(why)) => assert!(why.contains("127.0.0.1"), "{why}"),
            other => return Err(format!("{other:?}").into()),
        }
    }
    assert!(alone.store.state().admitted.is_empty());
    alone.store.shutdown().await;
    other.store.shutdown().await;
    Ok(())
}
