//! Destroys one node after another with its disk, and checks that the others have all output. Panics if anything
//! is lost.

mod products;
mod writers;

use std::fmt;
use std::fs;
use std::time::{Duration, Instant};

use fixtures::BucketServer;

use crate::cluster::{Cluster, Plan, text};
use crate::stored::{self, until_copied};
use crate::until;
use products::Products;
use writers::Writers;

/// Larger objects go to a bucket in parts.
const PART_BYTES: u64 = 5 << 20;

/// A cluster of three, and everything that its jobs have produced.
pub struct Losses {
    cluster: Cluster,
    products: Products,
    bucket: Option<BucketServer>,
    victim: usize,
    count: usize,
}

/// The figures of one loss. The counts include the output of all earlier rounds.
#[derive(Debug, Clone)]
pub struct Loss {
    pub node: String,
    pub was_leader: bool,
    /// How long before the loss the last surviving line was written. Every lost line is younger.
    pub last_line_age: Duration,
    /// Time from the loss until all copies were there again. Includes the lease.
    pub copied_after: Duration,
    /// Logs and files of artifacts that each node served unchanged.
    pub downloads: usize,
    pub caches: usize,
    pub stored_bytes: u64,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, last_line_age, copied_after, downloads, caches, .. } = self;
        write!(
            f,
            "{node} ({}): last surviving line {last_line_age:.0?} old, all copies back after {copied_after:.1?}; \
             {downloads} logs and files and {caches} caches unchanged, {} MB stored",
            if self.was_leader { "leader" } else { "follower" },
            self.stored_bytes / 1_000_000,
        )
    }
}

impl Losses {
    /// `executor` is that of [`Plan`]. Without a bucket, the nodes keep the copies.
    pub async fn start(executor: &'static str, bucket: Option<BucketServer>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut plan = Plan {
            executor,
            // Any node may have to sign the certificate of a replacement.
            cluster: format!(", ca_key = '{}/ca/ca-key.pem'", text(dir.path())),
            // On a busy machine, too, an election must end before the leases of the survivors do.
            raft: ", heartbeat_ms = 100, election_ms = 1000".to_owned(),
            // The leader would wait for a destroyed node while its jobs suit no other.
            more: "leases = { leader_ms = 11000, node_ms = 8800, safe_job_ms = 0 }\n".to_owned(),
            ..Plan::docker(3)
        };
        if let Some(server) = &bucket {
            plan = plan.with_bucket(server);
        }
        let cluster = Cluster::start_in(&plan, dir).await;
        until_copied(&cluster).await;
        let products = Products::new(&cluster).await;
        let victim = cluster.leader().await;
        Self { cluster, products, bucket, victim, count: 0 }
    }

    /// Destroys the next node just after jobs have ended on all nodes, while others write. Then replaces it.
    pub async fn lose_a_node(&mut self) -> Loss {
        let victim = self.victim;
        let (next, _) = self.cluster.others(self.victim);
        let writers = Writers::start(&self.cluster, victim).await;
        let was_leader = self.cluster.leader().await == victim;
        self.products.make(&self.cluster, (self.count == 0).then_some(victim)).await;
        if self.bucket.is_some() {
            self.delete_local_blobs();
        }
        let lost_at = Instant::now();
        let uptime = writers::uptime();
        self.cluster.destroy(victim);

        // The cluster does not know yet that the node is lost.
        let last_line_at = writers.last_line_at(&self.cluster).await;
        let last_line_age = uptime.saturating_sub(last_line_at);
        self.products.check_downloads(&self.cluster).await;
        self.products.keep(writers.end_survivors(&self.cluster).await);
        self.cluster.until_lost(victim).await;
        let storage = until_copied(&self.cluster).await;
        let copied_after = lost_at.elapsed();
        // Restoring leaves extra copies on a node. They hide no later loss if that node is the next to go.
        let caches = self.products.check_caches(&self.cluster, next).await;

        self.replace(victim, next).await;
        self.products.keep(writers.check_followers(&self.cluster, last_line_at).await);
        let downloads = self.products.check_downloads(&self.cluster).await;
        self.victim = next;
        self.count += 1;
        let node = self.cluster.nodes[victim].name.clone();
        let stored_bytes = storage["bytes"].as_u64().unwrap();
        Loss { node, was_leader, last_line_age, copied_after, downloads, caches, stored_bytes }
    }

    /// Nodes keep what they uploaded for a while. Without those files, only the bucket can serve the bytes.
    fn delete_local_blobs(&self) {
        let blobs: Vec<_> = self.cluster.running().flat_map(|node| stored::blobs(&node.data())).collect();
        assert!(self.count > 0 || blobs.iter().any(|blob| blob.size > PART_BYTES), "{blobs:?}");
        for blob in blobs {
            fs::remove_file(blob.path).unwrap();
        }
    }

    async fn replace(&mut self, victim: usize, through: usize) {
        let name = self.cluster.nodes[victim].name.clone();
        let node = &self.cluster.nodes[through];
        let only_there = node.get(&format!("/v1/storage/nodes/{name}")).await;
        assert!(["logs", "artifacts", "caches"].iter().all(|kind| only_there[kind] == 0), "{only_there}");
        drop(node.cli(&["cluster", "remove", &name]).expect_success());
        let token = node
            .cli(&["token", "create", &format!("join-{}", self.count), "--right", "join"])
            .expect_success();
        self.cluster.nodes[victim].join(&token);
        for node in &self.cluster.nodes {
            until(format!("{} knows three voters", node.name), async || {
                (node.try_get("/v1/cluster").await?["voters"].as_array()?.len() == 3).then_some(())
            })
            .await;
        }
        self.cluster.settled().await;
    }
}
