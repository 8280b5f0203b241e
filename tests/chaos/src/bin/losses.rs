//! `losses`: destroys nodes with their disks, one after another. Fails if any output is lost.

use std::process::ExitCode;
use std::time::Duration;

use chaos::losses::{Loss, Losses};
use clap::{Parser, ValueEnum};
use fixtures::BucketServer;

/// Lines of a growing log survive from this age on.
const PROMISED_AGE: Duration = Duration::from_secs(1);

/// Destroy and replace nodes while jobs write, and check all logs, artifacts and caches after each loss.
#[derive(Debug, Parser)]
struct Args {
    /// Number of losses, 1 to 30.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=30))]
    losses: u64,
    /// Keep the output in an emulator of this object store instead of on the nodes.
    #[arg(long)]
    bucket: Option<Provider>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Provider {
    S3,
    Azure,
    Gcs,
}

fn main() -> fixtures::Result<ExitCode> {
    let args = Args::parse();
    let bucket = args.bucket.map(|provider| match provider {
        Provider::S3 => BucketServer::s3(),
        Provider::Azure => BucketServer::azure(),
        Provider::Gcs => BucketServer::gcs(),
    });
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let losses = runtime.block_on(run(args.losses, bucket.transpose()?));
    print_spread("age of the last surviving line", losses.iter().map(|loss| loss.last_line_age).collect());
    print_spread("time until all copies were back", losses.iter().map(|loss| loss.copied_after).collect());
    let late = losses.iter().filter(|loss| loss.last_line_age > PROMISED_AGE).count();
    println!("losses that may have cost a line older than {PROMISED_AGE:?}: {late} of {}", losses.len());
    Ok(if late == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn run(count: u64, bucket: Option<BucketServer>) -> Vec<Loss> {
    let mut suite = Losses::start("docker", bucket).await;
    let mut losses = Vec::new();
    for number in 1..=count {
        let loss = suite.lose_a_node().await;
        println!("{number:2}. {loss}");
        losses.push(loss);
    }
    losses
}

fn print_spread(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    println!("{what}: p50 {:.1?}, max {:.1?}", times[times.len() / 2], times[times.len() - 1]);
}
