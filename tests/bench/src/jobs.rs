//! `troupe-bench jobs`: compares whole jobs with `docker run --rm IMAGE true`, in alternating rounds.

use std::time::Duration;

use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::docker;
use super::error::Error;
use super::options::{NumberList, parse_list};
use super::phases::{self, TimedJob};
use super::rounds::{Measurements, split_into_rounds};
use super::statistics::{Latencies, Summary, format_figure, per_second, ratio};
use api::dto::{NodeView, Submit};
use api::operations::nodes::ListNodes;
use client::{Client, Failure, output, table};

const MAX_AT_ONCE: usize = 64;
/// Maximum number of failure reasons to print. Further failures are only counted.
const MAX_REASONS: usize = 5;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Image for the jobs; it must have `true` and a shell.
    #[arg(long)]
    image: String,
    /// Number of jobs to run at once, 1 to 64; each number in the list is one stage.
    #[arg(long, default_value = "1,8", value_parser = |text: &str| parse_list(text, 1, MAX_AT_ONCE))]
    at_once: NumberList,
    /// Jobs of each kind in each stage, 1 to 1000 [default: 3 times --at-once, at least 10].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,
    /// Rounds that the jobs are split into, 1 to 100; the two kinds take turns to go first.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// CPU for each job, in thousandths of a core. A job gets no more than this, so a low value makes it
    /// slow.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    cpu_millis: u32,
    /// Memory for each job, in MiB.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    memory_mib: u32,
    /// Wait this many milliseconds before each job of both kinds, so that nodes can start warm containers. The jobs
    /// per second then say nothing.
    #[arg(long, default_value_t = 0)]
    pause_ms: u32,
    /// Program to compare with.
    #[arg(long, default_value = "docker")]
    docker: String,
}

#[derive(Debug, Serialize)]
struct Report {
    image: String,
    /// Number of benchmark jobs that an idle cluster can run at once.
    room: usize,
    stages: Vec<Stage>,
}

#[derive(Debug, Serialize)]
struct Stage {
    at_once: usize,
    rounds: usize,
    docker: JobStatistics,
    troupe: JobStatistics,
    /// Troupe's median latency divided by docker's.
    p50_ratio: Option<f64>,
    /// Troupe's 95th percentile latency divided by docker's.
    p95_ratio: Option<f64>,
    /// Troupe's jobs per second divided by docker's.
    throughput_ratio: Option<f64>,
    /// Time until a submit is answered.
    answered: Option<Summary>,
    /// How long each phase of Troupe's jobs took, in order.
    phases: Vec<Phase>,
}

#[derive(Debug, Serialize)]
struct JobStatistics {
    succeeded: usize,
    failed: usize,
    /// The reasons of the first few failures.
    reasons: Vec<String>,
    /// Latency of successful jobs.
    latency: Option<Summary>,
    seconds: f64,
    /// Throughput, counting only successful jobs.
    jobs_per_second: f64,
}

#[derive(Debug, Serialize)]
struct Phase {
    phase: &'static str,
    latency: Option<Summary>,
}

/// Runs all stages and prints the report. Returns exit code 1 if a job failed or the user interrupted.
pub async fn run(client: &Client, args: Args, json: bool, stop: CancellationToken) -> Result<u8, Failure> {
    let work = Submit {
        name: "troupe-bench jobs".to_owned(),
        image: args.image.clone(),
        script: "true".to_owned(),
        env: std::collections::BTreeMap::new(),
        labels: Vec::new(),
        cpu_millis: args.cpu_millis,
        memory_mib: args.memory_mib,
        priority: 0,
        timeout_seconds: 600,
        ..Submit::default()
    };
    let mut report =
        Report { image: args.image.clone(), room: capacity(client, &args).await?, stages: Vec::new() };
    let max = args.at_once.0.iter().max().copied().unwrap_or_default();
    if max > report.room {
        output::notice(&format!(
            "{max} jobs at once, and the nodes have room for {}: the others wait",
            report.room
        ));
    }
    // Warm up with one untimed docker run and one untimed job, to pull the image and fill caches.
    docker::run(&args.docker, &args.image)
        .await
        .map_err(|why| Error::WarmUpFailed { kind: "docker run", why })?;
    phases::run(client, &work).await.map_err(|why| Error::WarmUpFailed { kind: "job", why })?;
    for at_once in &args.at_once.0 {
        if stop.is_cancelled() {
            break;
        }
        report.stages.push(measure(client, &args, &work, *at_once, &stop).await?);
    }
    if json {
        output::print_json(&report)?
    } else {
        print_report(&report)?
    }
    let failed = report.stages.iter().any(|stage| stage.docker.failed + stage.troupe.failed > 0);
    Ok(u8::from(failed || stop.is_cancelled()))
}

/// Returns how many jobs with the requested CPU and memory the cluster can run at once.
async fn capacity(client: &Client, args: &Args) -> Result<usize, Failure> {
    let nodes = client.get(&ListNodes {}).await?;
    let fit = |node: &NodeView| {
        let cpu = node.cpu_millis / args.cpu_millis;
        u32::from(node.slots).min(cpu).min(node.memory_mib / args.memory_mib) as usize
    };
    Ok(nodes.items.iter().filter(|node| !node.drain && !node.lost).map(fit).sum())
}

async fn measure(
    client: &Client,
    args: &Args,
    work: &Submit,
    at_once: usize,
    stop: &CancellationToken,
) -> Result<Stage, Failure> {
    let jobs = args.jobs.map_or_else(|| (3 * at_once).max(10), |jobs| jobs as usize);
    let sizes = split_into_rounds(jobs, args.rounds as usize);
    let mut docker_runs = Measurements::default();
    let mut troupe_jobs = Measurements::default();
    let mut turn = 0;
    let pause = Duration::from_millis(args.pause_ms.into());
    for (round, size) in sizes.iter().enumerate() {
        for second in [false, true] {
            if stop.is_cancelled() {
                break;
            }
            if second == (round % 2 == 0) {
                let one = || {
                    turn += 1;
                    let client = client.pinned_to(turn);
                    after(pause, async move { phases::run(&client, work).await })
                };
                troupe_jobs.round(*size, at_once, one).await;
            } else {
                docker_runs
                    .round(*size, at_once, || after(pause, docker::run(&args.docker, &args.image)))
                    .await;
            }
        }
    }
    let timed: Vec<&TimedJob> = troupe_jobs.results.iter().flatten().collect();
    let answered: Latencies = timed.iter().map(|timed| timed.answered).collect();
    let phases = fetch_phases(client, &timed).await?;
    let docker = JobStatistics::from_measurements(docker_runs);
    let troupe = JobStatistics::from_measurements(Measurements {
        elapsed: troupe_jobs.elapsed,
        results: troupe_jobs.results.into_iter().map(|one| one.map(|timed| timed.latency)).collect(),
    });
    let latency = |figure: fn(Summary) -> f64| {
        let (troupe, docker) = troupe.latency.zip(docker.latency)?;
        ratio(figure(troupe), figure(docker))
    };
    Ok(Stage {
        at_once,
        rounds: sizes.len(),
        p50_ratio: latency(|l| l.p50_ms),
        p95_ratio: latency(|l| l.p95_ms),
        throughput_ratio: ratio(troupe.jobs_per_second, docker.jobs_per_second),
        docker,
        troupe,
        answered: answered.summary(),
        phases,
    })
}

async fn after<T>(pause: Duration, work: impl Future<Output = T>) -> T {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    work.await
}

/// Fetches the jobs' phase timings and summarises each phase. Called after the timed rounds, so that these
/// requests do not skew the results.
async fn fetch_phases(client: &Client, timed: &[&TimedJob]) -> Result<Vec<Phase>, Failure> {
    let mut all = phases::PHASE_NAMES.map(|_| Latencies::default());
    for one in timed {
        for (phase, latency) in phases::fetch_durations(client, one).await?.into_iter().enumerate() {
            all[phase].merge(latency.into_iter().collect());
        }
    }
    let phase = |(phase, latencies): (&'static str, Latencies)| Phase { phase, latency: latencies.summary() };
    Ok(phases::PHASE_NAMES.into_iter().zip(all).map(phase).collect())
}

impl JobStatistics {
    fn from_measurements(side: Measurements<Result<Duration, String>>) -> Self {
        let mut latencies = Latencies::default();
        let mut reasons = Vec::new();
        let mut failed = 0;
        for result in side.results {
            match result {
                Ok(latency) => latencies.push(latency),
                Err(why) => {
                    failed += 1;
                    if reasons.len() < MAX_REASONS {
                        reasons.push(why);
                    }
                }
            }
        }
        Self {
            succeeded: latencies.count(),
            failed,
            reasons,
            seconds: side.elapsed.as_secs_f64(),
            jobs_per_second: per_second(latencies.count(), side.elapsed),
            latency: latencies.summary(),
        }
    }
}

fn print_report(report: &Report) -> Result<(), Failure> {
    let columns =
        ["at once", "kind", "succeeded", "failed", "p50 ms", "p95 ms", "p99 ms", "max ms", "jobs/s"];
    table::print(&columns, report.stages.iter().flat_map(comparison_rows))?;
    let columns = ["at once", "phase of a job", "p50 ms", "p95 ms", "max ms"];
    table::print(&columns, report.stages.iter().flat_map(phase_rows))?;
    for stage in &report.stages {
        for (kind, of) in [("docker run", &stage.docker), ("job", &stage.troupe)] {
            for why in &of.reasons {
                output::notice(&format!("a {kind} failed: {why}"));
            }
        }
    }
    Ok(())
}

/// Returns a stage's table rows: docker's figures, Troupe's figures, and their ratios.
fn comparison_rows(stage: &Stage) -> Vec<Vec<String>> {
    let row = |name: &str, kind: &JobStatistics| {
        let of = |figure: fn(Summary) -> f64| format_figure(kind.latency.map(figure));
        let mut row = vec![stage.at_once.to_string(), name.to_owned()];
        row.extend([kind.succeeded.to_string(), kind.failed.to_string()]);
        row.extend([of(|l| l.p50_ms), of(|l| l.p95_ms), of(|l| l.p99_ms), of(|l| l.max_ms)]);
        row.push(format_figure(Some(kind.jobs_per_second)));
        row
    };
    let ratios = ["-", "-", &format_figure(stage.p50_ratio), &format_figure(stage.p95_ratio), "-", "-"]
        .map(str::to_owned);
    let mut over = vec![stage.at_once.to_string(), "troupe / docker".to_owned()];
    over.extend(ratios);
    over.push(format_figure(stage.throughput_ratio));
    vec![row("docker run", &stage.docker), row("troupe", &stage.troupe), over]
}

fn phase_rows(stage: &Stage) -> Vec<Vec<String>> {
    let row = |name: &str, latency: Option<Summary>| {
        let of = |figure: fn(Summary) -> f64| format_figure(latency.map(figure));
        vec![stage.at_once.to_string(), name.to_owned(), of(|l| l.p50_ms), of(|l| l.p95_ms), of(|l| l.max_ms)]
    };
    let mut rows = vec![row("sent to answered (within what follows)", stage.answered)];
    rows.extend(stage.phases.iter().map(|phase| row(phase.phase, phase.latency)));
    rows
}
