//! Follows "Change addresses" in docs/operations/clone-or-move.md: all peers come back at new addresses.

use std::fs;

use chaos::clones::with_address;
use chaos::cluster::{Cluster, Plan};
use chaos::until;

#[tokio::test(flavor = "multi_thread")]
async fn peers_find_each_other_through_one_seed_after_all_have_moved() {
    let mut cluster = Cluster::start_with(&Plan { workers: 1, ..Plan::fake(3) }).await;
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        node.kill();
        node.address = cluster.network.node(21 + number);
        let path = node.dir.join("config.toml");
        let config = with_address(&fs::read_to_string(&path).unwrap(), "listen", node.address);
        fs::write(path, with_address(&config, "advertise", node.address)).unwrap();
    }
    (0..3).for_each(|peer| cluster.start_node(peer));
    let health = cluster.nodes[0].health_with("cluster.seeds").await.out;
    assert!(!health.contains("cluster recover") && !health.contains("cluster remove"), "{health}");

    let seed = format!("seeds = [\"{}:7071\", ", cluster.nodes[2].address);
    for peer in &mut cluster.nodes[..2] {
        peer.kill();
        let path = peer.dir.join("config.toml");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("seeds = [", &seed)).unwrap();
        peer.start();
    }
    // A new token has the new addresses only once they are recorded.
    for peer in &cluster.nodes[..3] {
        until("the peer registers its new address", async || {
            let seen = cluster.nodes[0].try_get(&format!("/v1/nodes/{}", peer.name)).await?;
            (seen["cluster_addr"] == format!("{}:7071", peer.address)).then_some(())
        })
        .await;
    }
    let id = cluster.nodes[3].id();
    cluster.join_worker(3).await;
    for node in &cluster.nodes {
        cluster.runs_job_on(&node.name).await;
    }
    assert_eq!(cluster.nodes[3].id(), id);
    cluster.nodes[0].health_with("The cluster is well; 1 more voter may fail").await;
}
