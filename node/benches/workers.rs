//! Runs many real workers in one process until Ctrl-C, to measure what they cost the peers. Their jobs run on this
//! machine, without containers. `scripts/bench/workers/measure.py` starts it.
//!
//! `cargo bench -p node --bench workers -- COUNT --troupe FILE`

use std::path::{Path, PathBuf};

use api::Problem;
use api::dto::{NewToken, TokenRight};
use api::operations::tokens::{CreateToken, RevokeToken};
use clap::Parser;
use client::{Client, Failure, output};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use node::cli::join;
use node::config::{Config, Executor, Log, OnStop, Role};
use node::internals::{logging, open_files};
use node::server::{RunningNode, Worker};

/// The workers' pool and taint. The taint keeps real jobs from running without a container.
const POOL: &str = "bench";
/// Stays below a peer's limit for joining machines.
const JOINS_AT_ONCE: usize = 4;

#[derive(Parser)]
struct Args {
    /// Number of workers. They take only jobs that tolerate the taint `bench`.
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    count: u16,
    /// The `troupe` binary, which the workers start to read workflow files.
    #[arg(long, value_name = "FILE")]
    troupe: PathBuf,
    /// Address of a peer.
    #[arg(long, value_name = "URL", env = "TROUPE_ADDR")]
    addr: String,
    /// API token of an administrator.
    #[arg(long, env = "TROUPE_TOKEN", hide_env_values = true)]
    token: String,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    // `cargo bench` adds this option.
    let args = Args::parse_from(std::env::args_os().filter(|argument| argument != "--bench"));
    let client = Client::new(&[args.addr], &args.token)?;
    Box::pin(run(&client, args.count, &args.troupe)).await
}

async fn run(client: &Client, count: u16, troupe: &Path) -> Result<(), Failure> {
    let home = tempfile::tempdir()?;
    let batch = rand::random::<u16>();
    logging::start(&Log { level: "warn".to_owned(), ..Log::default() })?;
    open_files::fit_connection_limit(&mut Config::default());
    let token = NewToken::new("workers of a benchmark".to_owned(), TokenRight::Worker);
    let token =
        NewToken { pool: Some(POOL.to_owned()), reusable: true, expires_in_seconds: Some(3600), ..token };
    let token = client.call_with(&CreateToken {}, &token).await?.parse()?;
    let ticket = token.token.parse().map_err(Problem::internal)?;
    let start = async |number| -> Result<Worker, Failure> {
        let config = config(home.path(), format!("{POOL}-{batch:04x}-{number}"));
        Box::pin(join::join(&config, &ticket, None)).await?;
        Ok(Box::pin(Worker::start(&config, troupe)).await?)
    };
    let numbers = stream::iter(0..count);
    let workers: Result<Vec<_>, _> = numbers.map(&start).buffer_unordered(JOINS_AT_ONCE).try_collect().await;
    client.call(&RevokeToken { token: token.id }).await?;
    let workers = workers?;
    output::print(&format!("{} workers are running", workers.len()))?;
    tokio::signal::ctrl_c().await?;
    futures::future::join_all(workers.iter().map(Worker::leave)).await;
    futures::future::join_all(workers.into_iter().map(Worker::stop)).await;
    Ok(())
}

fn config(home: &Path, name: String) -> Config {
    let mut config = Config::default();
    let dir = home.join(&name);
    let Config { node, cluster, runner, http, .. } = &mut config;
    [cluster.ca, cluster.cert, cluster.key] =
        ["ca.pem", "node.pem", "node-key.pem"].map(|file| dir.join(file));
    node.name = name;
    node.role = Role::Worker;
    node.data_dir = dir;
    node.taints = vec![POOL.to_owned()];
    runner.executor = Executor::Fake;
    runner.on_stop = OnStop::Requeue;
    runner.warm_containers = 0;
    "127.0.0.1:0".clone_into(&mut http.listen);
    config
}
