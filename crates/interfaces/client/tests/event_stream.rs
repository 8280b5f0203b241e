//! When a stream of events reconnects, and when it gives up.

use std::sync::Arc;
use std::time::Duration;

use api_model::{Code, Problem};
use client::event_stream::{EventStream, Notifier, ReconnectPolicy, Retries};
use client::{Client, Failure};
use parking_lot::Mutex;

fn policy(tries: u32) -> ReconnectPolicy {
    ReconnectPolicy { delays: common::Backoff::new(Duration::ZERO, Duration::ZERO), tries }
}

#[tokio::test]
async fn persistent_failures_become_final_and_are_printed_once() {
    let last_message = Arc::new(Mutex::new(0));
    let count = last_message.clone();
    let notify: Notifier = Arc::new(move |_| *count.lock() += 1);
    let mut backoff = Retries::new(policy(3), notify);
    let busy = || Failure::from(Problem::new(Code::Unavailable, "busy"));
    for _ in 0..3 {
        backoff.wait(busy()).await.unwrap();
    }
    assert!(backoff.wait(busy()).await.unwrap_err().has_code(Code::Unavailable));
    backoff.reset();
    assert!(backoff.wait(busy()).await.is_ok(), "something went well in between");
    assert_eq!(*last_message.lock(), 2);
    backoff.wait(Problem::new(Code::Unavailable, "no leader").into()).await.unwrap();
    assert_eq!(*last_message.lock(), 3);
}

#[tokio::test]
async fn only_temporary_failures_are_retried() {
    let client = Client::new(&["http://127.0.0.1:1".to_owned()], "").unwrap();
    let stream = || {
        EventStream::new(
            &client,
            &api_model::operations::events::WatchEvents::default(),
            policy(1),
            Arc::new(|_| {}),
        )
    };
    let absent = || Failure::from(Problem::new(Code::NotFound, "no run"));
    assert!(stream().reconnect(absent()).await.unwrap_err().has_code(Code::NotFound));
    assert!(stream().retry_if_not_found().reconnect(absent()).await.is_ok());
    let refused = stream().reconnect(Problem::new(Code::Unauthorized, "no").into()).await;
    assert!(refused.unwrap_err().has_code(Code::Unauthorized));
    assert!(stream().reconnect(Problem::new(Code::OutputUnavailable, "no").into()).await.is_ok());
    // Nobody listens on port 1: one more try, then the failure is final.
    assert!(matches!(stream().next().await, Err(Failure::Unreachable { .. })));
}
