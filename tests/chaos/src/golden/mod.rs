//! Stored data of a released build, which every later build must open. It consists of the nodes' directories
//! of a cluster with one of everything that can be stored, and of what the API and the command line showed of
//! them.
//!
//! `scripts/dev/golden.sh COMMIT` creates the data once. tests/golden.rs opens it.

mod archive;
mod backup;
mod compare;
mod fill;
mod project;
mod seen;

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::addresses::Network;
use crate::cluster::{Cluster, NO_ACTIONS, Plan};
use crate::node::Node;
use crate::{now_millis, until};

pub use backup::{restore, restore_snapshot};
pub use compare::differences;
pub use fill::fill;
pub use project::{Project, SCHEDULE_AFTER, TOKEN};
pub use seen::{Seen, look, requests};

/// A backup with all files, taken just before the nodes stopped. Archives of releases before 0.6 have none.
pub const BACKUP: &str = "troupe.backup";

/// What is stored about a cluster besides its nodes' directories.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Golden {
    /// When its nodes stopped, in milliseconds since 1970.
    pub at: u64,
    /// An admin token.
    pub token: String,
    /// What a node showed after all were started again, by request.
    pub seen: Seen,
}

/// Returns the path of a commit's archive.
#[must_use]
pub fn of(commit: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(format!("{commit}.tar.zst"))
}

/// The configuration of the stored cluster. Its clocks can be set, because certificates and other stored data
/// expire. From release 0.4 on, an unpacked node counts as moved, and waits until its jobs are lost. Safe jobs would
/// make that half an hour.
fn plan(workers: usize) -> Plan {
    let more = format!(
        "{NO_ACTIONS}pools.providers.cloud.command = ['true']\nidentity.issuer = 'https://127.1.35.200'\n\
         leases.safe_job_ms = 0"
    );
    Plan { workers, more, raft: ", log_segment_mib = 1".to_owned(), signs: true, shim: true, ..Plan::fake(3) }
        .patient()
}

/// Starts a stored cluster that was stopped `at` this time. Its clocks continue from then, so that
/// certificates are valid and nothing has expired. The nodes have no slots, so that the stored jobs do not
/// run.
pub async fn open(dir: tempfile::TempDir, at: u64, token: &str) -> Cluster {
    let mut cluster = stopped(dir, at, token).await;
    cluster.start_all();
    cluster.settled().await;
    until_registered(&cluster).await;
    at_rest(&cluster).await;
    cluster
}

/// Like [`open`], but starts no node.
pub async fn stopped(dir: tempfile::TempDir, at: u64, token: &str) -> Cluster {
    // Clusters before release 0.3 have no worker.
    let workers = usize::from(dir.path().join("node-4").exists());
    let mut cluster = Cluster::create_stopped(&plan(workers), dir, Network::KEPT).await;
    cluster.set_token(token);
    for node in &mut cluster.nodes {
        node.environment.push(("TROUPE_NODE__SLOTS", "0".into()));
    }
    set_clocks(&cluster, at);
    cluster
}

/// Restarts the nodes with their clocks set to `at`. They now have slots, and the label that no node had
/// before.
pub async fn go_on(cluster: &mut Cluster, at: u64) {
    for node in &mut cluster.nodes {
        node.stop();
        let labels = format!("[linux, later, {}]", node.name);
        node.environment = vec![("TROUPE_NODE__SLOTS", "64".into()), ("TROUPE_NODE__LABELS", labels.into())];
    }
    set_clocks(cluster, at);
    cluster.start_all();
    cluster.settled().await;
}

fn set_clocks(cluster: &Cluster, at: u64) {
    let ahead = at as i64 - now_millis() as i64;
    for node in &cluster.nodes {
        node.shim.as_ref().expect("planned with a shim").clock_is_ahead(ahead);
    }
}

/// Waits until each node has registered anew, which shows in its slots.
pub async fn until_registered(cluster: &Cluster) {
    until("no node has slots", async || {
        let nodes = cluster.nodes[0].try_get("/v1/nodes").await?;
        nodes["items"].as_array()?.iter().all(|node| node["slots"] == 0).then_some(())
    })
    .await;
}

/// Waits until all nodes know that the attempts that ran when the nodes stopped are over.
pub async fn at_rest(cluster: &Cluster) {
    for node in &cluster.nodes {
        until(format!("{} shows no active jobs", node.name), async || {
            for state in ["placed", "running", "deciding"] {
                let jobs = node.try_get(&format!("/v1/jobs?state={state}")).await?;
                if !jobs["items"].as_array()?.is_empty() {
                    return None;
                }
            }
            Some(())
        })
        .await;
    }
}

/// Checks that the node gives these answers of a cluster that was stopped `at` this time.
pub async fn assert_shows(node: &Node, expected: &Seen, at: u64) {
    let requests = Vec::from_iter(expected.keys().cloned());
    assert!(!requests.is_empty());

    let found = differences(expected, &look(node, &requests).await, at);
    assert!(found.is_empty(), "{} differences at {}:\n{}", found.len(), node.name, found.join("\n"));
}

/// Returns how many runs have left memory. None if the first node does not answer.
pub async fn old_runs(cluster: &Cluster) -> Option<u64> {
    cluster.nodes[0].try_get("/v1/storage").await?["old_runs"].as_u64()
}

/// Unpacks a commit's cluster into a new directory.
#[must_use]
pub fn unpacked(archive: &Path) -> (tempfile::TempDir, Golden) {
    let dir = tempfile::tempdir().unwrap();
    archive::unpack(archive, dir.path());
    let golden = std::fs::read(dir.path().join("golden.json")).unwrap();
    (dir, serde_json::from_slice(&golden).unwrap())
}

/// Creates the archive. Fills a cluster, stops it, and packs its data. Starts a copy to record what it shows.
pub async fn make(out: &Path) {
    let filled = fill().await;
    let copy = tempfile::tempdir().unwrap();
    archive::copy(filled.dir.path(), copy.path());
    let cluster = open(copy, filled.at, &filled.token).await;
    let seen = look(&cluster.nodes[0], &requests(&cluster.nodes[0], &filled.deliveries).await).await;
    drop(cluster);
    let golden = Golden { at: filled.at, token: filled.token, seen };
    std::fs::write(filled.dir.path().join("golden.json"), serde_json::to_vec(&golden).unwrap()).unwrap();
    archive::pack(filled.dir.path(), out);
}
