//! Tests how commands are gathered into a batch, and what the caller of a repeated command is told.

use domain::{DeliveryId, KeyTarget, Refusal, Reply, RunId};
use raft_store::internals::proposer::{MAX_BATCH, MAX_PENDING, gather, result_of_repeat};
use raft_store::{Committed, ProposeError};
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

#[test]
fn repeated_command_never_fails() {
    let refused = Reply::Refused(Refusal::QueueFull { open: 1, limit: 1 });
    let results = [
        Err(ProposeError::Unavailable),
        Err(ProposeError::NoSpace),
        Err(ProposeError::Stopped),
        Err(ProposeError::Denied { why: "revoked".to_owned() }),
        Ok(Committed { index: 7, reply: refused }),
    ];
    for result in results {
        assert_eq!(result_of_repeat(KeyTarget::Run(RunId(1)), result), Err(ProposeError::Unknown));
    }
}

#[test]
fn repeated_command_is_no_duplicate_of_its_own_first_copy() {
    let run =
        |duplicate| Ok(Committed { index: 7, reply: Reply::Run { id: RunId(1), number: 1, duplicate } });
    assert_eq!(result_of_repeat(KeyTarget::Run(RunId(1)), run(true)), run(false));
    assert_eq!(result_of_repeat(KeyTarget::Run(RunId(2)), run(true)), run(true));

    let id = DeliveryId(1);
    let delivery = |duplicate| Ok(Committed { index: 7, reply: Reply::Delivery { id, duplicate } });
    assert_eq!(result_of_repeat(KeyTarget::Delivery(id), delivery(true)), delivery(false));
    assert_eq!(result_of_repeat(KeyTarget::Delivery(DeliveryId(2)), delivery(true)), delivery(true));
}
