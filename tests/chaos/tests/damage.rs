//! A node refuses to start when a byte of its log has changed. One command turns it into a new node. A node
//! whose log has lost its end repairs itself.

use std::fs;

use chaos::cluster::{Cluster, Plan, text};
use chaos::faults::shorten_log;
use chaos::submits::Submits;
use chaos::until;
use reqwest::Method;

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_damaged_log_refuses_to_start_and_can_be_reseeded() {
    let mut cluster = Cluster::start_with(&Plan { signs: true, ..Plan::fake(3) }).await;
    let submits = Submits::start(&cluster.nodes);
    submits.more(100).await;
    let accepted = submits.end().await.accepted;
    let old = cluster.nodes[2].id().unwrap();
    // The configuration of a running node, on a machine that does not have its data.
    let elsewhere = cluster.dir.path().join("elsewhere");
    let config = cluster.nodes[2].dir.join("config.toml");
    fs::create_dir(&elsewhere).unwrap();
    let copy = fs::read_to_string(&config).unwrap().replace(text(&cluster.nodes[2].data()), text(&elsewhere));
    fs::write(elsewhere.join("config.toml"), copy).unwrap();
    let refused =
        cluster.nodes[0].cli(&["cluster", "reseed", "--config", text(&elsewhere.join("config.toml"))]);
    assert!(refused.code == 4 && refused.err.contains("node-3 is running"), "{refused:?}");
    cluster.nodes[2].stop();

    let mut files: Vec<_> =
        fs::read_dir(cluster.nodes[2].data().join("log")).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    let mut bytes = fs::read(&files[0]).unwrap();
    bytes[5_000] ^= 1;
    fs::write(&files[0], bytes).unwrap();

    let refused = cluster.nodes[2].cli(&["node", "--config", text(&config)]);
    assert_ne!(refused.code, 0);
    assert!(
        refused.err.contains("is damaged") && refused.err.contains("troupe cluster reseed"),
        "{}",
        refused.err
    );

    // The others continue without it. The command runs against one of them and turns the node into a new one.
    let reseed = ["cluster", "reseed", "--config", text(&config)];
    let said = cluster.nodes[0].cli(&reseed);
    assert_eq!(said.code, 0, "{said:?}");
    cluster.nodes[2].start();
    until("the node votes with its new id", async || {
        let seen = cluster.nodes[2].try_get("/v1/cluster").await?;
        (seen["voters"].as_array()?.len() == 3).then_some(())
    })
    .await;
    assert_ne!(cluster.nodes[2].id().unwrap(), old);
    cluster.settled().await;
    for run in &accepted {
        cluster.nodes[2].get(&format!("/v1/runs/{run}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_shortened_log_is_not_ready_until_it_has_caught_up() {
    let mut cluster = Cluster::start_with(&Plan::fake(3).patient()).await;
    let submits = Submits::start(&cluster.nodes);
    submits.more(30).await;
    let accepted = submits.end().await.accepted;
    cluster.agreed().await;
    let leader = cluster.leader().await;
    let (cut, other) = cluster.others(leader);
    cluster.nodes[cut].stop();
    cluster.nodes[other].stop();
    shorten_log(&cluster.nodes[cut].data(), 2_000);
    cluster.nodes[cut].start();
    let waits = format!("an answer from {}.", cluster.nodes[other].name);
    until("the node says whom it waits for", async || {
        let answer = cluster.nodes[cut].request(Method::GET, "/readyz").send().await.ok()?;
        (answer.status() == 503 && answer.text().await.ok()?.contains(&waits)).then_some(())
    })
    .await;

    cluster.nodes[other].start();
    until("the node is ready", async || cluster.nodes[cut].try_get("/readyz").await).await;
    cluster.settled().await;
    cluster.nodes[other].stop();
    let _ = cluster.nodes[cut].cli(&["token", "create", "one-more"]).expect_success();
    for run in &accepted {
        cluster.nodes[cut].get(&format!("/v1/runs/{run}")).await;
    }
}
