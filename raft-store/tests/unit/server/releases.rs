//! Tests that a command which an older node does not know never enters the log, whoever proposes it: neither
//! a store that knows of the old node, nor a caller that does not.

use domain::{Refusal, Release, Reply, RepoId, Sealed};
use raft_store::ProposeError;
use raft_store::internals::network::PEER_TIMEOUT;
use raft_store::internals::wire::{self, ProposalResult, Request, Response};
use state_machine::{Command, Reseal};

use super::alone::{Alone, ME, Result, caller, register};

const SECOND: Release = Release { major: 0, minor: 2 };

/// A command of release 0.2.
fn later() -> Command {
    Reseal { repo: RepoId(1), old: Sealed::default(), new: Sealed::default() }.into()
}

#[tokio::test]
async fn command_is_refused_until_every_node_supports_it() -> Result {
    let dir = tempfile::tempdir()?;
    let node = Alone::begun(dir.path()).await?;
    let store = &node.store;

    assert_eq!(store.propose(register(ME, "me", "0.1.0")).await?.reply, Reply::Done);
    let refused = ProposeError::NotYet { needed: SECOND, release: Release::FIRST };
    let error = store.propose(later()).await.err().ok_or("it was proposed")?;
    assert_eq!(error, refused);
    assert!(
        error.to_string().starts_with("this needs release 0.2 on every node, and the cluster is at 0.1"),
        "{error}"
    );

    // Acts as a follower that does not know of the old node. The rest of the batch is accepted, and each
    // command gets its own answer.
    let follower = caller(dir.path(), node.mine.clone(), ME)?;
    let mut link = follower.open(&node.addr, Some((ME, "me"))).await?;
    let batch = vec![later(), register(ME, "me", "0.1.1"), later()];
    let batch = batch.into_iter().map(std::sync::Arc::new).collect();
    wire::send(&mut link.stream, &Request::ProposeFor(vec![(None, batch)])).await?;
    let answer = tokio::time::timeout(PEER_TIMEOUT, wire::receive(&mut link.stream)).await??;
    let Response::ProposalResult(answers) = answer else { return Err(format!("{answer:?}").into()) };
    assert!(
        matches!(
            &answers[..],
            [
                ProposalResult::NotYet { .. },
                ProposalResult::Committed { reply: Reply::Done, .. },
                ProposalResult::NotYet { .. }
            ]
        ),
        "{answers:?}"
    );
    assert_eq!(store.state().release, Release::FIRST);

    // The leader notices by itself that every node has the new release.
    store.propose(register(ME, "me", "0.2.0")).await?;
    let mut applied = store.applied();
    tokio::time::timeout(PEER_TIMEOUT, applied.wait_for(|_| store.state().release == SECOND)).await??;
    let reply = store.propose(later()).await?.reply;
    assert!(matches!(reply, Reply::Refused(Refusal::NotFound { .. })), "{reply:?}");
    store.shutdown().await;
    Ok(())
}
