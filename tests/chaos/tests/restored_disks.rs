//! Nodes start from copies of their data directories while jobs run. `TROUPE_SEED` chooses the random history, and
//! `TROUPE_EXECUTOR=docker` gives it containers, which are then newer than the disks.

use std::fs;
use std::time::Duration;

use chaos::cluster::{Cluster, Plan, text};
use chaos::disks::{restore_snapshot, take_snapshot};
use chaos::{missing, until};
use fixtures::wait::{Wait, saw};
use rand::prelude::*;
use serde_json::json;

/// `safe_job_ms` keeps its default of 30 minutes, which is far beyond the limit of any wait here.
const SHORT_LEASES: &str = "leases = { leader_ms = 10000, node_ms = 8000 }\n";

/// Starts a job that only that node suits for each of these indexes, and waits until all run. They end once the file
/// `end` exists.
async fn start_jobs(cluster: &Cluster, nodes: &[usize]) -> Vec<String> {
    let dir = text(cluster.dir.path());
    let script =
        format!("echo >>{dir}/starts; while [ -e {dir}/starts -a ! -e {dir}/end ]; do sleep 0.2; done");
    let mut runs = Vec::new();
    for number in nodes {
        let job = json!({ "script": script, "labels": [cluster.nodes[*number].name] });
        runs.push(cluster.nodes[0].submit(&job).await);
    }

    until("all jobs run", async || {
        (fs::read_to_string(cluster.dir.path().join("starts")).ok()?.len() == nodes.len()).then_some(())
    })
    .await;
    runs
}

async fn assert_all_succeed(cluster: &Cluster, runs: &[String]) {
    let mut open = Vec::from_iter(runs.iter().map(String::as_str));
    let look = async || {
        for run in open.clone() {
            let seen = cluster.nodes[0].try_get(&format!("/v1/runs/{run}")).await?;
            if seen["outcome"] == "succeeded" {
                open.retain(|other| *other != run);
            }
        }
        saw(format_args!("{} of {} have not: {open:?}", open.len(), runs.len()));
        open.is_empty().then_some(())
    };

    let waited = Wait::new("all runs have succeeded").every(Duration::from_millis(500)).try_until(look).await;
    if let Err(timed_out) = waited {
        panic!("{timed_out}\n{}", missing::describe(cluster, &open).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_run_again_when_all_peers_start_from_copies() {
    let mut cluster = Cluster::start_with(&Plan { more: SHORT_LEASES.to_owned(), ..Plan::fake(3) }).await;
    let runs = start_jobs(&cluster, &[0, 0, 1, 1, 2, 2]).await;

    cluster.nodes.iter().for_each(take_snapshot);
    cluster.nodes.iter_mut().for_each(|node| restore_snapshot(node, false));
    fs::write(cluster.dir.path().join("end"), "").unwrap();
    cluster.start_all();

    assert_all_succeed(&cluster, &runs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_runs_again_when_its_only_worker_starts_from_a_copy() {
    let plan = Plan { workers: 1, more: SHORT_LEASES.to_owned(), ..Plan::fake(1) };
    let mut cluster = Cluster::start_with(&plan).await;
    let runs = start_jobs(&cluster, &[1]).await;

    take_snapshot(&cluster.nodes[1]);
    restore_snapshot(&mut cluster.nodes[1], false);
    fs::write(cluster.dir.path().join("end"), "").unwrap();
    cluster.start_all();

    assert_all_succeed(&cluster, &runs).await;
}

/// Submits jobs of random lengths, with random pauses.
async fn submit_some(cluster: &Cluster, random: &mut StdRng, count: usize) -> Vec<String> {
    let mut runs = Vec::new();
    for _ in 0..count {
        let script = format!("echo begin; sleep {}; echo end", random.random_range(0..6));
        runs.push(cluster.nodes[0].submit(&json!({ "script": script })).await);
        tokio::time::sleep(Duration::from_millis(random.random_range(0..1200))).await;
    }
    runs
}

/// The cluster uses fences and the numbers of attempts a second time, while a worker may remember the first.
#[tokio::test(flavor = "multi_thread")]
async fn every_run_ends_after_the_disks_of_all_peers_are_set_back() {
    let seed = std::env::var("TROUPE_SEED").map_or(1, |text| text.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let workers = random.random_range(0..2);
    let keeps_lock_files = random.random_bool(0.5);
    println!("seed {seed}: {workers} workers, keeps lock files: {keeps_lock_files}");

    let has_docker = std::env::var("TROUPE_EXECUTOR").is_ok_and(|name| name == "docker");
    let plan = if has_docker { Plan::docker(3) } else { Plan::fake(3) };
    let mut cluster = Cluster::start_with(&Plan { workers, more: SHORT_LEASES.to_owned(), ..plan }).await;
    let count = random.random_range(4..16);
    let mut runs = submit_some(&cluster, &mut random, count).await;

    cluster.nodes[..3].iter().for_each(take_snapshot);
    // These runs are lost with the disks.
    let count = random.random_range(0..20);
    submit_some(&cluster, &mut random, count).await;
    cluster.nodes[..3].iter_mut().for_each(|node| restore_snapshot(node, keeps_lock_files));
    cluster.start_all();

    runs.extend(submit_some(&cluster, &mut random, 6).await);
    assert_all_succeed(&cluster, &runs).await;
}
