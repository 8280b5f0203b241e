//! `drill`: measures what it costs when nodes fail under load. Exit code 1: something was lost, duplicated or
//! wrong.

use std::process::ExitCode;

use chaos::drill::{Drill, What, run};
use chaos::once::times::{measure_mark, measure_restarts, measure_takeovers};
use chaos::queue::{self, MIN_JOBS};
use clap::Parser;

/// Kill leaders or nodes under load, repeatedly, and measure the cost.
#[derive(Debug, Parser)]
struct Args {
    #[command(subcommand)]
    mode: Mode,
    /// Print all figures as JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Mode {
    /// Kill the leader and start it again after a second.
    Leaders(Trials),
    /// Kill a node and start it again when its jobs run elsewhere.
    Nodes(Trials),
    /// Stop a node (SIGSTOP) and continue it when its jobs run elsewhere.
    Stills(Trials),
    /// Run short jobs of mixed priority under limits, with a preemption, a drain and two leader kills.
    Queue {
        /// Number of jobs, 40 to 10000.
        #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(MIN_JOBS as u64..=10_000))]
        jobs: u64,
    },
    /// Kill a follower and the leader in turn, and measure when a job that has just begun runs again.
    Takeovers {
        /// Number of deaths of each, 1 to 1000.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=1000))]
        trials: u64,
    },
    /// Restart a node for 25 seconds, and report whether it keeps an old job.
    Restarts {
        /// Seconds for which the job runs before the first restart, 1 to 3600.
        #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..=3600))]
        age_seconds: u64,
    },
    /// Run a job with and without a secret in its second step, and measure what the mark adds.
    Mark {
        /// Number of runs of each, 1 to 10. With more, the cluster would take the pushes for a loop, and hold them.
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=10))]
        pairs: u64,
    },
}

#[derive(Debug, clap::Args)]
struct Trials {
    /// Number of repetitions, 1 to 1000.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=1000))]
    trials: u64,
    /// Lease of the leader in milliseconds, 1500 to 600000. A node's lease is two thirds of it.
    #[arg(long, default_value_t = 15_000, value_parser = clap::value_parser!(u64).range(1500..=600_000))]
    lease_ms: u64,
}

fn main() -> std::io::Result<ExitCode> {
    let Args { mode, json } = Args::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let repeat = |what, Trials { trials, lease_ms }| {
        let drill = runtime.block_on(run(what, trials as usize, lease_ms));
        print(&drill, json, tell).map(|()| drill.all_passed())
    };
    let passed = match mode {
        Mode::Leaders(trials) => repeat(What::Leaders, trials)?,
        Mode::Nodes(trials) => repeat(What::Nodes, trials)?,
        Mode::Stills(trials) => repeat(What::Stills, trials)?,
        Mode::Queue { jobs } => {
            let report = runtime.block_on(queue::run(jobs as usize));
            print(&report, json, |report| print!("{report}"))?;
            report.all_passed()
        }
        Mode::Takeovers { trials } => {
            let takeovers = runtime.block_on(measure_takeovers(trials as usize));
            print(&takeovers, json, |takeovers| print!("{takeovers}"))?;
            true
        }
        Mode::Restarts { age_seconds } => {
            let restarts = runtime.block_on(measure_restarts(age_seconds));
            print(&restarts, json, |restarts| print!("{restarts}"))?;
            true
        }
        Mode::Mark { pairs } => {
            let cost = runtime.block_on(measure_mark(pairs as usize));
            print(&cost, json, |cost| print!("{cost}"))?;
            true
        }
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn print<T: serde::Serialize>(figures: &T, json: bool, as_text: fn(&T)) -> std::io::Result<()> {
    if json {
        println!("{}", serde_json::to_string_pretty(figures)?);
    } else {
        as_text(figures);
    }
    Ok(())
}

fn tell(drill: &Drill) {
    let Drill { what, lease_ms, trials, jobs, attempts_again, .. } = drill;
    println!("{what:?}: {} times, {jobs} jobs, lease {lease_ms} ms", trials.len());
    println!("builds running at those moments: {}", trials.iter().map(|trial| trial.builds).sum::<usize>());
    println!("attempts beyond the first of each job: {attempts_again}");
    spread(
        "ms until the start of the next container placed afterwards",
        trials.iter().filter_map(|t| t.next_start_ms),
    );
    spread("ms until all jobs of the node ran again", trials.iter().filter_map(|t| t.all_again_ms));
    println!("refused reports: {}", drill.refused_reports);
    for (what, found) in [("wrong attempts", &drill.wrong_attempts), ("not succeeded", &drill.not_succeeded)]
    {
        println!("{what}: {}", found.len());
        found.iter().for_each(|found| println!("  {found}"));
    }
    println!("containers of the same job that ran at the same time: {:?}", drill.overlaps);
}

fn spread(what: &str, values: impl Iterator<Item = u64>) {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    if let (Some(middle), Some(most)) = (values.get(values.len() / 2), values.last()) {
        println!("{what}: p50 {middle}, max {most}");
    }
}
