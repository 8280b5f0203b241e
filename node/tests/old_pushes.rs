//! Whoever has pushed a commit is not asked to approve it, even after the run of that push has left memory.

use fixtures::identity_provider::{CLIENT_ID, CLIENT_SECRET, IdentityProvider};
use serde_json::{Value, json};

use crate::shells::configure;
use crate::teams_support::call;
use crate::trust_support::Team;
use crate::web::Browser;

const WORKFLOW: &str = "on: [push, pull_request]
jobs:
  deploy: { runs-on: linux, environment: preview, steps: [run: echo deployed] }";
const BRANCH: &str = "refs/heads/topic";

#[tokio::test(flavor = "multi_thread")]
async fn pusher_of_an_old_run_is_offered_no_approval() {
    let team = Team::start(WORKFLOW, configure).await;
    let provider = IdentityProvider::start().unwrap();
    let connection = json!({
        "kind": "oidc", "url": provider.url, "groups": ["staff"], "forge_names": true,
        "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET,
    });
    assert_eq!(team.node.put("/v1/connections/sso", connection).await.0, 201);
    let commit = team.commit_at(BRANCH, "a change");
    team.run("push", &team.push_of(BRANCH, "ann")).await;
    team.node.archive_runs().await;
    // Unlike the offer of a review, a list of runs waits until the index is complete.
    team.node.get_until("/v1/runs", "has the old run", |runs| runs["items"][0].is_object()).await;

    team.set("environment set team/demo preview --approval --prevent-self-review").await;
    team.in_git(&["update-ref", "refs/pull/7/head", &commit]);
    team.send("pull_request", &team.pull_request(7, "team/demo")).await;
    let run = team.node.run_until(|run| run["jobs"][0]["state"] == "held").await;
    let id = run["id"].as_str().unwrap();

    for (name, may_approve) in [("ann", false), ("bob", true)] {
        provider.sign_in_as(name, name, &["staff"]);
        let browser = Browser::with_connection(&team.node, "sso").await.unwrap();
        team.set(&format!("role add developer {name} --repo team/demo")).await;
        let page = browser.page(&format!("/runs/{id}")).await;
        assert_eq!(page.contains(&format!("/jobs/{id}.0/approve")), may_approve, "{name}: {page}");
        assert_eq!(browser.page("/").await.contains("Waiting for your approval"), may_approve, "{name}");
        let (_, listed) =
            call(&team.node, &browser.token(), "GET /v1/jobs?to_review=true", Value::Null).await;
        assert_eq!(listed["items"].as_array().unwrap().len(), usize::from(may_approve), "{name}");
    }
    team.node.stop().await;
}
