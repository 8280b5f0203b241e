//! `troupe bench submit`: measures stages of submits. Each stage has an fdatasync baseline before and after
//! it, and its runs are cancelled at the end.
//!
//! Must not depend on how a submit is sent or a histogram is read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::super::table::{pretty, say, table};
use super::super::{Client, Failure};
use super::disk::{Disk, Line, RECORD_BYTES};
use super::door::{Door, Links};
use super::figures::{Summary, per_second, ratio, shown};
use super::load::{self, Done, Stage};
use super::options::{List, list};
use super::scrape;
use super::withdraw::{self, Withdrawn};
use super::work::Work;

const MOST_CLIENTS: usize = 4096;
/// Length of the baseline's measurement, before each stage and again after it.
const BASE_LINE: Duration = Duration::from_secs(1);
/// Number of open files needed besides the clients' connections.
const OTHER_FILES: u64 = 128;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    links: Option<Links>,
    /// Submit over the HTTP API instead. Each client has its own connection, and clients are spread over the
    /// addresses of --addr. A node accepts at most http.max_connections_per_address from one machine.
    #[arg(long, conflicts_with = "Links", required_unless_present = "nodes")]
    http: bool,
    /// Number of clients, 1 to 4096; each number in the list is one stage.
    #[arg(long, default_value = "1,64,1024", value_parser = |text: &str| list(text, 1, MOST_CLIENTS))]
    clients: List,
    /// Length of each stage in seconds, 1 to 300.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=300))]
    seconds: u64,
    /// Maximum number of submits in each stage. Over HTTP, keep it below queue.max_open_jobs, or nodes refuse
    /// the rest.
    #[arg(long, default_value_t = 90_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    max: u64,
    /// Directory for the baseline's file; use the disk that holds the nodes' logs.
    #[arg(long, default_value = ".")]
    disk: PathBuf,
    /// URL of a node's metrics, such as http://127.0.0.1:7072/metrics; separate several with commas.
    #[arg(long, value_delimiter = ',')]
    metrics: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    /// `links` or `http`.
    through: &'static str,
    /// Directory of the baseline's file.
    disk: PathBuf,
    record_bytes: usize,
    stages: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    clients: usize,
    /// Number of submits that were answered or given up.
    submits: usize,
    accepted: usize,
    errors: BTreeMap<String, usize>,
    seconds: f64,
    submits_per_second: f64,
    latency: Option<Summary>,
    /// Measured just before and just after the stage, on this machine.
    fdatasync: Line,
    /// Submits per second divided by the syncs per second of a single writer.
    submits_per_fdatasync: Option<f64>,
    /// The median latency divided by the median of a sync.
    latency_over_fdatasync: Option<f64>,
    /// CPU time of this command in seconds. It may share the machine with the nodes.
    client_cpu_seconds: f64,
    /// One entry for each node in --metrics.
    nodes: Vec<Node>,
    withdrawn: Withdrawn,
}

#[derive(Debug, Serialize)]
struct Node {
    metrics: String,
    changes: Vec<scrape::Change>,
}

/// Returns the exit code: 1 if anything failed or it was interrupted.
pub async fn run(client: &Client, args: Args, json: bool, stop: CancellationToken) -> Result<u8, Failure> {
    let most = args.clients.0.iter().max().copied().unwrap_or_default();
    allow_open_files(most as u64 + OTHER_FILES)?;
    let disk = args.disk.canonicalize().map_err(|source| Failure::Disk { dir: args.disk.clone(), source })?;
    let work = Work::new()?;
    let door = match &args.links {
        Some(links) => Door::Links(links.open(client.token())?),
        None => Door::Http(client.clone()),
    };
    let mut report = Report { through: door.name(), disk, record_bytes: RECORD_BYTES, stages: Vec::new() };
    for (number, clients) in args.clients.0.iter().copied().enumerate() {
        if stop.is_cancelled() {
            break;
        }
        let length = Duration::from_secs(args.seconds);
        let stage = Stage { number, clients, length, most: args.max as usize };
        report.stages.push(measure(&door, &work, stage, &args.metrics, &report.disk, &stop).await?);
    }
    if json {
        pretty(&report)?
    } else {
        show(&report)?
    }
    Ok(u8::from(stop.is_cancelled() || report.stages.iter().any(Row::went_wrong)))
}

async fn measure(
    door: &Door,
    work: &Work,
    stage: Stage,
    metrics: &[String],
    dir: &std::path::Path,
    stop: &CancellationToken,
) -> Result<Row, Failure> {
    let mut fdatasync = Disk::default();
    fdatasync.measure(dir, BASE_LINE).await?;
    let before = scrapes(metrics).await?;
    let cpu = cpu_time();
    let done = load::run(door, work, stage, stop).await?;
    let client_cpu = cpu_time().saturating_sub(cpu);
    // Withdraw the runs before reporting errors from the metrics or the disk.
    let after = scrapes(metrics).await;
    let measured = fdatasync.measure(dir, BASE_LINE).await;
    let Done { elapsed, latencies, accepted, unsure, errors } = done;
    let count = accepted.len();
    let withdrawn = withdraw::all(door, accepted, unsure).await?;
    measured?;
    let fdatasync = fdatasync.line();
    let nodes = metrics.iter().zip(after?).zip(before);
    let nodes = nodes
        .map(|((url, after), before)| Node { metrics: url.clone(), changes: after.since(&before) })
        .collect();
    let (rate, latency) = (per_second(count, elapsed), latencies.summary());
    let medians = latency.zip(fdatasync.latency);
    Ok(Row {
        clients: stage.clients,
        submits: count + errors.values().sum::<usize>(),
        accepted: count,
        errors,
        seconds: elapsed.as_secs_f64(),
        submits_per_second: rate,
        latency,
        submits_per_fdatasync: ratio(rate, fdatasync.per_second),
        latency_over_fdatasync: medians.and_then(|(submit, sync)| ratio(submit.p50_ms, sync.p50_ms)),
        fdatasync,
        client_cpu_seconds: client_cpu.as_secs_f64(),
        nodes,
        withdrawn,
    })
}

async fn scrapes(urls: &[String]) -> Result<Vec<scrape::Samples>, Failure> {
    futures::future::try_join_all(urls.iter().map(|url| scrape::fetch(url))).await
}

/// Raises the limit of open files if needed: each client's connection is one.
fn allow_open_files(wanted: u64) -> Result<(), Failure> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let enough = |limit: Option<u64>| limit.is_none_or(|limit| limit >= wanted);
    if enough(limit.current) {
        return Ok(());
    }
    let raised = Rlimit { current: limit.maximum, ..limit };
    if enough(limit.maximum) && setrlimit(Resource::Nofile, raised).is_ok() {
        return Ok(());
    }
    Err(Failure::OpenFiles { wanted, allowed: limit.maximum.unwrap_or(u64::MAX) })
}

fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl Row {
    /// True if a submit was not accepted, or a run is still in the queue.
    fn went_wrong(&self) -> bool {
        !self.errors.is_empty() || self.withdrawn.left > 0
    }
}

fn show(report: &Report) -> Result<(), Failure> {
    let (bytes, dir) = (report.record_bytes, report.disk.display());
    say(&format!("baseline: {bytes} bytes appended to a file in {dir} and synced (fdatasync), one by one"));
    let columns = ["clients", "submits", "errors", "submits/s", "p50 ms", "p95 ms", "p99 ms", "max ms"];
    table(&columns, report.stages.iter().map(latencies))?;
    let columns =
        ["clients", "fdatasyncs/s", "fdatasync p50 ms", "submits per fdatasync", "p50 over fdatasync"];
    table(&columns, report.stages.iter().map(ratios))?;
    for stage in report.stages.iter().filter(|stage| !stage.nodes.is_empty()) {
        say(&format!(
            "{} clients: what each node counted, as count x mean; this command used {:.1} s of CPU time",
            stage.clients, stage.client_cpu_seconds
        ));
        let nodes = stage.nodes.iter().map(|node| place(&node.metrics));
        let columns: Vec<&str> = ["counted"].into_iter().chain(nodes).collect();
        table(&columns, counted(&stage.nodes))?;
    }
    for stage in &report.stages {
        let Withdrawn { cancelled, left, seconds } = stage.withdrawn;
        say(&format!("{} clients: cancelled {cancelled} runs afterwards, in {seconds:.1} s", stage.clients));
        if left > 0 {
            say(&format!("{left} runs could not be cancelled; `troupe runs --outcome open` lists them"));
        }
    }
    Ok(())
}

/// Returns the host and port of a URL.
fn place(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(place, _)| place)
}

fn latencies(stage: &Row) -> Vec<String> {
    let errors: Vec<_> = stage.errors.iter().map(|(error, count)| format!("{count} x {error}")).collect();
    let mut row = vec![
        stage.clients.to_string(),
        stage.submits.to_string(),
        if errors.is_empty() { "0".to_owned() } else { errors.join(", ") },
        shown(Some(stage.submits_per_second)),
    ];
    let of = |figure: fn(Summary) -> f64| shown(stage.latency.map(figure));
    row.extend([of(|l| l.p50_ms), of(|l| l.p95_ms), of(|l| l.p99_ms), of(|l| l.max_ms)]);
    row
}

fn ratios(stage: &Row) -> Vec<String> {
    vec![
        stage.clients.to_string(),
        shown(Some(stage.fdatasync.per_second)),
        shown(stage.fdatasync.latency.map(|latency| latency.p50_ms)),
        shown(stage.submits_per_fdatasync),
        shown(stage.latency_over_fdatasync),
    ]
}

/// Returns one row for each series that changed, with one column for each node and times in milliseconds.
fn counted(nodes: &[Node]) -> impl Iterator<Item = Vec<String>> {
    let all = nodes.iter().flat_map(|node| node.changes.iter().map(|change| change.series.as_str()));
    let series: BTreeSet<&str> = all.collect();
    series.into_iter().map(|series| {
        let of = |node: &Node| {
            node.changes.iter().find(|change| change.series == series).map_or("-".to_owned(), cell)
        };
        [series.to_owned()].into_iter().chain(nodes.iter().map(of)).collect()
    })
}

fn cell(change: &scrape::Change) -> String {
    // The mean of a histogram in seconds is shown in milliseconds; a counter in seconds is a sum and stays.
    let (unit, scale) = if change.series.contains("_seconds") { (" ms", 1000.0) } else { ("", 1.0) };
    match change.mean {
        Some(mean) => format!("{} x {}{unit}", change.count, shown(Some(mean * scale))),
        None => shown(Some(change.count)),
    }
}
