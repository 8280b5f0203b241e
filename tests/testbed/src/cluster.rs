//! A cluster of node processes, usually with Docker. Removes everything that it created when it is dropped.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use fixtures::wait::until;
use reqwest::Method;
use serde_json::{Value, json};

use crate::addresses::Network;
use crate::binary;
use crate::containers::Docker;
use crate::node::Node;
pub use crate::plan::{IMAGE, Layout, NO_ACTIONS, Plan};
use crate::shim::Shim;
use crate::small_disk::SmallDisk;
use crate::wires::{Pair, Wires};

/// A running cluster. Dropping it removes its processes, containers and networks. After a failed test it also
/// prints the end of the nodes' logs.
pub struct Cluster {
    /// Index 0 is `node-1`.
    pub nodes: Vec<Node>,
    pub network: Network,
    /// The relays between the nodes, if `Plan::wires` is set.
    wires: Option<Wires>,
    /// The nodes' disks, if `Plan::small_disks` is set.
    pub disks: Vec<SmallDisk>,
    pub dir: tempfile::TempDir,
    plan: Plan,
}

impl Cluster {
    /// Starts `size` nodes with Docker and waits until all know a leader and each other.
    pub async fn start(size: usize) -> Self {
        Self::start_with(&Plan::docker(size)).await
    }

    /// Starts a cluster with this plan and waits until all nodes know a leader and each other.
    pub async fn start_with(plan: &Plan) -> Self {
        let dir = plan.within.as_ref().map_or_else(tempfile::tempdir, tempfile::tempdir_in).unwrap();
        Self::start_in(plan, dir).await
    }

    /// Like [`Self::start_with`], in this directory.
    pub async fn start_in(plan: &Plan, dir: tempfile::TempDir) -> Self {
        let mut cluster = Self::create_stopped(plan, dir, Network::unique()).await;
        cluster.form().await;
        cluster
    }

    /// Starts the nodes of [`Self::create_stopped`] for the first time, and waits until all know a leader and each other.
    pub async fn form(&mut self) {
        (0..self.plan.size).for_each(|number| self.start_node(number));
        let token = until("a node has written the first token", async || self.first_token()).await;
        self.set_token(&token);
        for number in self.plan.size..self.nodes.len() {
            self.join_worker(number).await;
        }
        self.settled().await;
        self.agreed().await;
        // Nodes use a bucket once the cluster knows that all have the same one.
        for node in self.nodes.iter().filter(|_| self.plan.has_bucket) {
            until(format!("{} uses the bucket", node.name), async || {
                (node.try_get("/v1/storage").await?["bucket"] == true).then_some(())
            })
            .await;
        }
    }

    /// Prepares a cluster without starting its nodes. If the directory already contains data of a cluster,
    /// the nodes use it.
    pub async fn create_stopped(plan: &Plan, dir: tempfile::TempDir, network: Network) -> Self {
        plan.write_keys(dir.path());
        let wires = if plan.wires { Some(Wires::start(network, plan.size).await) } else { None };
        let library = plan.shim.then(|| Shim::library(dir.path()));
        let mut disks = Vec::new();
        let nodes = (1..=plan.size + plan.workers).map(|number| {
            let mut node = configured_node(plan, dir.path(), network, number);
            node.environment.extend(plan.docker.environment());
            node.environment.extend(plan.environment.iter().cloned());
            node.shim = library.as_ref().map(|library| Shim::new(library, &node.dir));
            if let Some(mib) = plan.small_disks {
                fs::create_dir_all(node.data()).unwrap();
                disks.push(SmallDisk::mount(&node.data(), mib).expect("needs permission to mount"));
            }
            node
        });
        let nodes = nodes.collect();
        Self { nodes, network, wires, disks, plan: plan.clone(), dir }
    }

    /// Starts a worker that has no data yet, with a new token.
    pub async fn join_worker(&mut self, number: usize) {
        let body = json!({ "name": self.nodes[number].name, "right": "worker" });
        let token = until("the cluster gives a token for a worker", async || {
            let answer = self.nodes[0].request(Method::POST, "/v1/tokens").json(&body).send().await.ok()?;
            Some(answer.json::<Value>().await.ok()?["token"].as_str()?.to_owned())
        })
        .await;
        if !self.plan.driver.is_empty() {
            troupe(&["driver", "test", "--config", text(&self.nodes[number].config_file())]);
        }
        self.nodes[number].join(&token);
        self.update_processes();
    }

    /// Returns the number of peers that the cluster began with.
    #[must_use]
    pub fn peers(&self) -> usize {
        self.plan.size
    }

    /// Uses this token for all further requests to the nodes.
    pub fn set_token(&mut self, token: &str) {
        self.nodes.iter_mut().for_each(|node| token.clone_into(&mut node.token));
    }

    /// Adds a machine and returns its index. It has the same configuration as the other nodes, but no
    /// certificate, and is not started.
    pub fn machine(&mut self) -> usize {
        let number = self.nodes.len() + 1;
        let mut node = configured_node(&self.plan, self.dir.path(), self.network, number);
        node.token.clone_from(&self.nodes[0].token);
        self.nodes.push(node);
        number - 1
    }

    /// Cuts the connections from the first node of each pair to the second.
    pub fn cut(&self, pairs: &[Pair]) {
        self.update_processes();
        self.wires().cut(pairs);
    }

    /// Restores all connections.
    pub fn heal(&self) {
        self.wires().heal();
    }

    /// Returns the relays between the nodes.
    #[must_use]
    pub fn wires(&self) -> &Wires {
        self.wires.as_ref().expect("planned with wires")
    }

    #[must_use]
    pub fn docker(&self) -> &Docker {
        &self.plan.docker
    }

    /// Starts one node. Cut connections stay cut for the new process.
    pub fn start_node(&mut self, number: usize) {
        self.nodes[number].start();
        self.update_processes();
    }

    /// Kills a node, and deletes its data, its certificate and its containers.
    pub fn destroy(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        node.kill();
        let id = node.id();
        let gone = tempfile::tempdir_in(&node.dir).unwrap();
        // Moved first, because jobs that are plain processes may still create files there.
        for name in ["data", "pki"] {
            fs::rename(node.dir.join(name), gone.path().join(name)).unwrap();
        }
        if self.plan.executor == "docker" {
            self.plan.docker.remove_all(id.as_slice());
        }
    }

    /// Waits until every running node shows this one as lost.
    pub async fn until_lost(&self, number: usize) {
        let name = &self.nodes[number].name;
        for node in self.running() {
            until(format!("{} shows {name} as lost", node.name), async || {
                (node.try_get(&format!("/v1/nodes/{name}")).await?["lost"] == true).then_some(())
            })
            .await;
        }
    }

    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.runs())
    }

    /// Tells the relays which process belongs to which node.
    fn update_processes(&self) {
        let process = |(number, node): (usize, &Node)| Some((node.process()?, number));
        if let Some(wires) = &self.wires {
            wires.set_processes(self.nodes.iter().enumerate().filter_map(process).collect());
        }
    }

    /// Starts every node that is not running.
    pub fn start_all(&mut self) {
        self.nodes.iter_mut().filter(|node| !node.runs()).for_each(Node::start);
        self.update_processes();
    }

    /// Waits until every running node knows a leader and all nodes.
    pub async fn settled(&self) {
        for node in self.running() {
            until(format!("{} knows a leader and all nodes", node.name), async || {
                let leader = node.try_get("/v1/cluster").await?["leader"].is_string();
                let all = node.try_get("/v1/nodes").await?["items"].as_array()?.len() == self.nodes.len();
                (leader && all).then_some(())
            })
            .await;
        }
    }

    /// Waits until all running nodes have left the first release. Until then a new cluster takes no work.
    pub async fn agreed(&self) {
        for node in self.running() {
            until(format!("{} has left the first release", node.name), async || {
                (node.try_get("/v1/cluster").await?["release"] != "0.1").then_some(())
            })
            .await;
        }
    }

    /// Waits until all running nodes show this release.
    pub async fn agreed_on(&self, release: &str) {
        for node in self.running() {
            until(format!("{} shows release {release}", node.name), async || {
                (node.try_get("/v1/cluster").await?["release"] == release).then_some(())
            })
            .await;
        }
    }

    /// Waits until a running node names a leader that is also running, and returns its index.
    pub async fn leader(&self) -> usize {
        until("a running node leads", async || {
            for node in self.running() {
                let seen = node.try_get("/v1/cluster").await;
                let leader = seen.and_then(|seen| self.by_id(seen["leader"].as_str()?));
                if let Some(leader) = leader.filter(|leader| self.nodes[*leader].runs()) {
                    return Some(leader);
                }
            }
            None
        })
        .await
    }

    /// The leader stores the statements about artifacts, so this decides which disk has them.
    pub async fn let_lead(&self, node: usize) {
        let to = &self.nodes[node];
        let name = &self.nodes[node].name;
        until("the chosen node leads", async || {
            (self.leader().await == node || to.cli(&["cluster", "transfer-leader", name]).code == 0)
                .then_some(())
        })
        .await;
    }

    /// Returns the other two nodes of a cluster of three.
    #[must_use]
    pub fn others(&self, than: usize) -> (usize, usize) {
        assert_eq!(self.nodes.len(), 3);
        ((than + 1) % 3, (than + 2) % 3)
    }

    /// Returns the index of the node with this id.
    #[must_use]
    pub fn by_id(&self, id: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.id().as_deref() == Some(id))
    }

    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        self.nodes.iter().filter_map(Node::id).collect()
    }

    /// Waits until `node` shows that the run has finished, and returns the run.
    pub async fn finished(&self, node: usize, run: &str) -> Value {
        until(format!("run {run} has finished"), async || {
            let seen = self.nodes[node].try_get(&format!("/v1/runs/{run}")).await?;
            seen["outcome"].is_string().then_some(seen)
        })
        .await
    }

    /// Checks that a new job succeeds on a node with this label.
    pub async fn runs_job_on(&self, label: &str) {
        let run = self.nodes[0].submit(&json!({ "script": "true", "labels": [label] })).await;
        assert_eq!(self.finished(0, &run).await["outcome"], "succeeded");
    }

    /// Returns the admin token, once the node that created the cluster has written it.
    #[must_use]
    pub fn first_token(&self) -> Option<String> {
        let read = |node: &Node| fs::read_to_string(node.data().join("admin-token")).ok();
        Some(self.nodes.iter().find_map(read)?.trim().to_owned())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let mut words = String::new();
        if std::thread::panicking() {
            for node in &self.nodes {
                let _ = writeln!(words, "--- last lines of {}'s log\n{}", node.name, node.log_tail());
            }
        }
        let ids = self.ids();
        // Kill the nodes instead of stopping them: after a failed test, a clean stop might never finish.
        self.nodes.clear();
        if self.plan.executor == "docker" {
            self.plan.docker.remove_all(&ids);
        }
        self.disks.clear();
        eprint!("{words}");
    }
}

fn configured_node(plan: &Plan, dir: &Path, network: Network, number: usize) -> Node {
    plan.write_config(dir, network, number);
    let mut node = Node::new(&plan.name(number), plan.node_dir(dir, number), network.node(number));
    node.binary.clone_from(&plan.binary);
    node
}

/// Runs a `troupe` command that must succeed.
pub fn troupe(args: &[&str]) {
    let output = Command::new(binary::troupe()).args(args).output().unwrap();
    assert!(output.status.success(), "troupe {args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

#[must_use]
pub fn text(path: &Path) -> &str {
    path.to_str().expect("temporary directories are UTF-8")
}
