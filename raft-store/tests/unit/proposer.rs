//! Tests how commands are gathered into a batch.

use raft_store::internals::proposer::{MAX_BATCH, MAX_PENDING, gather};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

#[tokio::test]
async fn batch_gathers_the_commands_of_ready_tasks() {
    let (sender, mut pending) = mpsc::channel(MAX_PENDING);
    let mut batch = vec![0];
    let mut callers = JoinSet::new();
    for (number, sender) in (1..100).zip(std::iter::repeat(sender)) {
        callers.spawn(async move { sender.send(number).await });
    }
    gather(&mut pending, &mut batch).await;
    assert_eq!(batch, (0..100).collect::<Vec<_>>());
}

#[tokio::test]
async fn full_batch_leaves_further_commands_pending() {
    let (sender, mut pending) = mpsc::channel(MAX_PENDING);
    let mut batch = vec![0];
    assert!((1..=MAX_BATCH).all(|number| sender.try_send(number).is_ok()));
    gather(&mut pending, &mut batch).await;
    assert_eq!((batch.len(), pending.try_recv()), (MAX_BATCH, Ok(MAX_BATCH)));
}
