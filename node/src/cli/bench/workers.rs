//! `troupe bench workers`: many real workers in one process, to measure what they cost the peers.

use std::path::Path;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio_util::sync::CancellationToken;

use crate::cli::{Client, Failure, join, output};
use crate::config::{Config, Executor, Log, OnStop, Role};
use crate::server::{OWN_PROGRAM, RunningNode, Worker};
use api::Problem;
use api::dto::{NewToken, TokenRight};
use api::operations::tokens::{CreateToken, RevokeToken};

/// The workers' pool and taint. The taint keeps real jobs from running without a container.
const POOL: &str = "bench";
/// Stays below a peer's limit for joining machines.
const JOINS_AT_ONCE: usize = 4;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of workers. They take only jobs that tolerate the taint `bench`.
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    count: u16,
}

pub async fn run(client: &Client, Args { count }: Args, stop: CancellationToken) -> Result<u8, Failure> {
    let home = tempfile::tempdir()?;
    let batch = rand::random::<u16>();
    crate::logging::start(&Log { level: "warn".to_owned(), ..Log::default() })?;
    crate::open_files::fit_connection_limit(&mut Config::default());
    let token = NewToken::new("troupe bench workers".to_owned(), TokenRight::Worker);
    let token =
        NewToken { pool: Some(POOL.to_owned()), reusable: true, expires_in_seconds: Some(3600), ..token };
    let token = client.call_with(&CreateToken {}, &token).await?.parse()?;
    let ticket = token.token.parse().map_err(Problem::internal)?;
    let start = async |number| -> Result<Worker, Failure> {
        let config = config(home.path(), format!("{POOL}-{batch:04x}-{number}"));
        Box::pin(join::join(&config, &ticket, None)).await?;
        Ok(Box::pin(Worker::start(&config, Path::new(OWN_PROGRAM))).await?)
    };
    let numbers = stream::iter(0..count).take_until(stop.cancelled());
    let workers: Result<Vec<_>, _> = numbers.map(&start).buffer_unordered(JOINS_AT_ONCE).try_collect().await;
    client.call(&RevokeToken { token: token.id }).await?;
    let workers = workers?;
    output::print(&format!("{} workers are running", workers.len()))?;
    stop.cancelled().await;
    futures::future::join_all(workers.iter().map(Worker::leave)).await;
    futures::future::join_all(workers.into_iter().map(Worker::stop)).await;
    Ok(0)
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
