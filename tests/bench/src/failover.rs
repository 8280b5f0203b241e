//! `troupe-bench failover`: measures how long a cluster accepts no submits while the leader changes.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use domain::{LogIndex, RunId};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::cleanup::{self, CleanupReport};
use super::disk::{DiskBaseline, DiskProbe};
use super::error::Error;
use super::statistics::{Latencies, Summary, format_figure, ratio};
use super::submitter::{Links, Submitter};
use super::workload::{KeyedSubmit, Workload};
use client::{Client, Failure, output, table};

/// Timeout for electing a new leader, and for all nodes to recover between two trials.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the fdatasync baseline is measured.
const BASELINE_DURATION: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    links: Links,
    /// Number of times to replace the leader, 1 to 1000.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=1000))]
    trials: u64,
    /// Shell command that stops the leader; TROUPE_LEADER is the leader's name.
    #[arg(long, value_name = "COMMAND")]
    end: String,
    /// Shell command that brings the old leader back, if needed; TROUPE_LEADER is its name.
    #[arg(long, value_name = "COMMAND")]
    back: Option<String>,
    /// Directory for the baseline's file; use the disk that holds the nodes' logs.
    #[arg(long, default_value = ".")]
    disk: PathBuf,
}

#[derive(Debug, Serialize)]
struct Report {
    trials: Vec<Trial>,
    /// Statistics over each trial's longest gap between accepted submits.
    without_submits: Option<Summary>,
    fdatasync: DiskBaseline,
    /// The median gap divided by the median fdatasync latency.
    over_fdatasync: Option<f64>,
    withdrawn: CleanupReport,
}

/// The measurements of one leader failover.
#[derive(Debug, Serialize)]
struct Trial {
    leader: String,
    next: String,
    /// The longest gap between two accepted submits during the failover.
    without_submits_ms: f64,
    /// Number of accepted submits, up to and including the first under the new leader.
    accepted: usize,
    /// Number of submits whose outcome is unknown because they were in flight when the leader stopped.
    unknown: usize,
    /// Number of Raft terms that it took to elect the new leader.
    terms: u64,
}

/// Records the submits of all trials, so that their runs can be cancelled at the end.
#[derive(Debug, Default)]
struct SubmitLog {
    number: usize,
    accepted: Vec<RunId>,
    outcome_unknown: Vec<KeyedSubmit>,
}

/// Runs the failover trials. Returns exit code 1 if interrupted or if some runs could not be cancelled.
pub async fn run(http: &Client, args: Args, json: bool, stop: CancellationToken) -> Result<u8, Failure> {
    let client = args.links.open(http.token())?;
    let submitter = Submitter::Links(client.clone());
    let work = Workload::new()?;
    submitter.connect().await?;
    let mut fdatasync = DiskProbe::default();
    fdatasync.measure(&args.disk, BASELINE_DURATION).await?;
    let mut trials = Vec::new();
    let mut log = SubmitLog::default();
    let mut failed = None;
    while (trials.len() as u64) < args.trials && !stop.is_cancelled() {
        let bench = FailoverBench { client: &client, submitter: &submitter, work: &work, args: &args };
        match bench.trial(&mut log).await {
            Ok(trial) => trials.push(trial),
            Err(failure) => {
                failed = Some(failure);
                break;
            }
        }
    }
    let withdrawn = cleanup::cancel_all(&submitter, log.accepted, log.outcome_unknown).await?;
    client.shutdown().await;
    if let Some(failure) = failed {
        return Err(failure);
    }
    let fdatasync = fdatasync.into_baseline();
    let times: Latencies =
        trials.iter().map(|trial| Duration::from_secs_f64(trial.without_submits_ms / 1000.0)).collect();
    let without_submits = times.summary();
    let medians = without_submits.zip(fdatasync.latency);
    let over_fdatasync = medians.and_then(|(times, sync)| ratio(times.p50_ms, sync.p50_ms));
    let left = withdrawn.left;
    let report = Report { trials, without_submits, fdatasync, over_fdatasync, withdrawn };
    if json {
        output::print_json(&report)?
    } else {
        print_report(&report)?
    }
    Ok(u8::from(stop.is_cancelled() || left > 0))
}

struct FailoverBench<'a> {
    client: &'a raft_store::Client,
    submitter: &'a Submitter,
    work: &'a Workload,
    args: &'a Args,
}

impl FailoverBench<'_> {
    /// Stops the leader while one client submits continuously. The trial ends when a submit is accepted under
    /// the new leader.
    async fn trial(&self, log: &mut SubmitLog) -> Result<Trial, Failure> {
        let index = self.warm_up(log).await?;
        let (leader, term) = self.wait_until_recovered(index).await?;
        let ended = run_hook(&self.args.end, &leader);
        let ((), trial) = tokio::try_join!(ended, self.submit_until_new_leader(&leader, term, log))?;
        if let Some(back) = &self.args.back {
            run_hook(back, &leader).await?;
        }
        Ok(trial)
    }

    /// Submits one job to open the connections. Returns the highest log index that any node has applied.
    async fn warm_up(&self, log: &mut SubmitLog) -> Result<LogIndex, Failure> {
        self.submit(log).await.map_err(|refused| self.submitter.to_failure(refused))?;
        let standings = self.client.node_statuses();
        let furthest = standings.borrow().iter().map(|node| node.applied).max();
        Ok(furthest.unwrap_or_default())
    }

    /// Waits until all nodes have the same leader and have applied `index`. Returns the leader's name and the
    /// term.
    async fn wait_until_recovered(&self, index: LogIndex) -> Result<(String, u64), Failure> {
        let mut standings = self.client.node_statuses();
        let whole = standings.wait_for(|nodes| {
            let first = nodes.first().and_then(|node| node.leader.clone());
            first.is_some() && nodes.iter().all(|node| node.leader == first && node.applied >= index)
        });
        let leader = match tokio::time::timeout(FAILOVER_TIMEOUT, whole).await {
            Ok(Ok(nodes)) => nodes.first().and_then(|node| node.leader.clone()),
            Ok(Err(_)) | Err(_) => None,
        };
        leader
            .map(|(term, name)| (name, term))
            .ok_or_else(|| Error::FailoverTimeout { what: "all nodes to have one leader" }.into())
    }

    async fn submit_until_new_leader(
        &self,
        leader: &str,
        term: u64,
        log: &mut SubmitLog,
    ) -> Result<Trial, Failure> {
        let leaders = self.client.leadership();
        let begun = Instant::now();
        let mut last = begun;
        let mut longest = Duration::ZERO;
        let mut accepted = 0;
        let outcome_unknown = log.outcome_unknown.len();
        while begun.elapsed() < FAILOVER_TIMEOUT {
            if self.submit(log).await.is_err() {
                continue;
            }
            let now = Instant::now();
            longest = longest.max(now - last);
            last = now;
            accepted += 1;
            let present = leaders.borrow().clone();
            if let Some((_, next)) = present.leader.filter(|_| present.term > term) {
                return Ok(Trial {
                    leader: leader.to_owned(),
                    next: next.name,
                    without_submits_ms: longest.as_secs_f64() * 1000.0,
                    accepted,
                    unknown: log.outcome_unknown.len() - outcome_unknown,
                    terms: present.term - term,
                });
            }
        }
        Err(Error::FailoverTimeout { what: "another node to lead" }.into())
    }

    async fn submit(&self, log: &mut SubmitLog) -> Result<(), super::submitter::SubmitError> {
        let keyed = self.work.keyed_submit(0, log.number);
        log.number += 1;
        // Record the outcome as unknown before sending, in case this future is dropped before the reply.
        log.outcome_unknown.push(keyed.clone());
        let done = self.submitter.submit(&keyed).await;
        if !matches!(&done, Err(refused) if refused.outcome_unknown) {
            log.outcome_unknown.pop();
        }
        log.accepted.push(done?);
        Ok(())
    }
}

async fn run_hook(command: &str, leader: &str) -> Result<(), Failure> {
    let status = tokio::process::Command::new("sh")
        .args(["-c", command])
        .env("TROUPE_LEADER", leader)
        .status()
        .await?;
    if status.success() {
        return Ok(());
    }
    Err(Error::HookFailed { command: command.to_owned(), status: status.to_string() }.into())
}

fn print_report(report: &Report) -> Result<(), Failure> {
    let columns =
        ["trials", "p50 ms", "p95 ms", "p99 ms", "max ms", "p50 over fdatasync", "unknown", "terms"];
    let of = |figure: fn(Summary) -> f64| format_figure(report.without_submits.map(figure));
    let unknown: usize = report.trials.iter().map(|trial| trial.unknown).sum();
    let terms: u64 = report.trials.iter().map(|trial| trial.terms).sum();
    let row = vec![
        report.trials.len().to_string(),
        of(|l| l.p50_ms),
        of(|l| l.p95_ms),
        of(|l| l.p99_ms),
        of(|l| l.max_ms),
        format_figure(report.over_fdatasync),
        unknown.to_string(),
        terms.to_string(),
    ];
    output::notice("the longest time between two accepted submits, around each change of the leader");
    table::print(&columns, [row].into_iter())?;
    let CleanupReport { cancelled, left, seconds } = report.withdrawn;
    output::notice(&format!("cancelled {cancelled} runs afterwards, in {seconds:.1} s"));
    if left > 0 {
        output::notice(&format!(
            "{left} runs could not be cancelled; `troupe runs --outcome open` lists them"
        ));
    }
    Ok(())
}
