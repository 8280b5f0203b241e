//! The command line with several addresses, of which the first is of no use.

use serde_json::json;
use tokio::net::TcpListener;

use crate::cli_support::{RUN, StandIn, ok, problem, troupe};

async fn working() -> StandIn {
    StandIn::start(|_, _| ok(&json!({ "id": RUN, "number": 1, "duplicate": false, "revoked": RUN }))).await
}

#[tokio::test]
async fn node_with_a_full_disk_is_passed_over() {
    let full = StandIn::start(|_, _| problem(507, "no_space", "the disk is full")).await;
    let next = working().await;
    let done = troupe(&[&full.addr, &next.addr], "token", &["submit", "true"]).await;
    assert_eq!((done.code, done.text().trim()), (0, RUN), "{}", done.stderr);
    // If no other node answers, the full disk is what the user needs to know.
    let done = troupe(&[&full.addr, "127.0.0.1:1"], "token", &["submit", "true"]).await;
    assert!(done.code == 5 && done.stderr.contains("the disk is full"), "{}", done.stderr);
}

#[tokio::test]
async fn frozen_node_is_passed_over_even_for_a_change_that_must_not_be_repeated() {
    // The kernel accepts connections, as it does for a stopped process.
    let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let frozen = frozen.local_addr().unwrap().to_string();
    let next = working().await;
    let done = troupe(&[&frozen, &next.addr], "token", &["token", "revoke", RUN]).await;
    assert_eq!((done.code, next.asked("DELETE").len()), (0, 1), "{}", done.stderr);
    // The message tells a failed probe from the long wait for an answer.
    let done = troupe(&[&frozen, "127.0.0.1:1"], "token", &["nodes"]).await;
    assert!(done.stderr.contains("accepts connections but does not answer"), "{}", done.stderr);
}
