//! A job on a worker, while its peer, the leader or the worker itself fails.

use std::collections::BTreeSet;

use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::faults::MIN_FREE_MIB;
use chaos::follower::Follower;
use chaos::node::Node;
use chaos::until;
use rustix::process::Signal;
use serde_json::{Value, json};

/// Counts at most ten lines per second until the test lets it end. Later attempts end at once.
const SCRIPT: &str = "[ $CI_RUN_ATTEMPT = 1 ] || exit 0
i=0; until [ -e /tmp/end ]; do echo $i >>/tmp/count; echo line $i; i=$((i + 1)); sleep 0.1; done; echo end $i";
const LEASES: &str = "leases = { leader_ms = 10000, node_ms = 8000 }\n";
const LINES_PER_LEASE: usize = 100;

/// A cluster with one worker, and a job that runs there.
struct Build {
    cluster: Cluster,
    worker: usize,
    run: String,
    container: String,
    followers: Vec<Follower>,
}

impl Build {
    async fn start(peers: usize) -> Self {
        Self::start_with(peers, Plan::docker(peers)).await
    }

    async fn on_small_disks(peers: usize) -> Self {
        let raft = format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1");
        Self::start_with(peers, Plan { raft, small_disks: Some(256), ..Plan::docker(peers) }).await
    }

    async fn start_with(peers: usize, plan: Plan) -> Self {
        let plan = Plan { workers: 1, wires: true, more: [NO_ACTIONS, LEASES].concat(), ..plan };
        let cluster = Cluster::start_with(&plan).await;
        let first = &cluster.nodes[0];
        let worker = peers;
        let for_peers = |command: &[&str]| {
            cluster.nodes[..peers]
                .iter()
                .for_each(|peer| drop(first.cli(&[command, &[&peer.name]].concat()).expect_success()));
        };
        // A label would keep a second attempt off the peers too.
        for_peers(&["drain"]);
        let run = first.submit(&json!({ "script": SCRIPT, "memory_mib": 64 })).await;
        let follower = Follower::start(&Vec::from_iter(&cluster.nodes[..peers]), &format!("{run}.0"));
        follower.sees("line 0").await;
        for_peers(&["drain", "--off"]);
        let [container] =
            cluster.docker().running(&cluster.ids()[worker..]).try_into().expect("it runs on the worker");
        Self { cluster, worker, run, container, followers: vec![follower] }
    }

    /// Waits until `asked` shows that the worker is linked to another peer than `not`, and returns that peer.
    async fn peer(&self, asked: usize, not: Option<usize>) -> usize {
        let nodes = &self.cluster.nodes;
        until("the worker is linked to a working peer", async || {
            let seen = nodes[asked].try_get(&format!("/v1/nodes/{}", nodes[self.worker].name)).await?;
            nodes.iter().position(|node| seen["linked_to"] == node.name).filter(|peer| Some(*peer) != not)
        })
        .await
    }

    /// Returns the number of a line that the job has not written yet.
    fn next_line(&self) -> usize {
        let count = self.cluster.docker().lines(&["exec", &self.container, "tail", "-n", "1", "/tmp/count"]);
        count.first().expect("the job still runs").parse::<usize>().unwrap() + 1
    }

    /// Checks that new output arrives through the peer that is neither the failed one nor the worker's.
    async fn goes_on_without(&mut self, failed: usize) {
        let peer = self.peer((failed + 1) % 3, Some(failed)).await;
        let nodes = [3 - failed - peer, peer, failed].map(|number| &self.cluster.nodes[number]);
        let follower = Follower::start(&nodes, &format!("{}.0", self.run));
        follower.sees(&format!("line {}", self.next_line())).await;
        self.followers.push(follower);
    }

    async fn survives_death_of(&mut self, peer: usize) {
        self.cluster.nodes[peer].kill();
        self.goes_on_without(peer).await;
        self.cluster.start_node(peer);
        self.cluster.settled().await;
    }

    /// Waits for the end of the job.
    async fn outcomes(&self) -> Vec<Value> {
        self.cluster.finished(0, &self.run).await;
        let attempts = self.cluster.nodes[0].get(&format!("/v1/jobs/{}.0/attempts", self.run)).await;
        attempts["items"].as_array().unwrap().iter().map(|attempt| attempt["outcome"].clone()).collect()
    }

    fn end_script(&self) {
        self.cluster.docker().lines(&["exec", "--detach", &self.container, "touch", "/tmp/end"]);
    }

    /// Checks that the first attempt succeeds, and that all followers and nodes have each of its lines once.
    async fn ends_well(self) {
        assert_eq!(self.outcomes().await, ["succeeded"]);
        let attempt = format!("{}.0/1", self.run);
        let count = self.cluster.nodes[0].log_of(&attempt).await.lines().count() - 1;
        let whole = format!("{}end {count}\n", lines(count));
        for node in &self.cluster.nodes {
            assert_eq!(node.log_of(&attempt).await, whole, "{}", node.name);
        }
        for follower in self.followers {
            let (status, seen) = follower.ended().await;
            assert!(status.success(), "`troupe logs --follow` failed with {status}");
            assert_eq!(seen.join("\n") + "\n", whole);
        }
    }
}

fn lines(count: usize) -> String {
    String::from_iter((0..count).map(|number| format!("line {number}\n")))
}

#[tokio::test(flavor = "multi_thread")]
async fn job_goes_on_when_its_peer_or_the_leader_fails() {
    let mut build = Build::start(3).await;
    let after_lease = build.next_line() + LINES_PER_LEASE;

    println!("its peer is killed");
    build.survives_death_of(build.peer(0, None).await).await;

    println!("its peer is frozen");
    let peer = build.peer(0, None).await;
    build.cluster.nodes[peer].signal(Signal::STOP);
    build.goes_on_without(peer).await;
    build.cluster.nodes[peer].signal(Signal::CONT);
    build.cluster.settled().await;

    for (role, offset) in [("leads", 0), ("follows", 1)] {
        println!("its peer {role} and still answers, but is cut off from the other peers");
        let peer = build.peer(0, None).await;
        let leader = &build.cluster.nodes[(peer + offset) % 3];
        drop(leader.cli(&["cluster", "transfer-leader", &leader.name]).expect_success());
        let others = [(peer + 1) % 3, (peer + 2) % 3];
        build.cluster.cut(others.map(|other| [(peer, other), (other, peer)]).as_flattened());
        build.goes_on_without(peer).await;
        build.cluster.heal();
        build.cluster.settled().await;
    }

    println!("the leader is killed");
    build.survives_death_of(build.cluster.leader().await).await;

    build.followers[0].sees(&format!("line {after_lease}")).await;
    build.end_script();
    build.ends_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_worker_adopts_its_job() {
    let mut build = Build::start(1).await;
    build.cluster.nodes[build.worker].kill();
    let unseen = build.next_line();
    build.cluster.start_node(build.worker);
    build.followers[0].sees(&format!("line {unseen}")).await;
    build.end_script();
    build.ends_well().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_of_a_destroyed_worker_runs_elsewhere_and_its_log_stays() {
    let mut build = Build::start(1).await;
    // The copy of a log may be up to a second behind.
    build.followers[0].sees("line 20").await;
    build.cluster.destroy(build.worker);
    assert_eq!(build.outcomes().await, ["lost", "succeeded"]);
    let log = build.cluster.nodes[0].log_of(&format!("{}.0/1", build.run)).await;
    let count = log.lines().filter(|line| line.starts_with("line ")).count();
    assert!(count > 0 && log.starts_with(&lines(count)), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn job_ends_with_the_log_so_far_if_no_peer_has_room() {
    let build = Build::on_small_disks(3).await;
    let Cluster { disks, nodes, .. } = &build.cluster;
    // The copy of a log may be up to a second behind.
    build.followers[0].sees("line 20").await;
    disks.iter().for_each(|disk| disk.leave(MIN_FREE_MIB * 3 / 4));
    build.end_script();
    assert_eq!(build.outcomes().await, ["succeeded"]);
    let run = nodes[0].get(&format!("/v1/runs/{}", build.run)).await;
    assert!(run["warnings"].to_string().contains("may lack its end"), "{run:#}");
    let log = |node: &Node| std::fs::read_to_string(node.log_file()).unwrap();
    let linked = log(&nodes[build.worker]);
    let peers = linked.lines().filter_map(|line| Some(line.split_once("linked to a peer")?.1));
    assert_eq!(BTreeSet::from_iter(peers).len(), 3, "it must try all peers: {linked}");
    let kept = nodes[0].log_of(&format!("{}.0/1", build.run)).await;
    assert!(kept.starts_with(&lines(1)), "{kept}");
}
