//! Tests nodes whose logs have lost entries that they had acknowledged.

use std::fs::{self, OpenOptions};
use std::path::Path;

use domain::{Timestamp, TokenId};
use raft_store::recovery::Recovery;
use raft_store::{NodeAddress, ProposeError};

use super::nodes::{Nodes, Result};
use super::token;

const TOKENS: std::ops::Range<u128> = 100..130;

async fn begun(count: usize) -> Result<Nodes> {
    let mut nodes = Nodes::new(count, count)?;
    nodes.start_all().await?;
    nodes.all_have(|state| state.cluster.is_some()).await?;
    Ok(nodes)
}

async fn create_tokens(nodes: &Nodes, at: usize) -> Result {
    for n in TOKENS {
        nodes.admin(at).propose(token(n)).await?.accepted()?;
    }
    all_have_the_tokens(nodes).await
}

async fn all_have_the_tokens(nodes: &Nodes) -> Result {
    nodes.all_have(|state| TOKENS.into_iter().all(|n| state.tokens.contains(&TokenId(n)))).await
}

/// Cuts about ten entries off the log of a stopped node.
fn shorten(data_dir: &Path) -> Result {
    let file = OpenOptions::new().write(true).open(data_dir.join("log/0000000000000000.log"))?;
    Ok(file.set_len(file.metadata()?.len() - 1500)?)
}

/// Replaces `to` by a copy of the log in `from`.
fn copy_log(from: &Path, to: &Path) -> Result {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    for name in ["0000000000000000.log", "mark"] {
        fs::copy(from.join(name), to.join(name))?;
    }
    Ok(())
}

async fn until_released(nodes: &Nodes, n: usize) -> Result {
    nodes.sees(n, "the end of its quarantine", |store| store.quarantine().is_none()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn shortened_log_of_a_follower_or_a_leader_is_repaired() -> Result {
    for after_leader in [1, 0] {
        let mut nodes = begun(3).await?;
        let leader = nodes.leader().await?;
        let cut = (leader + after_leader) % 3;
        create_tokens(&nodes, leader).await?;
        nodes.stop(cut).await;
        shorten(&nodes.data_dir(cut))?;
        nodes.start(cut).await?;
        until_released(&nodes, cut).await?;
        all_have_the_tokens(&nodes).await?;
        // The node counts again, also after a restart.
        nodes.stop(cut).await;
        nodes.stop((cut + 1) % 3).await;
        nodes.start(cut).await?;
        assert_eq!(nodes.store(cut).quarantine(), None);
        nodes.store(cut).linearizable().await?;
        nodes.admin(cut).propose(token(1)).await?.accepted()?;
        nodes.hashes_agree().await?;
        nodes.stop_all().await;
    }
    Ok(())
}

/// Commits the tokens on two of three nodes. One of the two loses them, and runs with the third node only.
async fn elects_no_leader_without_the_entries(lose: fn(&Path, &Path) -> Result, why: &str) -> Result {
    let mut nodes = begun(3).await?;
    let holder = nodes.leader().await?;
    let loser = (holder + 1) % 3;
    let behind = (holder + 2) % 3;
    nodes.stop(behind).await;
    let log = nodes.data_dir(loser).join("log");
    let older = nodes.data_dir(loser).join("older");
    copy_log(&log, &older)?;
    create_tokens(&nodes, holder).await?;
    nodes.stop_all().await;
    lose(&nodes.data_dir(loser), &older)?;
    // A restart does not end the quarantine.
    nodes.start(loser).await?;
    nodes.stop(loser).await;
    nodes.start(loser).await?;
    nodes.start(behind).await?;
    let waits = format!("an answer from n{holder}.");
    let explains =
        |said: String| said.contains(why) && said.contains(&waits) && said.contains("troupe cluster");
    nodes.sees(loser, "whom it needs", |store| store.quarantine().is_some_and(explains)).await?;
    let refused = nodes.admin(behind).propose(token(1)).await;
    assert!(matches!(refused, Err(ProposeError::Unavailable | ProposeError::Unknown)), "{refused:?}");
    assert!(nodes.stores().all(|store| !store.leadership().borrow().is_me));
    nodes.start(holder).await?;
    until_released(&nodes, loser).await?;
    all_have_the_tokens(&nodes).await?;
    nodes.hashes_agree().await?;
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shortened_log_helps_elect_no_leader_that_lacks_committed_entries() -> Result {
    elects_no_leader_without_the_entries(|data, _| shorten(data), "has lost its end").await
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_helps_elect_no_leader_that_lacks_committed_entries() -> Result {
    elects_no_leader_without_the_entries(|data, older| copy_log(older, &data.join("log")), "is a copy").await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_shortened_logs_of_three_are_repaired_from_the_third() -> Result {
    let mut nodes = begun(3).await?;
    let leader = nodes.leader().await?;
    create_tokens(&nodes, leader).await?;
    nodes.stop_all().await;
    for cut in [leader, (leader + 1) % 3] {
        shorten(&nodes.data_dir(cut))?;
    }
    nodes.start_all().await?;
    for n in 0..3 {
        until_released(&nodes, n).await?;
    }
    all_have_the_tokens(&nodes).await?;
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_whose_directories_were_all_copied_goes_on() -> Result {
    for count in [1, 3] {
        let mut nodes = begun(count).await?;
        create_tokens(&nodes, nodes.leader().await?).await?;
        nodes.stop_all().await;
        for data in (0..count).map(|n| nodes.data_dir(n)) {
            copy_log(&data.join("log"), &data.join("moved"))?;
            copy_log(&data.join("moved"), &data.join("log"))?;
        }
        nodes.start_all().await?;
        nodes.admin(nodes.leader().await?).propose(token(1)).await?.accepted()?;
        all_have_the_tokens(&nodes).await?;
        nodes.stop_all().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_repairs_a_loss_that_the_node_cannot_see() -> Result {
    let mut nodes = begun(3).await?;
    let leader = nodes.leader().await?;
    let cut = (leader + 1) % 3;
    create_tokens(&nodes, leader).await?;
    let last = nodes.store(leader).status().last_log;
    let has_all = |store: &raft_store::Store| store.status().lag.iter().all(|(_, behind)| *behind == 0);
    nodes.sees(leader, "all acknowledgements", has_all).await?;
    nodes.stop(cut).await;
    shorten(&nodes.data_dir(cut))?;
    fs::remove_file(nodes.data_dir(cut).join("log/mark"))?;
    nodes.start(cut).await?;
    assert_eq!(nodes.store(cut).quarantine(), None);
    nodes.sees(cut, "the lost entries", |store| store.status().applied >= last).await?;
    assert_eq!(nodes.store(leader).detected_log_losses(), 1);
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_node_with_a_shortened_log_starts_only_after_a_recovery() -> Result {
    let mut nodes = begun(1).await?;
    create_tokens(&nodes, 0).await?;
    nodes.stop(0).await;
    shorten(&nodes.data_dir(0))?;
    for _ in 0..2 {
        let refused = nodes.start(0).await.err().ok_or("it started")?.to_string();
        assert!(
            refused.contains("has lost its end") && refused.contains("troupe cluster recover"),
            "{refused}"
        );
    }
    let recovery = Recovery::open(&nodes.data_dir(0)).await?;
    assert!(recovery.stored_cluster().doubt.is_some());
    let me = NodeAddress { name: "n0".to_owned(), cluster_addr: nodes.addr(0).to_owned() };
    recovery.recover(me, Timestamp(1)).await?;
    nodes.start(0).await?;
    nodes.admin(0).propose(token(1)).await?.accepted()?;
    assert!(nodes.store(0).state().tokens.contains(&TokenId(TOKENS.start)));
    nodes.stop_all().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_snapshot_is_refused_with_the_command_that_repairs_it() -> Result {
    let mut nodes = begun(1).await?;
    nodes.stop(0).await;
    // A recovery leaves a snapshot and an empty log.
    let me = NodeAddress { name: "n0".to_owned(), cluster_addr: nodes.addr(0).to_owned() };
    Recovery::open(&nodes.data_dir(0)).await?.recover(me, Timestamp(1)).await?;
    fs::remove_file(nodes.data_dir(0).join("state/current.snapshot"))?;
    let refused = nodes.start(0).await.err().ok_or("it started")?.to_string();
    assert!(refused.contains("is damaged") && refused.contains("troupe cluster reseed"), "{refused}");
    Ok(())
}
