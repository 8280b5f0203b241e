//! `chaos`: runs one seed after another until the time is over or a guarantee is violated.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chaos::faults::{Class, LONGEST};
use chaos::report::{Conclusion, Report, Round, write_round};
use chaos::round::{Settings, run};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

/// Run real nodes with real containers, inject faults chosen by a seed, and report violated guarantees. Exit
/// code 0: every guarantee held. 1: one was violated. 3: a class of faults had no effect, so the run proves
/// nothing about it.
#[derive(Debug, Parser)]
struct Args {
    /// Total time in minutes. The last seed always runs to its end.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// The first seed. Each further seed is one higher.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Maximum number of seeds.
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true)]
    seeds: u64,
    /// Duration of the faults for each seed in seconds, 15 to 3600.
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(15..=3600))]
    seconds: u64,
    /// Number of peers, 3 to 7.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=7))]
    nodes: u64,
    /// Number of workers besides them, 0 to 7.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=7))]
    workers: u64,
    /// Number of simulated users, 1 to 100.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=100))]
    people: u64,
    /// Inject only these faults (default: all).
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Class>,
    /// Directory for the report and its diagrams. Also stores the history and logs of failed seeds.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
}

fn main() -> std::io::Result<ExitCode> {
    let args = Args::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            conclusion = all(&args) => Ok(ExitCode::from(conclusion? as u8)),
            // Dropping the running future removes its processes and containers.
            () = stop_requested() => Ok(ExitCode::from(130)),
        }
    })
}

async fn stop_requested() {
    let mut terminated = signal(SignalKind::terminate()).expect("signals can be heard");
    let mut interrupted = signal(SignalKind::interrupt()).expect("signals can be heard");
    tokio::select! {
        _ = terminated.recv() => {}
        _ = interrupted.recv() => {}
    }
}

async fn all(args: &Args) -> std::io::Result<Conclusion> {
    let classes = if args.faults.is_empty() { Class::ALL.to_vec() } else { args.faults.clone() };
    let mut report = Report::new(&classes);
    let length = Duration::from_secs(args.seconds).max(LONGEST);
    let began = Instant::now();
    let time = Duration::from_secs(args.minutes * 60);
    for seed in (args.seed..).take(usize::try_from(args.seeds).unwrap_or(usize::MAX)) {
        if began.elapsed() >= time {
            break;
        }
        let out = args.out.join(format!("seed-{seed}"));
        let settings = Settings {
            seed,
            nodes: args.nodes as usize,
            workers: args.workers as usize,
            length,
            classes: classes.clone(),
            people: args.people,
            keep: Some(out.clone()),
        };
        let ended = run(&settings).await;
        write_round(&ended, &out)?;
        let round = Round::of(seed, &ended);
        println!("{}", round.line());
        for violation in &round.judgement.violations {
            println!("  {}: {}", violation.invariant.name(), violation.found);
        }
        report.rounds.push(round);
        report.write(&args.out)?;
        if report.conclusion() == Conclusion::Violated {
            println!("to reproduce it: {}", again(args, seed));
            break;
        }
    }
    println!("{:?}; the report is in {}", report.conclusion(), args.out.display());
    Ok(report.conclusion())
}

/// Returns the command that repeats a seed.
fn again(args: &Args, seed: u64) -> String {
    let mut words = format!(
        "scripts/dev/chaos.sh --seed {seed} --seeds 1 --seconds {} --nodes {} --workers {} --people {}",
        args.seconds, args.nodes, args.workers, args.people
    );
    if !args.faults.is_empty() {
        let names: Vec<_> = args.faults.iter().map(|class| class.name()).collect();
        words += &format!(" --faults {}", names.join(","));
    }
    words
}
