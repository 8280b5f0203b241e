//! A restarted node finds the workspace inside a job's container, whether that runs, is paused or has ended.

use std::process::Command;

use chaos::cluster::{Cluster, IMAGE};
use chaos::follower::Follower;
use chaos::push::{Webhook, register, run_of};
use chaos::until;
use fixtures::GitServer;

#[tokio::test(flavor = "multi_thread")]
async fn artifacts_of_an_adopted_job_are_stored() {
    let mut cluster = Cluster::start(1).await;
    let label = &cluster.nodes[0].name;
    let git = GitServer::start(&format!(
        "on: push
jobs:
  test:
    runs-on: {label}
    container: {IMAGE}
    x-troupe: {{ artifacts: out }}
    steps:
      - run: test ! -e /workspace; echo waits; until [ -e /go ]; do sleep 0.05; done; cp /go out"
    ))
    .unwrap();
    register(&cluster, &git).await;
    let ids = cluster.ids();
    for state in ["running", "paused", "ended"] {
        let delivery =
            Webhook::push(&git.commit("state", state).unwrap(), state).accepted(&cluster.nodes[0]).await;
        let run = run_of(&cluster.nodes[0], &delivery).await;
        Follower::start(&[&cluster.nodes[0]], &format!("{run}.0")).sees("waits").await;
        let [container] = cluster.docker().running(&ids).try_into().expect("one container runs");
        let is_running = |cluster: &Cluster| cluster.docker().running(&ids).contains(&container);
        let is_paused = |cluster: &Cluster| !cluster.docker().paused(&ids).is_empty();
        let let_end = || {
            let script = format!("echo {state} >/next; mv /next /go");
            assert!(
                Command::new("docker")
                    .args(["exec", "-d", &container, "sh", "-c", &script])
                    .status()
                    .unwrap()
                    .success()
            );
        };
        if state == "paused" {
            drop(cluster.nodes[0].cli(&["run", "pause", &run]).expect_success());
            until("the container is paused", async || is_paused(&cluster).then_some(())).await;
        }
        cluster.nodes[0].kill();
        if state == "ended" {
            let_end();
            until("the container has ended", async || (!is_running(&cluster)).then_some(())).await;
        }
        cluster.nodes[0].start();
        cluster.settled().await;
        if state == "paused" {
            drop(cluster.nodes[0].cli(&["run", "resume", &run]).expect_success());
            until("the container is resumed", async || (!is_paused(&cluster)).then_some(())).await;
        }
        if state != "ended" {
            let_end();
        }
        let ended = cluster.finished(0, &run).await;
        assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
        let dir = tempfile::tempdir().unwrap();
        drop(
            cluster.nodes[0]
                .cli(&["artifacts", &run, "--download", dir.path().to_str().unwrap()])
                .expect_success(),
        );
        let found = Command::new("grep").args(["-rx", state]).arg(dir.path()).status().unwrap();
        assert!(found.success(), "the artifact of the {state} job is missing");
    }
}
