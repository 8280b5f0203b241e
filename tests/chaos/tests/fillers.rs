//! Jobs that would take what their node needs.

use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::engine::Engine;
use chaos::filler::{self, Filling};
use chaos::node::Node;
use chaos::small_disk::SmallDisk;
use chaos::until;
use serde_json::{Value, json};

const DISK_MIB: u64 = 100;
const MIN_FREE_MIB: u64 = 16;

fn with_small_disks(plan: Plan) -> Plan {
    let raft = format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1");
    Plan { raft, small_disks: Some(DISK_MIB), more: NO_ACTIONS.to_owned(), ..plan }.patient()
}

/// Waits for the end of a run, and returns the attempts of its job.
async fn attempts(cluster: &Cluster, run: &str) -> Vec<Value> {
    cluster.finished(0, run).await;
    cluster.nodes[0].get(&format!("/v1/jobs/{run}.0/attempts")).await["items"].as_array().unwrap().clone()
}

/// Checks that the run's only attempt has failed, and that its result and its log say why. Returns the reason.
async fn is_stopped(cluster: &Cluster, run: &str) -> String {
    let all = attempts(cluster, run).await;
    let reason = all[0]["reason"].as_str().unwrap();
    assert!(all.len() == 1 && all[0]["outcome"] == "failed" && filler::was_stopped(reason), "{all:#?}");
    let log = cluster.nodes[0].log_of(&format!("{run}.0/1")).await;
    assert!(log.contains(reason), "{}", &log[log.len().saturating_sub(1000)..]);
    reason.to_owned()
}

async fn until_log_has(node: &Node, run: &str, text: &str) {
    node.get(&format!("/v1/attempts/{run}.0/1")).await;
    until(format!("{run} has printed {text}"), async || {
        node.cli(&["logs", run]).out.contains(text).then_some(())
    })
    .await;
}

async fn works(cluster: &Cluster, node: &Node) {
    let run = node.submit(&json!({ "script": "true", "labels": [node.name], "memory_mib": 64 })).await;
    assert_eq!(cluster.finished(0, &run).await["outcome"], "succeeded");
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_that_fill_all_peers_fail_once_and_the_cluster_goes_on() {
    let cluster = Cluster::start_with(&with_small_disks(Plan::docker(3))).await;
    let jobs = cluster.nodes.iter().map(|node| {
        let mut job = filler::job(&node.name, Filling::Burst, DISK_MIB);
        job["script"] = format!(
            "echo waiting; until [ -e go ]; do sleep 0.05; done; {}",
            Filling::Burst.script(DISK_MIB)
        )
        .into();
        job
    });
    let mut runs = Vec::new();
    for job in jobs {
        let run = cluster.nodes[0].submit(&job).await;
        until_log_has(&cluster.nodes[0], &run, "waiting").await;
        runs.push(run);
    }
    for (node, run) in cluster.nodes.iter().zip(&runs) {
        std::fs::write(node.data().join(format!("attempts/{run}.0-1/workspace/go")), "").unwrap();
    }
    for (node, run) in cluster.nodes.iter().zip(&runs) {
        assert!(is_stopped(&cluster, run).await.contains(&node.name));
        works(&cluster, node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_fills_the_disk_in_any_way_is_stopped_and_its_neighbour_goes_on() {
    let cluster = Cluster::start_with(&with_small_disks(Plan::fake(1))).await;
    let node = &cluster.nodes[0];
    cluster.disks[0].leave_inodes(8000);
    // The neighbour is the larger of the two.
    let script = "head -c 52000000 /dev/zero >large; echo written; until [ -e go ]; do sleep 0.05; done";
    let neighbour = node.submit(&json!({ "script": script, "memory_mib": 128 })).await;
    until_log_has(node, &neighbour, "written").await;
    for (filling, advice) in [
        (Filling::Burst, "write less"),
        (Filling::Stubborn, "write less"),
        (Filling::Deleted, "write less"),
        (Filling::Inodes, "create fewer files"),
        (Filling::Log, "print less"),
    ] {
        let run = node.submit(&filler::job(&node.name, filling, DISK_MIB)).await;
        let reason = is_stopped(&cluster, &run).await;
        assert!(reason.contains(advice), "{filling:?}: {reason}");
        works(&cluster, node).await;
    }
    std::fs::write(node.data().join(format!("attempts/{neighbour}.0-1/workspace/go")), "").unwrap();
    let all = attempts(&cluster, &neighbour).await;
    assert!(all.len() == 1 && all[0]["outcome"] == "succeeded", "{all:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_fills_dockers_disk_is_stopped() {
    let at = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(at.path(), DISK_MIB).expect("this test needs permission to mount a disk");
    let engine = Engine::start_in(tempfile::tempdir_in(disk.path()).unwrap()).await.unwrap();
    let cluster =
        Cluster::start_with(&with_small_disks(Plan { docker: engine.docker(), ..Plan::docker(1) })).await;
    let node = &cluster.nodes[0];
    for filling in [Filling::Stubborn, Filling::Deleted] {
        let mut job = filler::job(&node.name, filling, DISK_MIB);
        job["script"] = format!("cd /tmp; {}", filling.script(DISK_MIB)).into();
        let reason = is_stopped(&cluster, &node.submit(&job).await).await;
        assert!(reason.contains("Docker's disk"), "{filling:?}: {reason}");
        works(&cluster, node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_that_is_too_large_for_the_peer_holds_neither_its_job_nor_the_disk() {
    let cluster = Cluster::start_with(&with_small_disks(Plan { workers: 1, ..Plan::fake(1) })).await;
    let peer = &cluster.nodes[0];
    let worker = &cluster.nodes[1];
    cluster.disks[0].leave(MIN_FREE_MIB + 4);
    let script = "echo begun; until [ -e go ]; do sleep 0.05; done; head -c 6000000 /dev/urandom | base64; touch done; sleep 600";
    let run = peer.submit(&json!({ "script": script, "labels": [worker.name] })).await;
    until_log_has(peer, &run, "begun").await;
    let workspace = worker.data().join(format!("attempts/{run}.0-1/workspace"));
    let copy = peer.data().join(format!("log-copies/{run}.0-1/log"));
    until("the peer has a copy of the log", async || copy.exists().then_some(())).await;
    std::fs::write(workspace.join("go"), "").unwrap();
    until("the job has printed all", async || workspace.join("done").exists().then_some(())).await;
    drop(peer.cli(&["run", "cancel", &run]).expect_success());

    let ended = cluster.finished(0, &run).await;
    assert_eq!(ended["outcome"], "cancelled");
    assert!(ended["warnings"].to_string().contains("may lack its end"), "{ended:#}");
    until("the copy is sealed", async || (!copy.exists()).then_some(())).await;
    assert!(peer.log_of(&format!("{run}.0/1")).await.contains("begun"));
    let names_disk =
        || peer.cli(&["health"]).out.contains("the disk of node-1 has no room for a worker's log");
    until("health names the disk", async || names_disk().then_some(())).await;
    works(&cluster, worker).await;
    cluster.disks[0].empty();
    until("health has forgotten the disk", async || (!names_disk()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kernel_would_kill_a_job_before_its_node() {
    let cluster = Cluster::start_with(&Plan { more: NO_ACTIONS.to_owned(), ..Plan::docker(1) }).await;
    let node = &cluster.nodes[0];
    let run = node.submit(&json!({ "script": "cat /proc/self/oom_score_adj", "memory_mib": 64 })).await;
    cluster.finished(0, &run).await;
    let of_job: i32 = node.log_of(&format!("{run}.0/1")).await.trim().parse().unwrap();
    let of_node =
        std::fs::read_to_string(format!("/proc/{}/oom_score_adj", node.process().unwrap())).unwrap();
    // A test that runs in a job passes that job's score on to the node.
    assert!(of_job >= 200 && of_node.trim().parse::<i32>().unwrap() <= of_job, "{of_job} {of_node}");
}
