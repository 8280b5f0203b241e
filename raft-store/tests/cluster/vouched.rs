//! Tests a member that returns to a leader it has never heard of. The other members confirm that the leader
//! belongs to the cluster.

use std::time::Duration;

use domain::TokenId;
use raft_store::{Compaction, Store, Voting};

use super::nodes::{Nodes, Result};
use super::token;

/// Hands leadership to a voter. A hand-over promises no winner: if its votes are late, any voter may be elected.
async fn make_leader(nodes: &Nodes, n: usize) -> Result {
    let id = nodes.id(n)?;
    let hand_over = async {
        while nodes.admin(n).transfer_leader(Some(id)).await != Ok(id) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    Ok(tokio::time::timeout(Duration::from_secs(60), hand_over).await?)
}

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
    make_leader(&nodes, joined).await?;
    for n in 0..tokens {
        nodes.admin(joined).propose(token(100 + n)).await?.accepted()?;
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

#[tokio::test(flavor = "multi_thread")]
async fn member_that_was_away_follows_a_leader_that_took_the_name_of_a_removed_one() -> Result {
    let mut nodes = Nodes::new(3, 3)?;
    nodes.start_all().await?;
    nodes.all_have(|state| state.cluster.is_some()).await?;
    let first = nodes.leader().await?;
    let away = nodes.admit("away").await?;
    nodes.start(away).await?;
    nodes.sees(away, "its role", |store| !store.status().learners.is_empty()).await?;
    nodes.stop(away).await;

    let replaced = (first + 1) % 3;
    let old = nodes.id(replaced)?;
    nodes.admin(first).remove_member(old).await?;
    nodes.store(replaced).removed().await;
    nodes.stop(replaced).await;
    std::fs::remove_dir_all(nodes.data_dir(replaced).parent().ok_or("no parent")?)?;
    let new = nodes.admit(&format!("n{replaced}")).await?;
    nodes.start(new).await?;
    let id = nodes.id(new)?;
    nodes.sees(first, "the new member vote", |store| store.status().voters.contains(&id)).await?;
    make_leader(&nodes, new).await?;
    nodes.admin(new).propose(token(100)).await?.accepted()?;

    nodes.start(away).await?;
    nodes.all_have(|state| state.tokens.contains(&TokenId(100))).await?;
    nodes.hashes_agree().await?;
    nodes.stop_all().await;
    Ok(())
}
