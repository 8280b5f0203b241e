//! `aging`: gives a cluster of three peers a long history, and measures what that costs.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command that reports")]

mod answers;
mod changes;
mod examples;
mod figures;
mod kept;
mod log_search;
mod logs;
mod measure;
mod past;
mod projects;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use cluster_state::ClusterState;
use fixtures::wait::Wait;
use raft_store::AppliedState;
use raft_store::backup::{Backup, CapturedState};
use storage::blobs::Blobs;
use testbed::cluster::{Cluster, Plan, text};

use crate::logs::Logs;
use crate::measure::{Part, measure};
use crate::past::Past;
use crate::projects::{Payloads, Project};

/// Age three peers with real workflow files, payloads and logs, and measure them. The nodes run the binary TROUPE_BIN.
/// `scripts/bench/history.sh` builds both.
#[derive(Debug, Parser)]
struct Args {
    /// Folder with a checkout of each project.
    #[arg(long, value_name = "DIR", required_unless_present = "aged")]
    projects: Option<PathBuf>,
    /// Bodies of GitHub's webhooks: one for a push, and one for an opened pull request.
    #[arg(long, value_name = "FILE", num_args = 2, required_unless_present = "aged")]
    payloads: Vec<PathBuf>,
    /// Numbers of finished jobs, each for a cluster of its own.
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
    jobs: Vec<u64>,
    /// Jobs that finish each day.
    #[arg(long, default_value_t = 2500)]
    daily: u64,
    /// Folder for the blobs while the past is made. Each one is synced, so a file system in memory saves most of the time.
    #[arg(long, value_name = "DIR", default_value = "/dev/shm")]
    scratch: PathBuf,
    /// Keep each cluster's folder, to profile its nodes or to measure it again.
    #[arg(long)]
    keep: bool,
    /// Measure the cluster in a folder that --keep has left.
    #[arg(long, value_name = "DIR", conflicts_with = "projects")]
    aged: Option<PathBuf>,
    /// What to measure.
    #[arg(long, value_delimiter = ',', default_value = "peers,answers,logs,index")]
    parts: Vec<Part>,
    /// Time the paths in this file instead of those in tests/aging/paths.txt.
    #[arg(long, value_name = "FILE")]
    paths: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let paths = match &args.paths {
        Some(file) => fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?,
        None => answers::PATHS.to_owned(),
    };
    let mut columns = Vec::new();
    if let Some(folder) = &args.aged {
        let (jobs, mut nodes) = kept::start(folder)?;
        columns.push((jobs, Box::pin(measure(&mut nodes, &args.parts, &paths)).await));
    }
    if let Some(folder) = &args.projects {
        let projects = Project::read_all(folder)?;
        let payloads = Payloads::read(&args.payloads)?;
        for jobs in &args.jobs {
            let mut cluster = Box::pin(aged_cluster(&args, *jobs, &projects, &payloads)).await?;
            columns.push((*jobs, Box::pin(measure(&mut cluster.nodes, &args.parts, &paths)).await));
        }
    }
    figures::print_table(&columns);
    let failures: usize = columns.iter().map(|(_, figures)| figures.failures).sum();
    ensure!(failures == 0, "{failures} measurements have failed");
    Ok(())
}

/// Real nodes would need the days that the history spans. So this takes a backup of a new cluster, applies the commands
/// of those days to its state, and restores the result.
async fn aged_cluster(args: &Args, jobs: u64, projects: &[Project], payloads: &Payloads) -> Result<Cluster> {
    let plan = Plan { signs: true, propose_timeout_ms: None, ..Plan::fake(3) };
    let mut cluster = Cluster::start_with(&plan).await;
    let first = &cluster.nodes[0];
    for Project { name, .. } in projects {
        drop(
            first
                .cli(&[
                    "repo",
                    "add",
                    name,
                    // There is no git server. The node refuses a fetch at once.
                    &format!("{}/{name}.git", first.url()),
                    "--secret",
                    "not in use",
                    "--no-check",
                ])
                .expect_success(),
        );
    }
    let file = cluster.dir.path().join("troupe.backup");
    let take_backup = async || {
        drop(first.cli(&["cluster", "backup", text(&file), "--force"]).expect_success());
        Backup::open(&file).ok().filter(|backup| !backup.state().settings.is_empty())
    };
    let backup = patiently("the cluster has agreed on its settings").until(take_backup).await;
    for node in &mut cluster.nodes {
        node.kill();
        fs::remove_dir_all(node.data())?;
    }

    let scratch = tempfile::tempdir_in(&args.scratch)?;
    let store = Blobs::new(scratch.path().join("blobs"));
    let logs = Logs::new(scratch.path().join("attempts"), store.clone())?;
    let mut past = Past::new(backup.state().clone(), backup.contents().about.index, logs, store.clone())?;
    past.simulate(projects, payloads, jobs, args.daily)?;
    let (state, index) = past.finish();
    copy_blobs(&state, &store, &cluster)?;
    let now = state.now;
    let applied = Arc::new(AppliedState { index, state: Arc::new(state) });
    CapturedState::new(applied, Default::default(), now)
        .write(BufWriter::new(File::create(&file)?))?
        .end()?;
    drop(scratch);

    if args.keep {
        kept::keep(&mut cluster, jobs)?;
    }
    restore(&mut cluster, &file).await?;
    Ok(cluster)
}

async fn restore(cluster: &mut Cluster, file: &Path) -> Result<()> {
    eprintln!("restoring");
    let first = &mut cluster.nodes[0];
    drop(
        first
            .cli(&["cluster", "restore", text(file), "--config", text(&first.config_file())])
            .expect_success(),
    );
    first.start();
    patiently("the first node leads")
        .until(async || (first.try_get("/v1/cluster").await?["is_me"] == true).then_some(()))
        .await;
    for number in 1..3 {
        let name = cluster.nodes[number].name.clone();
        let token = cluster.nodes[0].cli(&["token", "create", &name, "--right", "join"]).expect_success();
        fs::remove_dir_all(cluster.nodes[number].dir.join("pki"))?;
        cluster.nodes[number].join(&token);
    }
    cluster.settled().await;
    Ok(())
}

fn patiently(what: &str) -> Wait {
    Wait::new(what).limit(Duration::from_secs(1800)).every(Duration::from_secs(1))
}

/// Gives each node all blobs, as links to one file.
fn copy_blobs(state: &ClusterState, from: &Blobs, cluster: &Cluster) -> Result<()> {
    let stores = Vec::from_iter(cluster.nodes.iter().map(|node| Blobs::new(node.data().join("blobs"))));
    let with_sums = |path: PathBuf| [path.with_extension("sums"), path];
    let create_parent = |path: &Path| fs::create_dir_all(path.parent().unwrap_or(path));
    // Jobs with equal logs share a blob.
    for digest in BTreeSet::from_iter(state.used_blobs().map(|blob| blob.digest)) {
        for (part, source) in
            with_sums(from.path(&digest)).iter().enumerate().filter(|(_, path)| path.exists())
        {
            let targets =
                Vec::from_iter(stores.iter().map(|store| with_sums(store.path(&digest))[part].clone()));
            targets.iter().try_for_each(|target| create_parent(target))?;
            fs::copy(source, &targets[0]).with_context(|| format!("cannot copy {}", source.display()))?;
            targets[1..].iter().try_for_each(|target| fs::hard_link(&targets[0], target))?;
        }
    }
    Ok(())
}
