//! Events and notification rules.

use serde_json::json;

use super::shell::{Shell, assert_has};
use crate::cli_support::{StandIn, ok, problem, stream, troupe};

#[tokio::test(flavor = "multi_thread")]
async fn events_are_filtered_and_replayed() {
    let shell = Shell::start().await;
    shell.run("submit true", 0).await;
    let run = shell.run("submit false", 0).await.text();
    let line = format!("events --after 0-0 --types run.created,run.finished --run {} --limit 2", &run[..25]);
    let events = shell.run(&line, 0).await.text();
    assert_has(&events, &[&format!("run.created  {}", run.trim()), "run.finished", "failed\n"]);
    assert_has(&shell.run("events --types runs.done", 2).await.stderr, &["runs.done"]);
    shell.node.stop().await;
}

#[tokio::test]
async fn events_resume_at_the_next_address_even_before_the_first_event() {
    let first = StandIn::start(|_, _| stream(b"id:7-0\n\n", true)).await;
    let second =
        StandIn::start(|_, _| stream(b"event:node.lost\ndata:{\"id\":\"8-0\"}\nid:8-0\n\n", true)).await;
    let done = troupe(&[&first.addr, &second.addr], "token", &["events", "--json", "--limit", "1"]).await;
    assert_eq!((done.code, done.json()), (0, json!({ "id": "8-0" })));
    assert_eq!(second.asked("/v1/events")[0].last_event_id.as_deref(), Some("7-0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_are_added_tested_listed_and_removed() {
    let shell = Shell::start().await;
    let receiver =
        StandIn::start(|_, nth| if nth == 0 { ok(&json!({})) } else { problem(500, "", "") }).await;
    let add =
        format!("notify add chat --webhook {}/hook --branch main,release/* --on failure", receiver.addr);
    let secret = shell.run(&add, 0).await.text();
    assert!(secret.starts_with("whsec_") && secret.lines().count() == 1, "{secret}");
    shell.run("notify test chat", 0).await;
    assert_has(&shell.run("notify test chat", 1).await.text(), &["500"]);
    assert_eq!(receiver.asked("POST /hook").len(), 2);
    assert_has(&shell.run("notify list", 0).await.text(), &[&receiver.addr, " failure ", "main,release/*"]);
    assert_has(&shell.run("notify add nobody", 2).await.stderr, &["--webhook", "--mail"]);
    shell.run("notify remove chat", 0).await;
    assert_has(&shell.run("notify test chat", 3).await.stderr, &["troupe notify list"]);
    shell.node.stop().await;
}
