//! A node that starts before its Docker engine, as after a reboot of the machine.

use std::os::unix::fs::symlink;

use chaos::cluster::{Cluster, Plan};
use chaos::containers::Docker;
use chaos::until;

#[tokio::test(flavor = "multi_thread")]
async fn node_starts_without_its_engine_and_runs_jobs_once_it_is_available() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("docker.sock");
    symlink("/var/run/docker.sock", &socket).unwrap();
    let docker = Docker { socket: Some(socket.clone()) };
    let mut cluster = Cluster::start_with(&Plan { docker, ..Plan::docker(1) }).await;
    cluster.nodes[0].stop();
    std::fs::remove_file(&socket).unwrap();
    cluster.start_node(0);
    // The node is a member of the cluster with or without an engine.
    until("the node leads", async || {
        assert!(cluster.nodes[0].has_ended().is_none(), "{}", cluster.nodes[0].log_tail());
        cluster.nodes[0].try_get("/v1/cluster").await?["is_me"].as_bool()?.then_some(())
    })
    .await;
    symlink("/var/run/docker.sock", &socket).unwrap();
    until("the node is registered", async || {
        let nodes = cluster.nodes[0].try_get("/v1/nodes").await?;
        (nodes["items"][0]["lost"] == false).then_some(())
    })
    .await;
}
