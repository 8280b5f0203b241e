//! `troupe bench failover`: measures how long a cluster accepts no submits while the leader changes.
//!
//! Must not depend on how the leader is taken away: commands from the options do that.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use domain::{LogIndex, RunId};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::super::table::{pretty, say, table};
use super::super::{Client, Failure};
use super::disk::{Disk, Line};
use super::door::{Door, Links};
use super::figures::{Latencies, Summary, ratio, shown};
use super::withdraw::{self, Withdrawn};
use super::work::{Keyed, Work};

/// Time limit for another node to become the leader, and for all nodes to recover between two trials.
const PATIENCE: Duration = Duration::from_secs(60);
/// Length of the baseline's measurement.
const BASE_LINE: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    links: Links,
    /// Number of times to replace the leader, 1 to 1000.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=1000))]
    trials: u64,
    /// Shell command that takes the leader away; TROUPE_LEADER is the leader's name.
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
    /// Over all trials: the longest time without an accepted submit in each.
    without_submits: Option<Summary>,
    fdatasync: Line,
    /// The median of these times divided by the median of a sync.
    over_fdatasync: Option<f64>,
    withdrawn: Withdrawn,
}

/// One change of the leader.
#[derive(Debug, Serialize)]
struct Trial {
    leader: String,
    next: String,
    /// The longest time between two accepted submits around the change.
    without_submits_ms: f64,
    /// Number of accepted submits up to the first under the next leader.
    accepted: usize,
    /// Number of submits whose outcome is unknown, because they were under way when the leader went.
    unknown: usize,
    /// Number of Raft terms until there was a new leader.
    terms: u64,
}

/// The submits of all trials.
#[derive(Debug, Default)]
struct Made {
    number: usize,
    accepted: Vec<RunId>,
    unsure: Vec<Keyed>,
}

/// Returns the exit code: 1 if it was interrupted or could not cancel all runs.
pub async fn run(http: &Client, args: Args, json: bool, stop: CancellationToken) -> Result<u8, Failure> {
    let client = args.links.open(http.token())?;
    let (door, work) = (Door::Links(client.clone()), Work::new()?);
    door.connect().await?;
    let mut fdatasync = Disk::default();
    fdatasync.measure(&args.disk, BASE_LINE).await?;
    let (mut trials, mut made) = (Vec::new(), Made::default());
    let mut failed = None;
    while (trials.len() as u64) < args.trials && !stop.is_cancelled() {
        let bench = Bench { client: &client, door: &door, work: &work, args: &args };
        match bench.trial(&mut made).await {
            Ok(trial) => trials.push(trial),
            Err(failure) => {
                failed = Some(failure);
                break;
            }
        }
    }
    let withdrawn = withdraw::all(&door, made.accepted, made.unsure).await?;
    client.shutdown().await;
    if let Some(failure) = failed {
        return Err(failure);
    }
    let fdatasync = fdatasync.line();
    let times: Latencies =
        trials.iter().map(|trial| Duration::from_secs_f64(trial.without_submits_ms / 1000.0)).collect();
    let without_submits = times.summary();
    let medians = without_submits.zip(fdatasync.latency);
    let over_fdatasync = medians.and_then(|(times, sync)| ratio(times.p50_ms, sync.p50_ms));
    let left = withdrawn.left;
    let report = Report { trials, without_submits, fdatasync, over_fdatasync, withdrawn };
    if json {
        pretty(&report)?
    } else {
        show(&report)?
    }
    Ok(u8::from(stop.is_cancelled() || left > 0))
}

struct Bench<'a> {
    client: &'a raft_store::Client,
    door: &'a Door,
    work: &'a Work,
    args: &'a Args,
}

impl Bench<'_> {
    /// Takes the leader away while one client submits without a pause. The trial ends with the first submit
    /// accepted under the next leader.
    async fn trial(&self, made: &mut Made) -> Result<Trial, Failure> {
        let index = self.warm_up(made).await?;
        let (leader, term) = self.wait_until_recovered(index).await?;
        let ended = shell(&self.args.end, &leader);
        let ((), trial) = tokio::try_join!(ended, self.submits(&leader, term, made))?;
        if let Some(back) = &self.args.back {
            shell(back, &leader).await?;
        }
        Ok(trial)
    }

    /// Submits once to open the links. Returns the log index that every node must reach.
    async fn warm_up(&self, made: &mut Made) -> Result<LogIndex, Failure> {
        self.submit(made).await.map_err(|refused| self.door.failure(refused))?;
        let standings = self.client.standings();
        let furthest = standings.borrow().iter().map(|node| node.applied).max();
        Ok(furthest.unwrap_or_default())
    }

    /// Waits until all nodes have the same leader and have applied `index`. Returns the leader's name and the
    /// term.
    async fn wait_until_recovered(&self, index: LogIndex) -> Result<(String, u64), Failure> {
        let mut standings = self.client.standings();
        let whole = standings.wait_for(|nodes| {
            let first = nodes.first().and_then(|node| node.leader.clone());
            first.is_some() && nodes.iter().all(|node| node.leader == first && node.applied >= index)
        });
        let leader = match tokio::time::timeout(PATIENCE, whole).await {
            Ok(Ok(nodes)) => nodes.first().and_then(|node| node.leader.clone()),
            Ok(Err(_)) | Err(_) => None,
        };
        leader
            .map(|(term, name)| (name, term))
            .ok_or(Failure::Failover { what: "all nodes to have one leader" })
    }

    async fn submits(&self, leader: &str, term: u64, made: &mut Made) -> Result<Trial, Failure> {
        let (leaders, begun) = (self.client.leadership(), Instant::now());
        let (mut last, mut longest) = (begun, Duration::ZERO);
        let (mut accepted, unsure) = (0, made.unsure.len());
        while begun.elapsed() < PATIENCE {
            if self.submit(made).await.is_err() {
                continue;
            }
            let now = Instant::now();
            longest = longest.max(now - last);
            (last, accepted) = (now, accepted + 1);
            let present = leaders.borrow().clone();
            if let Some((_, next)) = present.leader.filter(|_| present.term > term) {
                return Ok(Trial {
                    leader: leader.to_owned(),
                    next: next.name,
                    without_submits_ms: longest.as_secs_f64() * 1000.0,
                    accepted,
                    unknown: made.unsure.len() - unsure,
                    terms: present.term - term,
                });
            }
        }
        Err(Failure::Failover { what: "another node to lead" })
    }

    async fn submit(&self, made: &mut Made) -> Result<(), super::door::Refused> {
        let keyed = self.work.keyed(0, made.number);
        made.number += 1;
        // Count it as unsure until it is answered, even if this future is dropped.
        made.unsure.push(keyed.clone());
        let done = self.door.submit(&keyed).await;
        if !matches!(&done, Err(refused) if refused.unsure) {
            made.unsure.pop();
        }
        made.accepted.push(done?);
        Ok(())
    }
}

async fn shell(command: &str, leader: &str) -> Result<(), Failure> {
    let status = tokio::process::Command::new("sh")
        .args(["-c", command])
        .env("TROUPE_LEADER", leader)
        .status()
        .await?;
    if status.success() {
        return Ok(());
    }
    Err(Failure::Hook { command: command.to_owned(), status: status.to_string() })
}

fn show(report: &Report) -> Result<(), Failure> {
    let columns =
        ["trials", "p50 ms", "p95 ms", "p99 ms", "max ms", "p50 over fdatasync", "unknown", "terms"];
    let of = |figure: fn(Summary) -> f64| shown(report.without_submits.map(figure));
    let unknown: usize = report.trials.iter().map(|trial| trial.unknown).sum();
    let terms: u64 = report.trials.iter().map(|trial| trial.terms).sum();
    let row = vec![
        report.trials.len().to_string(),
        of(|l| l.p50_ms),
        of(|l| l.p95_ms),
        of(|l| l.p99_ms),
        of(|l| l.max_ms),
        shown(report.over_fdatasync),
        unknown.to_string(),
        terms.to_string(),
    ];
    say("the longest time between two accepted submits, around each change of the leader");
    table(&columns, [row].into_iter())?;
    let Withdrawn { cancelled, left, seconds } = report.withdrawn;
    say(&format!("cancelled {cancelled} runs afterwards, in {seconds:.1} s"));
    if left > 0 {
        say(&format!("{left} runs could not be cancelled; `troupe runs --outcome open` lists them"));
    }
    Ok(())
}
