//! Tests a member that returns to a leader it has never heard of. The other members confirm that the leader
//! belongs to the cluster.

use std::time::Duration;

use domain::TokenId;
use raft_store::{Compaction, Store, Voting};

use super::nodes::{Nodes, Result};
use super::token;

/// While a member is away, a new node joins, takes its place and leads. Then `tokens` more tokens are
/// created, and the member returns.
async fn comes_back(compaction: Compaction, tokens: u128) -> Result<Nodes> {
    let mut nodes = Nodes::new(3, 3)?;
    nodes.voting = Voting { dead_after: Duration::from_secs(2), ..Voting::default() };
    nodes.compaction = compaction;
    nodes.start_all().await?;
    nodes.all_have(|state| state.cluster.is_some()).await?;
    let first = nodes.leader().await?;
    let away = (first + 1) % 3;
    nodes.stop(away).await;
    let joined = nodes.admit("joined").await?;
    nodes.start(joined).await?;
    let id = nodes.id(joined)?;
    nodes.sees(first, "the new member vote", |store| store.status().voters.contains(&id)).await?;
    nodes.store(first).transfer_leader(Some(id)).await?;
    nodes.sees(joined, "itself lead", |store| store.leadership().borrow().is_me).await?;
    for n in 0..tokens {
        nodes.store(joined).propose(token(100 + n)).await?.accepted()?;
    }
    nodes.start(away).await?;
    nodes.all_have(|state| state.tokens.contains(&TokenId(99 + tokens))).await?;
    let leader = |store: &Store| store.leadership().borrow().leader.as_ref().map(|(id, _)| *id);
    nodes.sees(away, "the new leader", |store| leader(store) == Some(id.0)).await?;
    nodes.hashes_agree().await?;
    Ok(nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_follows_a_leader_that_joined_meanwhile() -> Result {
    comes_back(Compaction::default(), 1).await?.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_member_takes_a_snapshot_from_a_new_leader() -> Result {
    comes_back(Compaction { snapshot_every: 20, keep: 0 }, 100).await?.stop_all().await;
    Ok(())
}
