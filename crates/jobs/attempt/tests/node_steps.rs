//! The order of the steps that the node runs itself.

use attempt::internals::node_steps::NodeSteps;
use attempt::internals::replay::NodeStepOutput;
use attempt::internals::step_errors::StepError;
use attempt::internals::step_results::BuiltinOutput;
use tokio::sync::oneshot;

fn did() -> NodeStepOutput {
    NodeStepOutput::Native(BuiltinOutput::default())
}

#[tokio::test]
async fn one_step_at_a_time_each_once_in_order() {
    let mut hosts = NodeSteps::default();
    let (go, wait) = oneshot::channel::<()>();
    assert!(hosts.is_ready_for(1));
    hosts.start(1, |_| async { wait.await.map(|()| did()).map_err(|_| StepError::NotForNode) });
    assert_eq!(hosts.running_step(), Some(1));
    assert!(!hosts.is_ready_for(2), "one is under way");
    drop(go);
    let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
    assert!(step == 1 && done.is_err(), "{step} {done:?}");
    assert_eq!(hosts.running_step(), None);
    // A forged or repeated order.
    assert!(!hosts.is_ready_for(0) && !hosts.is_ready_for(1) && hosts.is_ready_for(2));
    assert!(hosts.next().await.is_none());
}

#[tokio::test]
async fn an_aborted_step_has_no_answer_and_the_next_waits_for_what_it_writes() {
    let mut hosts = NodeSteps::default();
    let (keep, kept) = oneshot::channel();
    hosts.start(0, |token| async {
        drop(keep.send(token));
        std::future::pending().await
    });
    let token = kept.await.ok();
    assert!(token.is_some());
    hosts.abort();
    assert!(hosts.next().await.is_none());
    assert!(!hosts.is_ready_for(1), "it still writes");
    drop(token);
    assert!(hosts.is_ready_for(1));
    hosts.shutdown().await;
}

#[tokio::test]
async fn a_panic_is_an_answer_for_its_step() {
    let mut hosts = NodeSteps::default();
    hosts.start(3, |_| async { std::panic::panic_any("a bug") });
    let (step, done) = hosts.next().await.unwrap_or_else(|| (0, Ok(did())));
    assert!(step == 3 && done.is_err(), "{step} {done:?}");
}
