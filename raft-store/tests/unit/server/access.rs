//! Tests what each kind of certificate may do at a real port: that of a build node, of a stranger, of a
//! benchmark client, and of a removed node. All nodes of the cluster send the token of the person they act
//! for.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{NodeId, Right, RunId, TokenId};
use raft_store::Bearer;
use raft_store::internals::join::hash;
use raft_store::internals::members::{MembersReply, MembersRequest};
use raft_store::internals::network::{Connector, PEER_TIMEOUT};
use raft_store::internals::wire::{self, ProposalResult, Request, Response};
use raft_store::transport::Channel;
use state_machine::Command;
use tokio::io::AsyncReadExt;
use transport::{Dialer, Identity, Protocol, ca};

use super::alone::{Alone, ME, Result, caller, identity, register, report};

const PEER: u64 = ME + 1;
const ADMIN: &str = "troupe_admin";
const SUBMIT: &str = "troupe_submit";

/// The result of a command.
#[derive(Debug, PartialEq, Eq)]
enum Became {
    /// In the log, whether or not the state machine accepted it.
    Written,
    /// Refused by the leader, with this text in the reason.
    Denied(&'static str),
}
use Became::{Denied, Written};

async fn ask(link: &mut Channel, request: &Request) -> Result<Response> {
    wire::send(&mut link.stream, request).await?;
    Ok(tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await??)
}

/// Proposes a command with this token, or without one, and checks the result.
async fn check(link: &mut Channel, secret: Option<&str>, command: Command, expected: Became) -> Result {
    let what = format!("{command:?} with {secret:?}");
    let group = (secret.map(Bearer::new), vec![Arc::new(command)]);
    let answer = ask(link, &Request::ProposeFor(vec![group])).await?;
    let Response::ProposalResult(answers) = &answer else { return Err(format!("{what}: {answer:?}").into()) };
    let as_expected = match (&answers[..], &expected) {
        ([ProposalResult::Committed { .. }], Written) => true,
        ([ProposalResult::Denied(why)], Denied(words)) => why.contains(words),
        _ => false,
    };
    assert!(as_expected, "{what}: {answers:?}, expected {expected:?}");
    Ok(())
}

fn new_token(name: &str, secret: &str, right: Right) -> Command {
    let id = TokenId(secret.len() as u128);
    Command::from(state_machine::CreateToken {
        id,
        name: name.to_owned(),
        hash: hash(secret),
        right,
        expires_at: None,
        grant: None.into(),
    })
}

fn cancel() -> Command {
    Command::from(state_machine::CancelRun { run: RunId(1), force: false })
}

/// A cluster with a build node, an admin token and a submit token.
async fn cluster(dir: &std::path::Path) -> Result<(Alone, Connector)> {
    let node = Alone::begun(dir).await?;
    node.admit(PEER, "peer").await?;
    for command in [
        register(ME, "me", "0.2.0"),
        register(PEER, "peer", "0.2.0"),
        new_token("a", ADMIN, Right::Admin),
        new_token("bench", SUBMIT, Right::Submit),
    ] {
        node.store.propose(command).await?.accepted()?;
    }
    let mut applied = node.store.applied();
    let agreed = applied.wait_for(|_| node.store.state().records_tokens());
    tokio::time::timeout(PEER_TIMEOUT, agreed).await??;
    let peer = caller(dir, identity(dir, "peer")?, PEER)?;
    Ok((node, peer))
}

fn has_evil(state: &ClusterState) -> bool {
    state.tokens.iter().any(|(_, token)| token.name == "evil")
}

#[tokio::test]
async fn a_build_node_speaks_for_itself_and_for_people_who_show_a_token() -> Result {
    let dir = tempfile::tempdir()?;
    let (node, peer) = cluster(dir.path()).await?;
    let mut link = peer.open(&node.addr, Some((ME, "me"))).await?;
    for (secret, command, expected) in [
        (None, report(PEER), Written),
        (None, register(PEER, "peer", "0.2.0"), Written),
        (None, Command::from(state_machine::Place { placements: Vec::new() }), Denied("only the leader")),
        (None, new_token("evil", "troupe_evil", Right::Admin), Denied("needs a token with the right admin")),
        (Some("troupe_guess"), new_token("evil", "troupe_evil", Right::Admin), Denied("is unknown")),
        (Some(SUBMIT), new_token("evil", "troupe_evil", Right::Admin), Denied("has the right submit")),
        (Some(SUBMIT), cancel(), Written),
        (Some(ADMIN), new_token("good", "troupe_the_next", Right::Read), Written),
    ] {
        check(&mut link, secret, command, expected).await?;
    }
    // Neither the obsolete request without a token nor a request about members may bypass the check.
    let evil = vec![Arc::new(new_token("evil", "troupe_evil", Right::Admin))];
    let answer = ask(&mut link, &Request::Propose(evil)).await?;
    assert!(matches!(answer, Response::Failed(_)), "{answer:?}");
    assert!(!has_evil(&node.store.state()));
    let remove = || MembersRequest::Remove(NodeId(ME));
    for (request, words) in [
        (Request::Members(remove()), "none was sent"),
        (Request::MembersFor(Bearer::new(SUBMIT), remove()), "has the right submit"),
        (Request::MembersFor(Bearer::new(ADMIN), remove()), "the only voter"),
    ] {
        match ask(&mut link, &request).await? {
            Response::Members(MembersReply::Failed(error)) => {
                assert!(error.to_string().contains(words), "{error}")
            }
            other => return Err(format!("{request:?}: {other:?}").into()),
        }
    }
    node.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn a_stranger_with_a_certificate_has_what_its_token_allows_and_nothing_else() -> Result {
    let dir = tempfile::tempdir()?;
    let (node, _) = cluster(dir.path()).await?;
    let stranger = caller(dir.path(), identity(dir.path(), "bench")?, PEER + 1)?;
    let refused = stranger.open(&node.addr, Some((ME, "me"))).await.err().ok_or("a link as a member")?;
    assert!(
        refused.to_string().contains("bench, node 000000000000000d, is no member of this cluster"),
        "{refused}"
    );

    let mut link = stranger.open(&node.addr, None).await?;
    assert!(matches!(ask(&mut link, &Request::Probe).await?, Response::Probe(_)));
    for request in [
        Request::Propose(vec![Arc::new(new_token("evil", "troupe_evil", Right::Admin))]),
        Request::Members(MembersRequest::List),
        Request::MembersFor(Bearer::new(ADMIN), MembersRequest::Remove(NodeId(PEER))),
        Request::ReadIndex,
    ] {
        let answer = ask(&mut link, &request).await?;
        assert!(matches!(answer, Response::Failed(_)), "{request:?}: {answer:?}");
    }
    for (secret, command, expected) in [
        (None, new_token("evil", "troupe_evil", Right::Admin), Denied("none was sent")),
        (None, cancel(), Denied("none was sent")),
        (None, report(PEER + 1), Denied("only a member")),
        (Some(ADMIN), register(PEER + 1, "bench", "0.2.0"), Denied("only a member")),
        (Some(SUBMIT), new_token("evil", "troupe_evil", Right::Admin), Denied("has the right submit")),
        (Some(SUBMIT), cancel(), Written),
    ] {
        check(&mut link, secret, command, expected).await?;
    }
    assert!(!has_evil(&node.store.state()));
    node.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn a_removed_node_is_told_so_and_nothing_else() -> Result {
    let dir = tempfile::tempdir()?;
    let (node, peer) = cluster(dir.path()).await?;
    let mut link = peer.open(&node.addr, Some((ME, "me"))).await?;
    node.store.on_behalf_of(&Bearer::new(ADMIN)).remove_member(NodeId(PEER)).await?;
    // The removed node is served until it has left the membership, but its proposals are refused.
    let words = "node 000000000000000c was removed from this cluster";
    let left = async {
        loop {
            let group = vec![(None, vec![Arc::new(report(PEER))])];
            match ask(&mut link, &Request::ProposeFor(group)).await? {
                Response::ProposalResult(answers) => {
                    assert!(
                        matches!(&answers[..], [ProposalResult::Denied(why)] if why == words),
                        "{answers:?}"
                    );
                }
                Response::Failed(why) => return Ok::<_, Box<dyn std::error::Error>>(why),
                other => return Err(format!("{other:?}").into()),
            }
        }
    };
    assert_eq!(tokio::time::timeout(PEER_TIMEOUT, left).await??, words);
    let refused = peer.open(&node.addr, Some((ME, "me"))).await.err().ok_or("a link was made")?;
    assert!(refused.to_string().contains(words), "{refused}");
    let standing = Request::Members(MembersRequest::Standing { cluster_addr: String::new() });
    let answer = ask(&mut peer.open(&node.addr, None).await?, &standing).await?;
    assert!(format!("{answer:?}").contains("Removed(\"peer\")"), "{answer:?}");
    node.store.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn actors_receive_links_of_present_members_only() -> Result {
    let dir = tempfile::tempdir()?;
    let (mut node, _) = cluster(dir.path()).await?;
    let dial = async |name: &str| -> Result<transport::Link> {
        let ca = dir.path().join("ca");
        let out = dir.path().join(format!("{name}-of-actors"));
        let dialer = Dialer::new(Identity::load(ca::issue(&ca, &out, &name.parse()?, 1)?)?);
        Ok(dialer.dial(&node.addr, Protocol::Actors, None, PEER_TIMEOUT).await?)
    };
    // The stranger's link is closed and never reaches the actors: the member's link is the first one they
    // receive.
    let mut stranger = dial("bench").await?;
    let end = tokio::time::timeout(PEER_TIMEOUT, stranger.stream.read(&mut [0])).await?;
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
    let _member = dial("peer").await?;
    let mut leader_contact =
        tokio::time::timeout(PEER_TIMEOUT, node.actors.recv()).await?.ok_or("no link")?;
    assert_eq!(leader_contact.peer.as_str(), "peer");
    node.store.on_behalf_of(&Bearer::new(ADMIN)).remove_member(NodeId(PEER)).await?;
    let end = tokio::time::timeout(PEER_TIMEOUT, leader_contact.stream.read(&mut [0])).await?;
    assert!(end.is_err_and(|error| error.to_string().contains("was removed from the cluster")));
    node.store.shutdown().await;
    Ok(())
}
