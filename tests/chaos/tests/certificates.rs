//! Replaces all certificates of a running cluster, and its CA. No submit fails and no node is restarted.

use std::fs;
use std::path::{Path, PathBuf};

use chaos::cluster::{Cluster, Plan, text, troupe};
use chaos::node::Node;
use chaos::submits::Submits;
use chaos::until;
use rustix::process::Signal;

const EXPIRY: &str = "troupe_certificate_expiry_timestamp_seconds";

/// Replaces a file as an operator does: writes a new file and renames it.
fn replace(old: &Path, bytes: &[u8]) {
    let aside = old.with_extension("new");
    fs::write(&aside, bytes).unwrap();
    fs::rename(aside, old).unwrap();
}

fn pki(node: &Node, file: &str) -> PathBuf {
    node.dir.join("pki").join(file)
}

/// Gives a node a new certificate from this CA and waits until the node uses it. With `tell`, sends a signal;
/// otherwise the node notices the change itself.
async fn renew(cluster: &Cluster, node: &Node, ca: &str, days: u32, tell: bool) {
    let before = node.metric(EXPIRY).await.unwrap();
    let out = cluster.dir.path().join(format!("{}-{ca}-{days}", node.name));
    let ca = cluster.dir.path().join(ca);
    let days = days.to_string();
    troupe(&["ca", "issue", &node.name, "--ca", text(&ca), "--out", text(&out), "--days", &days]);
    for file in [format!("{}-key.pem", node.name), format!("{}.pem", node.name)] {
        replace(&pki(node, &file), &fs::read(out.join(&file)).unwrap());
    }
    if tell {
        node.signal(Signal::HUP);
    }
    until(format!("{} uses its new certificate", node.name), async || {
        (node.metric(EXPIRY).await? != before).then_some(())
    })
    .await;
}

/// Returns how often the node has logged a reload.
fn reloads(node: &Node) -> usize {
    let log = fs::read_to_string(node.log_file()).unwrap();
    log.lines().filter(|line| line.contains("reloaded the node's certificate")).count()
}

/// Makes all nodes trust these CA certificates.
async fn trust(cluster: &Cluster, bundle: &[u8]) {
    for node in &cluster.nodes {
        let before = reloads(node);
        replace(&pki(node, "ca.pem"), bundle);
        node.signal(Signal::HUP);
        until(format!("{} has reloaded its certificates", node.name), async || {
            (reloads(node) > before).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_ca_can_be_replaced_under_load_without_failed_submits() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    let submits = Submits::start(&cluster.nodes);
    submits.more(20).await;

    // Replace each certificate by one that is valid for longer. The first node notices it without a signal.
    for (number, node) in cluster.nodes.iter().enumerate() {
        renew(&cluster, node, "ca", 1000, number > 0).await;
        submits.more(20).await;
    }
    // An invalid certificate is rejected and has no other effect.
    let node = &cluster.nodes[0];
    let good = fs::read(pki(node, "node-1.pem")).unwrap();
    let end = node.metric(EXPIRY).await.unwrap();
    replace(&pki(node, "node-1.pem"), b"no certificate");
    node.signal(Signal::HUP);
    until("node-1 logs that it rejected the certificate", async || {
        let log = fs::read_to_string(node.log_file()).unwrap();
        log.contains("failed to reload the node's certificate").then_some(())
    })
    .await;
    assert_eq!(node.metric(EXPIRY).await, Some(end));
    submits.more(20).await;
    replace(&pki(node, "node-1.pem"), &good);

    // Replace the CA: first all nodes trust both, then all use the new one, then only the new one is trusted.
    let other = cluster.dir.path().join("other");
    troupe(&["ca", "init", "--dir", text(&other)]);
    let new = fs::read(other.join("ca.pem")).unwrap();
    let both = [fs::read(cluster.dir.path().join("ca/ca.pem")).unwrap(), new.clone()].concat();
    trust(&cluster, &both).await;
    for node in &cluster.nodes {
        renew(&cluster, node, "other", 100, true).await;
        submits.more(20).await;
    }
    trust(&cluster, &new).await;
    submits.more(20).await;
    let seen = submits.end().await;
    assert_eq!(seen.failed, Vec::<String>::new());

    // Open all links again, by stopping the leader and starting it with only the new CA.
    let leader = cluster.leader().await;
    cluster.nodes[leader].stop();
    cluster.nodes[leader].start();
    cluster.settled().await;
    let submits = Submits::start(&cluster.nodes);
    submits.more(30).await;
    let later = submits.end().await;
    seen.all_are_in(&cluster.nodes).await;
    later.all_are_in(&cluster.nodes).await;
}
