//! Copies of output under single faults: damage, full disks, lost and draining nodes, a bucket that fails.

use chaos::client::Client;
use chaos::cluster::{Cluster, Plan};
use chaos::faults::MIN_FREE_MIB;
use chaos::link_quality::LinkQuality;
use chaos::stored::{self, BlobFile, partial_bytes, sha256, until_copied};
use chaos::until;
use chaos::upload::{self, FILE, MIB};
use fixtures::BucketServer;

/// Starts a cluster and waits until it keeps copies.
async fn start(plan: &Plan) -> Cluster {
    let cluster = Cluster::start_with(plan).await;
    until_copied(&cluster).await;
    cluster
}

/// Runs an upload on the first node, and returns its run.
async fn uploaded(cluster: &Cluster) -> String {
    let run = cluster.nodes[0].submit(&upload::job("node-1")).await;
    assert_served(cluster, &run).await;
    run
}

/// The run must succeed, and each running node must serve its log and its artifact.
async fn assert_served(cluster: &Cluster, run: &str) {
    for (number, node) in cluster.nodes.iter().enumerate().filter(|(_, node)| node.runs()) {
        let ended = cluster.finished(number, run).await;
        assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
        let attempt = format!("{run}.0/{}", ended["jobs"][0]["attempts"]);
        let digest = sha256(&node.bytes(&format!("/v1/attempts/{attempt}/artifacts/{FILE}")).await);
        assert_eq!(
            upload::printed_digest(&node.log_of(&attempt).await, FILE),
            Some(&*digest),
            "{}",
            node.name
        );
    }
}

/// The copies of the artifacts' bytes on all disks.
fn large_blobs(cluster: &Cluster) -> Vec<BlobFile> {
    cluster
        .running()
        .flat_map(|node| stored::blobs(&node.data()))
        .filter(|blob| blob.size >= MIB << 20)
        .collect()
}

/// Waits until a node has received a part of the first node's artifact, and returns its index.
async fn receiver(cluster: &Cluster) -> usize {
    until("a copy is under way", async || {
        (1..3).find(|node| partial_bytes(&cluster.nodes[*node].data()) > Some(100_000))
    })
    .await
}

/// Starts a cluster in which a copy from the first node would take half a minute.
async fn with_slow_copies(more: &str) -> Cluster {
    let raft = ", heartbeat_ms = 100, election_ms = 1000".to_owned();
    let cluster = start(&Plan { raft, wires: true, more: more.to_owned(), ..Plan::fake(3) }).await;
    let slow = LinkQuality { bytes_per_second: Some(200_000), ..LinkQuality::default() };
    cluster.wires().link_quality(&[(0, 1), (0, 2)], slow);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_byte_is_never_served_and_is_mended_from_the_other_copy() {
    let cluster = start(&Plan::fake(3).patient()).await;
    cluster.let_lead(0).await;
    let run = uploaded(&cluster).await;
    let statement = || cluster.nodes[0].cli(&["provenance", "get", &run]).expect_success();
    let signed = statement();
    let damaged = stored::blobs(&cluster.nodes[0].data());
    for blob in &damaged {
        blob.flip(blob.size / 2).unwrap();
    }
    assert_served(&cluster, &run).await;
    assert_eq!(statement(), signed);
    until("all copies are mended", async || damaged.iter().all(BlobFile::is_intact).then_some(())).await;
    let counted = cluster.nodes[0].metric("troupe_storage_bad_copies_total").await;
    assert!(damaged.len() >= 2 && counted >= Some(damaged.len() as f64), "{counted:?} of {damaged:?}");

    for blob in large_blobs(&cluster) {
        blob.flip(blob.size / 2).unwrap();
    }
    for node in &cluster.nodes {
        let bytes = Client::of(node).bytes(&format!("/v1/attempts/{run}.0/1/artifacts/{FILE}")).await;
        assert!(bytes.is_none(), "{} served an artifact without a good copy", node.name);
    }
    until("the loss is reported", async || {
        (cluster.nodes[0].try_get("/v1/storage").await?["unavailable"] == 1).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_fills_refuses_the_upload_and_takes_no_copies() {
    let raft = format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1");
    let cluster = start(&Plan { raft, small_disks: Some(256), ..Plan::fake(3) }.patient()).await;
    // The job's file fits, and half of its upload.
    cluster.disks[0].leave(MIN_FREE_MIB + MIB * 3 / 2);
    let run = cluster.nodes[1].submit(&upload::job("node-1")).await;
    assert_ne!(cluster.finished(1, &run).await["outcome"], "succeeded");
    let attempt = cluster.nodes[1].get(&format!("/v1/attempts/{run}.0/1")).await;
    assert!(upload::was_refused(attempt["reason"].as_str().unwrap()), "{attempt:#}");
    assert!(attempt["artifacts"].as_array().unwrap().is_empty() && large_blobs(&cluster).is_empty());
    until_copied(&cluster).await;

    // If no other node has room, the job ends with a warning. The copy follows when one has.
    cluster.disks[0].empty();
    cluster.disks[1..].iter().for_each(|disk| disk.leave(MIN_FREE_MIB + MIB / 2));
    let ended = cluster.finished(0, &uploaded(&cluster).await).await;
    assert!(ended["warnings"].to_string().contains("before its output was copied"), "{ended:#}");
    assert_eq!(large_blobs(&cluster).len(), 1);
    cluster.disks[2].empty();
    until_copied(&cluster).await;
    assert!(large_blobs(&cluster)[1].path.starts_with(cluster.nodes[2].data()));
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_goes_to_another_node_if_its_receiver_is_destroyed() {
    let mut cluster = with_slow_copies("").await;
    let run = cluster.nodes[0].submit(&upload::job("node-1")).await;
    let receiver = receiver(&cluster).await;
    assert!(cluster.nodes[0].get(&format!("/v1/runs/{run}")).await["outcome"].is_null());
    cluster.destroy(receiver);
    cluster.heal();
    assert_eq!(cluster.finished(0, &run).await["jobs"][0]["attempts"], 1);
    assert_eq!(large_blobs(&cluster).iter().filter(|blob| blob.is_intact()).count(), 2);
    assert_served(&cluster, &run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_again_if_its_node_is_destroyed_during_the_copy() {
    let mut cluster = with_slow_copies("leases = { leader_ms = 7500, node_ms = 6000 }").await;
    // The job must start on the first node, but be free to move.
    let drain_others = |more: &[&str]| {
        for name in ["node-2", "node-3"] {
            drop(cluster.nodes[0].cli(&[&["drain", name], more].concat()).expect_success());
        }
    };
    drain_others(&[]);
    let run = cluster.nodes[0].submit(&upload::job("linux")).await;
    receiver(&cluster).await;
    drain_others(&["--off"]);
    cluster.destroy(0);
    cluster.heal();
    assert_served(&cluster, &run).await;
    assert_eq!(cluster.nodes[1].get(&format!("/v1/attempts/{run}.0/1")).await["outcome"], "lost");
    drop(cluster.nodes[1].cli(&["cluster", "remove", "node-1", "--yes"]).expect_success());
    until_copied(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_node_gives_its_only_copies_away() {
    let mut cluster = with_slow_copies("storage = { replicas = 1 }").await;
    cluster.let_lead(1).await;
    let run = cluster.nodes[0].submit(&upload::job("node-1")).await;
    cluster.finished(1, &run).await;
    drop(cluster.nodes[1].cli(&["provenance", "get", &run]).expect_success());
    let only_there = cluster.nodes[1].get("/v1/storage/nodes/node-1").await;
    assert!(only_there["logs"] == 1 && only_there["artifacts"] == 1, "{only_there}");
    let dry_run = || cluster.nodes[1].cli(&["cluster", "remove", "node-1", "--dry-run"]).expect_success();
    assert!(dry_run().contains("would lose 1 log, 1 artifact;"));
    // Still slow enough that a command which does not wait would return first.
    let link = LinkQuality { bytes_per_second: Some(4 << 20), ..LinkQuality::default() };
    cluster.wires().link_quality(&[(0, 1), (0, 2)], link);
    drop(cluster.nodes[1].cli(&["drain", "node-1", "--wait"]).expect_success());
    assert!(dry_run().contains("would lose no log"));
    cluster.destroy(0);
    assert_served(&cluster, &run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_the_copies_while_the_bucket_refuses_them() {
    let mut server = BucketServer::gcs().unwrap();
    server.options.insert("bearer_token".to_owned(), "expired".to_owned());
    let mut cluster = start(&Plan::fake(3).with_bucket(&server)).await;
    let run = uploaded(&cluster).await;
    cluster.nodes[0].logs("AuthenticationRequired").await;
    assert_ne!(cluster.nodes[0].get("/v1/storage").await["under_replicated"], 0);
    cluster.destroy(0);
    assert_served(&cluster, &run).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_over_plain_http_needs_no_ca_certificates() {
    let server = BucketServer::gcs().unwrap();
    let empty = tempfile::tempdir().unwrap();
    let environment = vec![("SSL_CERT_FILE", "/dev/null".into()), ("SSL_CERT_DIR", empty.path().into())];
    let cluster = start(&Plan { environment, ..Plan::fake(1) }.with_bucket(&server)).await;
    let run = uploaded(&cluster).await;
    // A rename cannot fail because the node adds a file meanwhile.
    let data = cluster.nodes[0].data();
    std::fs::rename(data.join("blobs"), data.join("lost-blobs")).unwrap();
    assert_served(&cluster, &run).await;
}
