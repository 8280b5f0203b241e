//! People hear of their failed runs and of what waits for them, by mail and on the home page.

use fixtures::mock_forge::Role;
use fixtures::{MailServer, PrivateGit, WebhookServer};
use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::project_support::{assert_has, id};
use crate::shells::configure;
use crate::support::{Alone, SECRET, sign};
use crate::teams_support::{Connected, call, ended};
use crate::trust_support::Team;

const DEPLOY: &str = "on: [push, pull_request]
jobs:
  deploy: { runs-on: linux, environment: production, steps: [run: echo deployed] }";
const FAIL: &str = "on: push\njobs: { test: { runs-on: linux, steps: [run: exit 1] } }";

async fn start(workflow: &str) -> (Connected, MailServer, (u64, PrivateGit)) {
    let mail = MailServer::start().unwrap();
    let node = Alone::with(|config| {
        config.node.slots = 2;
        config.mail.url = mail.url();
        config.mail.from = "ci@example.com".to_owned();
        config.http.max_hook_bytes = 1 << 20;
        config.http.max_body_bytes = 1 << 20;
    });
    let world = Connected::with_gitlab(node.await, &["labs"]).await;
    let repo = world.add_repo("labs/app", workflow);
    assert_eq!(world.node.put("/v1/connections/forge/repos/labs/app", Value::Null).await.0, 201);
    (world, mail, repo)
}

/// Returns the recipients of all mail, once nothing waits to be sent.
async fn recipients(node: &Alone, mail: &MailServer) -> Vec<String> {
    node.until_state("the mail is sent", |state| state.notifications.is_empty()).await;
    mail.received(0).unwrap().into_iter().flat_map(|mail| mail.to).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_pushed_hears_of_the_failure_until_they_turn_that_off() {
    let (world, mail, repo) = start(FAIL).await;
    let ann = world.member("ann", "labs", Role::Write).await;
    let bob = world.member("bob", "labs", Role::Write).await;
    let commit = world.push(&repo, "ann");
    ended(&world.node, 1).await;
    assert_eq!(recipients(&world.node, &mail).await, ["ann@example.com"]);
    assert_has(&mail.received(1).unwrap()[0].text, &["labs/app#1", "failed on main", "/account"]);

    let home = ann.page("/").await;
    assert_has(&home, &["Failing on a default branch", &commit[..7]]);
    assert_eq!(home.matches("href=\"/runs/").count(), 1, "a run is in only one card: {home}");
    assert!(!home.contains("Your next push appears here"), "{home}");
    assert_has(&bob.page("/").await, &["Failing on a default branch", "Your next push appears here"]);

    let url = world.node.url("");
    let token = ann.token();
    assert_eq!(troupe(&[&url], &token, &["notify", "me", "--mail", "no address"]).await.code, 2);
    let chosen = troupe(&[&url], &token, &["notify", "me", "--failure", "off"]).await;
    assert_has(&chosen.text(), &["failure:   off", "approval:  on"]);
    bob.submit("/account/mail", "on_failure=on&address=Bob+%3Cbob%40home.example%3E").await;
    for (number, user) in [(2, "ann"), (3, "bob")] {
        world.push(&repo, user);
        ended(&world.node, number).await;
    }
    assert_eq!(recipients(&world.node, &mail).await, ["ann@example.com", "bob@home.example"]);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reviewers_hear_of_a_waiting_deployment_and_see_its_history() {
    let (world, mail, repo) = start(DEPLOY).await;
    let ann = world.member("ann", "labs", Role::Write).await;
    let bob = world.member("bob", "labs", Role::Write).await;
    let rules = json!({ "reviewers": ["ann", "bob"], "prevent_self_review": true });
    assert_eq!(world.node.put("/v1/repos/labs/app/environments/production", rules).await.0, 201);
    world
        .node
        .put("/v1/notifications/chat", json!({ "mail": ["team@example.com"], "on": ["approval"] }))
        .await;
    world.node.put("/v1/notifications/older", json!({ "mail": ["failures@example.com"] })).await;
    world.push(&repo, "ann");
    let job = world.node.run_until(|run| run["jobs"][0]["state"] == "held").await["jobs"][0]["id"].clone();
    let mut told = recipients(&world.node, &mail).await;
    told.sort();
    assert_eq!(told, ["bob@example.com", "team@example.com"]);
    assert_has(&mail.received(2).unwrap()[0].text, &["waits for approval", "deploy, for production"]);

    assert_has(&bob.page("/").await, &["Waiting for your approval", "deploy to production"]);
    assert!(!ann.page("/").await.contains("Waiting for your approval"));
    for (person, count) in [(&ann, 0), (&bob, 1)] {
        let (_, jobs) = call(&world.node, &person.token(), "GET /v1/jobs?to_review=true", Value::Null).await;
        assert_eq!(jobs["items"].as_array().unwrap().len(), count);
    }

    call(&world.node, &bob.token(), &format!("POST /v1/jobs/{}/approve", job.as_str().unwrap()), Value::Null)
        .await;
    ended(&world.node, 1).await;
    assert_eq!(recipients(&world.node, &mail).await.len(), 2);
    assert_has(
        &ann.page("/deployments/labs/app?environment=Production").await,
        &["Current", "by ann", "approved by bob"],
    );
    let shown =
        troupe(&[&world.node.url("")], &ann.token(), &["environment", "show", "labs/app", "production"])
            .await;
    assert_has(&shown.text(), &["wait for approval by somebody else", "succeeded, current"]);

    // What the deleted run has deployed is still there, so the older deployment does not become current again.
    assert_eq!(
        world
            .node
            .put(
                "/v1/repos/labs/app/environments/production",
                json!({ "approval": false, "reviewers": [], "prevent_self_review": false })
            )
            .await
            .0,
        200
    );
    world.push(&repo, "ann");
    let (second, _) = ended(&world.node, 2).await;
    let deleted =
        call(&world.node, &world.node.token, &format!("DELETE /v1/runs/{}", id(&second)), Value::Null).await;
    let (_, history) = world.node.get("/v1/deployments/labs/app").await;
    assert_eq!((deleted.0, &history["items"][0]["is_current"]), (200, &json!(false)), "{history}");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closing_a_pull_request_ends_what_waits_for_it_but_not_its_own_run() {
    let team = Team::start(
        &DEPLOY.replace("[push, pull_request]", "{ pull_request: { types: [opened, closed] } }"),
        configure,
    )
    .await;
    team.set("repo add team/demo --approve-forks true").await;
    team.set("environment set team/demo production --approval").await;
    let mut runs = Vec::new();
    for (number, from) in [(1, "eve/demo"), (2, "team/demo"), (3, "eve/demo")] {
        let commit = team.commit_at(&format!("refs/pull/{number}/head"), &number.to_string());
        team.in_git(&["branch", &format!("topic-{number}"), &commit]);
        runs.extend(team.send("pull_request", &team.pull_request(number, from)).await);
    }
    for (number, from) in [(1, "eve/demo"), (2, "team/demo")] {
        let mut body = team.pull_request(number, from);
        body["action"] = "closed".into();
        let body = body.to_string();
        let key = format!("closed-{number}");
        // A forge may send a webhook twice.
        for _ in 0..2 {
            let sent =
                team.node.hook("team/demo", &body, &key, "pull_request", Some(&sign(SECRET, &body))).await;
            team.node.runs_of(&sent.json::<Value>().await.unwrap()["delivery"]).await;
        }
        let run = team.node.finished(&runs[number as usize - 1]).await;
        assert_eq!(run["outcome"], "cancelled");
        assert_has(&run["jobs"][0]["reason"].to_string(), &["pull request was closed"]);
    }
    let (_, open) = team.node.get("/v1/runs?outcome=open").await;
    let open = Vec::from_iter(open["items"].as_array().unwrap().iter().map(id));
    assert!(open.len() == 3 && open.contains(&runs[2].as_str()), "{open:?}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_about_a_pull_request_names_it_and_the_cause() {
    let workflow = "name: CI
on: pull_request
jobs: { test: { runs-on: linux, steps: [run: 'echo \"error: no discount\"; echo bye; exit 1'] } }";
    let team = Team::start(workflow, |_| {}).await;
    let chat = WebhookServer::start(&[]).unwrap();
    team.set(&format!("notify add chat --webhook {} --pull-requests", chat.url())).await;
    let move_topic =
        |note| team.in_git(&["update-ref", "refs/pull/7/head", &team.commit_at("refs/heads/topic", note)]);
    move_topic("first");
    let mut opened = team.pull_request(7, "team/demo");
    opened["pull_request"]["title"] = "Add discounts".into();
    team.run("pull_request", &opened).await;
    let message: Value = serde_json::from_str(&chat.received(1).unwrap()[0].body).unwrap();
    let lines = [
        "team/demo: CI failed on pull request #7 (topic)",
        "Title: Add discounts",
        "Cause: error: no discount",
    ];
    assert_has(message["text"].as_str().unwrap(), &lines);
    assert_eq!(message["data"]["pull_request"], json!({ "number": 7, "branch": "topic" }));
    team.node.stop().await;
}
