//! The slots of nodes and pools for which nobody has set any.

use node::config::{Config, Role};
use node::server::RunningNode;
use serde_json::json;

use crate::support::Alone;
use crate::workers::troupe;

fn large_machine(config: &mut Config) {
    config.node.slots = domain::Capacity::BASE_SLOTS;
    config.node.chooses_slots = true;
    config.node.cpu_millis = 32_000;
    config.node.memory_mib = 96 << 10;
    // This machine may have fewer process ids than one of that size.
    config.runner.pids = 64;
}

#[test]
fn node_chooses_its_slots_only_if_its_file_names_none() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, chooses) in [("", true), ("node.cpu_millis = 32000", true), ("node = { slots = 4 }", false)] {
        std::fs::write(file.path(), text).unwrap();
        assert_eq!(Config::load_for_node(Some(file.path())).unwrap().node.chooses_slots, chooses, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_new_node_runs_six_jobs_at_once() {
    let node = Alone::with_jobs_on(Role::Peer, large_machine).await;
    let dir = tempfile::tempdir().unwrap();
    let script = format!(
        "cd {}; touch $$; while test $(ls | wc -l) -lt 6; do test -e $$ || exit 1; sleep 0.1; done",
        dir.path().display()
    );
    let mut runs = Vec::new();
    for _ in 0..6 {
        runs.push(node.post("/v1/runs", json!({ "script": script })).await.1);
    }
    for run in runs {
        assert_eq!(node.finished(run["id"].as_str().unwrap()).await["outcome"], "succeeded");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slots_of_new_workers_and_pools_follow_their_size() {
    let node = Alone::with_worker(|_| {}).await;
    let worker = node.add_worker("large", large_machine).await;
    assert_eq!(node.store().state().nodes.get(&worker.node).unwrap().capacity.slots, 16);
    Box::pin(worker.stop()).await;

    // The second command changes a pool that exists.
    for cpus in [32, 8] {
        let command = format!("pool set large --cpu-millis {cpus}000 --memory-mib 96Gi");
        assert_eq!(troupe(&node, &command).await.code, 0);
        assert_eq!(node.get("/v1/pools/large").await.1["settings"]["slots"], 16);
    }
    node.stop().await;
}
