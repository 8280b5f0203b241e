//! `troupe-bench`: measures a running cluster against baselines taken on this machine in the same minute.
//!
//! Ratios are comparable between machines and absolute figures are not, so every figure is shown with its
//! baseline. Failures are counted and printed, and are not part of any latency.
//!
//! It is a library only so that tests can use its parts.

mod cleanup;
mod connection;
mod disk;
mod docker;
mod error;
mod failover;
mod jobs;
mod load;
pub mod options;
pub mod phases;
pub mod rounds;
pub mod scrape;
pub mod statistics;
mod submit;
mod submitter;
mod workload;

use clap::Subcommand;
use client::{Client, Failure, output};
use tokio_util::sync::CancellationToken;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measure durable submits over the cluster's links or the HTTP API, against fdatasync on this machine.
    Submit(submit::Args),
    /// Measure whole jobs against `docker run --rm IMAGE true`, in alternating rounds.
    Jobs(jobs::Args),
    /// Measure how long no submit is accepted after the leader stops, against fdatasync on this machine.
    Failover(failover::Args),
}

/// Runs a benchmark. Returns exit code 1 if a measured operation failed or the user interrupted.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Submit(args) => run_interruptible(|stop| submit::run(client, args, json, stop)).await,
        Command::Jobs(args) => run_interruptible(|stop| jobs::run(client, args, json, stop)).await,
        Command::Failover(args) => run_interruptible(|stop| failover::run(client, args, json, stop)).await,
    }
}

/// Runs a benchmark and handles Ctrl-C. The first Ctrl-C cancels the token, so that the benchmark stops and
/// cleans up. The second exits without cleaning up.
async fn run_interruptible<W: Future<Output = Result<u8, Failure>>>(
    begin: impl FnOnce(CancellationToken) -> W,
) -> Result<u8, Failure> {
    let stop = CancellationToken::new();
    let mut work = std::pin::pin!(begin(stop.clone()));
    tokio::select! {
        done = &mut work => return done,
        signal = tokio::signal::ctrl_c() => signal?,
    }
    output::notice(
        "interrupted: finishing what is under way, then cancelling what was submitted; again to stop at once",
    );
    stop.cancel();
    tokio::select! {
        done = work => done,
        signal = tokio::signal::ctrl_c() => {
            signal?;
            output::notice("stopped at once; `troupe runs --outcome open` lists what is left");
            Ok(1)
        }
    }
}
