//! Schedules of ad hoc jobs.

use domain::{Reply, RunId, Timestamp};
use serde_json::json;
use state_machine::TickJobSchedule;

use crate::cli_support::troupe;
use crate::project_support::assert_has;
use crate::support::Alone;

/// Proposes a time of the schedule `nightly`, as each leader's timer does.
pub async fn tick(node: &Alone, due: Timestamp) -> Reply {
    let run = RunId::from_parts(node.store().state().now, rand::random());
    let tick = TickJobSchedule { name: "nightly".into(), due, run, max_open_jobs: 100 };
    let committed = node.store().propose(tick.into()).await.unwrap();
    node.store().applied().wait_for(|index| *index >= committed.index).await.unwrap();
    committed.reply
}

#[tokio::test(flavor = "multi_thread")]
async fn each_time_runs_once_until_the_owners_rights_end() {
    let node = Alone::with(|config| config.node.slots = 1).await;
    let token = node.post("/v1/tokens", json!({ "name": "cron", "right": "submit" })).await.1;
    let url = node.url("");
    let as_owner = async |words: &[&str]| troupe(&[&url], token["token"].as_str().unwrap(), words).await;
    let as_admin = async |words: &[&str]| troupe(&[&url], &node.token, words).await;

    let add = ["schedule", "add", "nightly", "echo clean $DAYS days", "--cron", "@yearly", "--env", "DAYS=7"];
    assert_has(&as_owner(&add).await.text(), &["nightly runs next", "token:cron"]);
    assert_has(&as_owner(&add).await.stderr, &["exists"]);
    assert_has(
        &as_owner(&["schedule", "run", "nightly", "--env", "DAYS=1", "--follow"]).await.text(),
        &["clean 1 days"],
    );
    assert_has(&as_owner(&["schedule", "run", "nightly", "--env", "DAY=1"]).await.stderr, &["it has DAYS"]);
    for (flag, value) in [("--cron", "61 * * * *"), ("--cron", "0 0 30 2 *"), ("--zone", "Berlin")] {
        assert_has(
            &as_owner(&["schedule", "set", "nightly", flag, value]).await.stderr,
            &[&flag[2..], "expected"],
        );
    }

    let due = node.store().state().now.plus_millis(1);
    assert_eq!(tick(&node, due).await, Reply::Done);
    assert!(matches!(tick(&node, due).await, Reply::Refused(_)));
    let run = node.get("/v1/schedules").await.1["items"][0]["last_run"].as_str().unwrap().to_owned();
    node.finished(&run).await;
    assert_has(&as_admin(&["logs", &run]).await.text(), &["clean 7 days"]);

    assert_eq!(as_admin(&["token", "revoke", token["id"].as_str().unwrap()]).await.code, 0);
    tick(&node, due.plus_millis(1)).await;
    assert_eq!(node.store().state().runs.len(), 2);
    assert_has(&as_admin(&["schedule"]).await.text(), &["its token was revoked"]);

    // The timer starts it at the next full minute.
    assert_eq!(as_admin(&["schedule", "set", "nightly", "--cron", "* * * * *"]).await.code, 0);
    node.wait("the timer starts a run")
        .limit(std::time::Duration::from_secs(180))
        .until(async || (node.store().state().runs.len() > 2).then_some(()))
        .await;
    assert_eq!(as_admin(&["schedule", "remove", "nightly"]).await.code, 0);
    assert_eq!(node.get("/v1/schedules").await.1["items"], json!([]));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_for_some_repositories_sees_and_changes_no_schedule() {
    let node = Alone::start().await;
    node.put("/v1/schedules/nightly", json!({ "cron": "@yearly", "job": { "script": "true" } })).await;
    let token =
        node.post("/v1/tokens", json!({ "name": "team", "right": "submit", "repos": ["team/*"] })).await.1;

    for words in [
        "schedule",
        "schedule run nightly",
        "schedule remove nightly",
        "schedule add a true --cron @daily --replace",
    ] {
        let done =
            troupe(&[&node.url("")], token["token"].as_str().unwrap(), &Vec::from_iter(words.split(' ')))
                .await;
        assert!(done.code != 0 && done.stderr.contains("ad hoc"), "{words}: {}", done.stderr);
    }
    node.stop().await;
}
