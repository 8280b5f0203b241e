//! Checks that answers are up to date: about new runs, about silent nodes, and about the leader.

use chaos::cluster::{Cluster, Plan};
use chaos::until;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn new_run_is_known_to_every_node_at_once() {
    let cluster = Cluster::start(3).await;
    let job = json!({ "script": "true", "labels": ["no-such-node"] });
    // Create several runs, because a fast node could know a single one by chance.
    for turn in 0..12 {
        let made = cluster.nodes[turn % 3].request(Method::POST, "/v1/runs").json(&job).send().await.unwrap();
        assert_eq!(made.status(), StatusCode::CREATED);
        let id = made.json::<Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
        for node in &cluster.nodes {
            for path in [format!("/v1/runs/{id}"), format!("/v1/runs/{id}/events")] {
                let answer = node.request(Method::GET, &path).send().await.unwrap();
                assert_eq!(answer.status(), StatusCode::OK, "{path} of turn {turn}");
            }
        }
    }
    let unknown =
        cluster.nodes[1].request(Method::GET, "/v1/runs/01J9ZC3V5W6X7Y8Z9A0B1C2D3E").send().await.unwrap();
    assert_eq!(unknown.status(), StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_may_be_behind_does_not_deny_an_attempt() {
    let cluster = Cluster::start_with(&Plan { wires: true, ..Plan::fake(3).patient() }).await;
    let leader = cluster.leader().await;
    let (behind, other) = cluster.others(leader);
    let run = cluster.nodes[leader].submit(&json!({ "script": "true", "labels": ["elsewhere"] })).await;
    let path = format!("/v1/attempts/{run}.0/1");
    let ask = async || cluster.nodes[behind].request(Method::GET, &path).send().await.unwrap().status();
    assert_eq!(ask().await, StatusCode::NOT_FOUND);
    cluster.cut(&[(behind, leader), (leader, behind), (behind, other), (other, behind)]);
    assert_eq!(ask().await, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_explains_that_a_silent_node_is_unavailable() {
    let mut cluster = Cluster::start_with(&Plan::fake(3).patient()).await;
    cluster.agreed().await;
    let (silent, asked) = cluster.others(cluster.leader().await);
    let name = cluster.nodes[silent].name.clone();
    let job = json!({ "script": "true", "require": format!("name == {name}") });
    cluster.nodes[silent].kill();
    let node = &cluster.nodes[asked];
    until("the leader misses the node's heartbeats", async || {
        let plan = node.request(Method::POST, "/v1/queue/plan").json(&job).send().await.ok()?;
        let plan: Value = plan.json().await.ok()?;
        plan["queue"]["rejected"][0]["reason"].as_str()?.contains("not heard").then_some(())
    })
    .await;
    let why = node.get(&format!("/v1/jobs/{}.0/why", node.submit(&job).await)).await;
    assert_eq!(why["code"], "unavailable", "{why}");
    assert_eq!(why["queue"]["rejected"][0]["nodes"]["names"], json!([name]));
    assert_eq!(node.get("/v1/queue").await["next"][0]["job"]["reason"], why["reason"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_quorum_names_no_leader_and_is_not_ready() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    for has_led in [true, false] {
        let leader = cluster.leader().await;
        let last = if has_led { leader } else { cluster.others(leader).0 };
        let (one, other) = cluster.others(last);
        cluster.nodes[one].kill();
        cluster.nodes[other].kill();
        until("the last node is not ready", async || {
            let ready = cluster.nodes[last].request(Method::GET, "/readyz").send().await.ok()?;
            (ready.status() == StatusCode::SERVICE_UNAVAILABLE).then_some(())
        })
        .await;
        let seen = cluster.nodes[last].get("/v1/cluster").await;
        assert_eq!((&seen["leader"], &seen["is_me"]), (&Value::Null, &json!(false)));
        cluster.start_all();
        until("it is ready again", async || cluster.nodes[last].try_get("/readyz").await).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_stays_ready_although_it_hears_nobody() {
    let plan = Plan { raft: ", heartbeat_ms = 50, election_ms = 300".to_owned(), ..Plan::fake(1) };
    let cluster = Cluster::start_with(&plan).await;
    // Longer than the four election timeouts after which a node counts as cut off.
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    assert_eq!(cluster.nodes[0].try_get("/readyz").await, Some(json!({ "ready": true })));
    assert_eq!(cluster.nodes[0].get("/v1/cluster").await["is_me"], true);
}
