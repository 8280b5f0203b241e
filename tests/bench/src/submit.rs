//! `troupe-bench submit`: measures stages of submits. Each stage has an fdatasync baseline before and after
//! it, and its runs are cancelled at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use hyper::Version;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::cleanup::{self, CleanupReport};
use super::disk::{DiskBaseline, DiskProbe, RECORD_BYTES};
use super::error::Error;
use super::load::{self, Stage, StageResult};
use super::options::{NumberList, parse_list};
use super::scrape;
use super::statistics::{Summary, format_figure, per_second, ratio};
use super::submitter::{Links, Submitter};
use super::workload::Workload;
use client::{Client, Failure, output, table};

const MAX_CLIENTS: usize = 4096;
/// How long the fdatasync baseline is measured, both before and after each stage.
const BASELINE_DURATION: Duration = Duration::from_secs(1);
/// File descriptors to allow for in addition to the clients' connections.
const RESERVED_FILES: u64 = 128;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    links: Option<Links>,
    /// Submit over the HTTP API instead. Each client has its own connection, and clients are spread over the
    /// addresses of --addr. A node accepts at most http.max_connections_per_address from one machine.
    #[arg(long, conflicts_with = "Links", required_unless_present = "nodes")]
    http: bool,
    /// With --http: use HTTP/2 instead of HTTP/1.1, and let the clients share 8 connections. Not for HTTPS.
    #[arg(long, conflicts_with = "Links")]
    http2: bool,
    /// Number of clients, 1 to 4096; each number in the list is one stage.
    #[arg(long, default_value = "1,64,1024", value_parser = |text: &str| parse_list(text, 1, MAX_CLIENTS))]
    clients: NumberList,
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
    /// How the submits were sent: `links` (the cluster port), `http` (HTTP/1.1) or `http2`.
    through: &'static str,
    /// Directory in which the fdatasync baseline was measured.
    disk: PathBuf,
    record_bytes: usize,
    stages: Vec<StageReport>,
}

#[derive(Debug, Serialize)]
struct StageReport {
    clients: usize,
    /// Number of submits that were sent, whether accepted or not.
    submits: usize,
    accepted: usize,
    errors: BTreeMap<String, usize>,
    seconds: f64,
    submits_per_second: f64,
    latency: Option<Summary>,
    /// The disk baseline of this machine, measured just before and just after the stage.
    fdatasync: DiskBaseline,
    /// Submits per second divided by the syncs per second of a single writer.
    submits_per_fdatasync: Option<f64>,
    /// The median submit latency divided by the median fdatasync latency.
    latency_over_fdatasync: Option<f64>,
    /// CPU time that the benchmark itself used. It matters when the nodes run on the same machine.
    client_cpu_seconds: f64,
    /// Metric changes during the stage, one entry for each URL in `--metrics`.
    nodes: Vec<NodeMetrics>,
    withdrawn: CleanupReport,
}

#[derive(Debug, Serialize)]
struct NodeMetrics {
    metrics: String,
    changes: Vec<scrape::MetricChange>,
}

/// Runs all stages and prints the report. Returns exit code 1 if a submit or cancel failed, or the user
/// interrupted.
pub async fn run(client: &Client, args: Args, json: bool, stop: CancellationToken) -> Result<u8, Failure> {
    let max = args.clients.0.iter().max().copied().unwrap_or_default();
    raise_open_file_limit(max as u64 + RESERVED_FILES)?;
    let disk = args.disk.canonicalize().map_err(|source| Error::Disk { dir: args.disk.clone(), source })?;
    let work = Workload::new()?;
    let submitter = match &args.links {
        Some(links) => Submitter::Links(links.open(client.token())?),
        None if args.http2 => Submitter::Http(client.clone(), Version::HTTP_2),
        None => Submitter::Http(client.clone(), Version::HTTP_11),
    };
    let mut report =
        Report { through: submitter.name(), disk, record_bytes: RECORD_BYTES, stages: Vec::new() };
    for (number, clients) in args.clients.0.iter().copied().enumerate() {
        if stop.is_cancelled() {
            break;
        }
        let length = Duration::from_secs(args.seconds);
        let stage = Stage { number, clients, length, max: args.max as usize };
        report.stages.push(measure(&submitter, &work, stage, &args.metrics, &report.disk, &stop).await?);
    }
    if json {
        output::print_json(&report)?
    } else {
        print_report(&report)?
    }
    Ok(u8::from(stop.is_cancelled() || report.stages.iter().any(StageReport::has_errors)))
}

async fn measure(
    submitter: &Submitter,
    work: &Workload,
    stage: Stage,
    metrics: &[String],
    dir: &std::path::Path,
    stop: &CancellationToken,
) -> Result<StageReport, Failure> {
    let mut fdatasync = DiskProbe::default();
    fdatasync.measure(dir, BASELINE_DURATION).await?;
    let before = scrape_all(metrics).await?;
    let cpu = cpu_time();
    let done = load::run(submitter, work, stage, stop).await?;
    let client_cpu = cpu_time().saturating_sub(cpu);
    // Hold back errors from the scrape and the disk probe until the runs have been cancelled.
    let after = scrape_all(metrics).await;
    let measured = fdatasync.measure(dir, BASELINE_DURATION).await;
    let StageResult { elapsed, latencies, accepted, outcome_unknown, errors } = done;
    let count = accepted.len();
    let withdrawn = cleanup::cancel_all(submitter, accepted, outcome_unknown).await?;
    measured?;
    let fdatasync = fdatasync.into_baseline();
    let nodes = metrics.iter().zip(after?).zip(before);
    let nodes = nodes
        .map(|((url, after), before)| NodeMetrics { metrics: url.clone(), changes: after.since(&before) })
        .collect();
    let rate = per_second(count, elapsed);
    let latency = latencies.summary();
    let medians = latency.zip(fdatasync.latency);
    Ok(StageReport {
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

async fn scrape_all(urls: &[String]) -> Result<Vec<scrape::Samples>, Failure> {
    futures::future::try_join_all(urls.iter().map(|url| scrape::fetch(url))).await
}

/// Raises the open file limit if it is below `wanted`. Each client's connection needs a file descriptor.
fn raise_open_file_limit(wanted: u64) -> Result<(), Failure> {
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
    Err(Error::OpenFileLimit { wanted, allowed: limit.maximum.unwrap_or(u64::MAX) }.into())
}

fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl StageReport {
    /// True if a submit was not accepted, or a run is still in the queue.
    fn has_errors(&self) -> bool {
        !self.errors.is_empty() || self.withdrawn.left > 0
    }
}

fn print_report(report: &Report) -> Result<(), Failure> {
    let bytes = report.record_bytes;
    let dir = report.disk.display();
    output::notice(&format!(
        "baseline: {bytes} bytes appended to a file in {dir} and synced (fdatasync), one by one"
    ));
    let columns = ["clients", "submits", "errors", "submits/s", "p50 ms", "p95 ms", "p99 ms", "max ms"];
    table::print(&columns, report.stages.iter().map(latency_row))?;
    let columns =
        ["clients", "fdatasyncs/s", "fdatasync p50 ms", "submits per fdatasync", "p50 over fdatasync"];
    table::print(&columns, report.stages.iter().map(ratio_row))?;
    for stage in report.stages.iter().filter(|stage| !stage.nodes.is_empty()) {
        output::notice(&format!(
            "{} clients: what each node counted, as count x mean; this command used {:.1} s of CPU time",
            stage.clients, stage.client_cpu_seconds
        ));
        let nodes = stage.nodes.iter().map(|node| host_and_port(&node.metrics));
        let columns: Vec<&str> = ["counted"].into_iter().chain(nodes).collect();
        table::print(&columns, metric_rows(&stage.nodes))?;
    }
    for stage in &report.stages {
        let CleanupReport { cancelled, left, seconds } = stage.withdrawn;
        output::notice(&format!(
            "{} clients: cancelled {cancelled} runs afterwards, in {seconds:.1} s",
            stage.clients
        ));
        if left > 0 {
            output::notice(&format!(
                "{left} runs could not be cancelled; `troupe runs --outcome open` lists them"
            ));
        }
    }
    Ok(())
}

fn host_and_port(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(place, _)| place)
}

fn latency_row(stage: &StageReport) -> Vec<String> {
    let errors: Vec<_> = stage.errors.iter().map(|(error, count)| format!("{count} x {error}")).collect();
    let mut row = vec![
        stage.clients.to_string(),
        stage.submits.to_string(),
        if errors.is_empty() { "0".to_owned() } else { errors.join(", ") },
        format_figure(Some(stage.submits_per_second)),
    ];
    let of = |figure: fn(Summary) -> f64| format_figure(stage.latency.map(figure));
    row.extend([of(|l| l.p50_ms), of(|l| l.p95_ms), of(|l| l.p99_ms), of(|l| l.max_ms)]);
    row
}

fn ratio_row(stage: &StageReport) -> Vec<String> {
    vec![
        stage.clients.to_string(),
        format_figure(Some(stage.fdatasync.per_second)),
        format_figure(stage.fdatasync.latency.map(|latency| latency.p50_ms)),
        format_figure(stage.submits_per_fdatasync),
        format_figure(stage.latency_over_fdatasync),
    ]
}

/// Returns one row for each series that changed, with one column for each node and times in milliseconds.
fn metric_rows(nodes: &[NodeMetrics]) -> impl Iterator<Item = Vec<String>> {
    let all = nodes.iter().flat_map(|node| node.changes.iter().map(|change| change.series.as_str()));
    let series: BTreeSet<&str> = all.collect();
    series.into_iter().map(|series| {
        let of = |node: &NodeMetrics| {
            node.changes.iter().find(|change| change.series == series).map_or("-".to_owned(), format_change)
        };
        [series.to_owned()].into_iter().chain(nodes.iter().map(of)).collect()
    })
}

fn format_change(change: &scrape::MetricChange) -> String {
    // Show a histogram's mean in milliseconds if the metric is in seconds. Counters are not converted.
    let (unit, scale) = if change.series.contains("_seconds") { (" ms", 1000.0) } else { ("", 1.0) };
    match change.mean {
        Some(mean) => format!("{} x {}{unit}", change.count, format_figure(Some(mean * scale))),
        None => format_figure(Some(change.count)),
    }
}
