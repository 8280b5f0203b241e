//! Nodes are killed while they build a snapshot, while they hand one out, and while warm containers wait.

use std::os::unix::fs::PermissionsExt;

use chaos::cluster::{Cluster, Plan};
use chaos::push::{Webhook, register, run_of};
use chaos::until;
use fixtures::GitServer;
use reqwest::Method;
use serde_json::{Value, json};

/// Waits at its gate only when it builds a snapshot, which is when it does not know the commit. A script that spelled out
/// the variable would get no snapshot.
const NPM: &str = "#!/bin/sh
cat /proc/sys/kernel/random/uuid >/stamp; mkdir node_modules; head -c 20000000 /dev/urandom >node_modules/large
env | grep -q '^GITHUB_SH.=' || { echo building; until test -e /tmp/go; do sleep 0.05; done; }
";

fn workflow(label: &str) -> String {
    let steps = "[{uses: actions/checkout@v4}, {id: npm, run: ./npm}, {run: 'echo stamp $(cat /stamp) $(wc -c <node_modules/large)'}]";
    format!(
        "on: push\njobs:\n  test:\n    runs-on: {label}\n    x-troupe: {{setup: npm}}\n    steps: {steps}\n"
    )
}

/// Pushes a workflow whose job runs on this node. Returns the run.
async fn push(cluster: &Cluster, git: &GitServer, node: usize) -> String {
    git.commit("note", &git.head().unwrap()).unwrap();
    let commit = git
        .commit(
            ".github/workflows/ci.yml",
            &(workflow(&cluster.nodes[node].name) + "# " + &git.head().unwrap()),
        )
        .unwrap();
    let to = &cluster.nodes[cluster.leader().await];
    run_of(to, &Webhook::push(&commit, &commit).accepted(to).await).await
}

/// Waits for a run that must succeed. Returns its job and the line with its stamp.
async fn succeeded(cluster: &Cluster, node: usize, run: &str) -> (Value, String) {
    let job = cluster.finished(node, run).await["jobs"][0].clone();
    let log = cluster.nodes[node].log_of(&format!("{run}.0/{}", job["attempts"])).await;
    assert_eq!(job["outcome"], "succeeded", "{job:#}\n{log}");
    (job, log.lines().find(|line| line.starts_with("stamp ")).unwrap_or_default().to_owned())
}

async fn restart(cluster: &mut Cluster, node: usize) {
    cluster.nodes[node].kill();
    cluster.start_node(node);
    cluster.settled().await;
}

fn containers(cluster: &Cluster, node: usize, filter: &str) -> Vec<String> {
    let own = format!("label=troupe.node={}", cluster.nodes[node].id().unwrap());
    let listed =
        cluster.docker().command(&["ps", "-aq", "--filter", &own, "--filter", filter]).output().unwrap();
    String::from_utf8(listed.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_nodes_lose_no_job_and_leave_nothing_behind() {
    let mut cluster =
        Cluster::start_with(&Plan { warm_containers: 2, slots: 1, ..Plan::docker(3).patient() }).await;
    let git = GitServer::start("on: release\n").unwrap();
    std::fs::write(git.repo().join("npm"), NPM).unwrap();
    std::fs::set_permissions(git.repo().join("npm"), std::fs::Permissions::from_mode(0o755)).unwrap();
    register(&cluster, &git).await;
    let reuse = cluster.nodes[0]
        .request(Method::PUT, "/v1/repos/demo")
        .json(&json!({ "clone_url": git.url(), "reuse_setup": true }));
    assert!(reuse.send().await.unwrap().status().is_success());
    let (builds, uses) = cluster.others(cluster.leader().await);

    // While it builds: the restarted node takes the builder over, and removes the container that was waiting.
    let (first, _) = succeeded(&cluster, builds, &push(&cluster, &git, builds).await).await;
    let builder = first["setup"]["builder"].as_str().unwrap();
    let log = format!("/v1/attempts/{builder}.0/1/log");
    until("the builder waits at its gate", async || {
        let text = cluster.nodes[builds].request(Method::GET, &log).send().await.ok()?.text().await.ok()?;
        (text.contains("building") && containers(&cluster, builds, "label=troupe.warm").len() == 1)
            .then_some(())
    })
    .await;
    restart(&mut cluster, builds).await;
    let building = containers(&cluster, builds, &format!("label=troupe.attempt={builder}.0/1"));
    assert!(
        cluster.docker().command(&["exec", &building[0], "touch", "/tmp/go"]).status().unwrap().success()
    );
    assert_eq!(succeeded(&cluster, builds, builder).await.0["attempts"], 1);

    // While it hands the snapshot out: the job gets it from a copy, or runs its set-up.
    let run = push(&cluster, &git, uses).await;
    restart(&mut cluster, builds).await;
    assert!(succeeded(&cluster, uses, &run).await.1.ends_with(" 20000000"));
    let (second, stamp) = succeeded(&cluster, uses, &push(&cluster, &git, uses).await).await;
    assert_eq!(second["setup"]["reuse"], "hit", "{second:#}");

    // While a job in a warm container gets it.
    until("a container waits", async || {
        (cluster.nodes[uses].metric("troupe_prepared_ready{kind=\"container\"}").await? > 0.0).then_some(())
    })
    .await;
    let run = push(&cluster, &git, uses).await;
    until("the job has started", async || {
        cluster.nodes[uses].try_get(&format!("/v1/runs/{run}")).await?["jobs"][0]["started_at"].as_u64()
    })
    .await;
    restart(&mut cluster, uses).await;
    assert_eq!(succeeded(&cluster, uses, &run).await.1, stamp);

    for node in [builds, uses] {
        until("its attempts are cleaned up", async || {
            containers(&cluster, node, "name=^troupe-").is_empty().then_some(())
        })
        .await;
        restart(&mut cluster, node).await;
        let attempts = cluster.nodes[node].data().join("attempts");
        until("nothing is left", async || {
            let files = ["warm", "spares", "trash"]
                .map(|name| std::fs::read_dir(attempts.join(name)).map_or(0, Iterator::count));
            (files == [0; 3] && cluster.docker().containers(&cluster.nodes[node].id().unwrap()).is_empty())
                .then_some(())
        })
        .await;
    }
}
