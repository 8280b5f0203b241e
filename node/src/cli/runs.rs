//! `troupe runs` and `troupe run`.

mod head;
mod list;
mod show;

use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Subcommand;
use domain::RunId;
use reqwest::Method;
use serde_json::{Value, json};

use super::reference::{Reference, RunName};
use super::resolve::{self, RUN_HELP, TargetArgs};
use super::target::Target;
use super::{Client, Failure, span, table, watch};
use crate::api::Problem;
use crate::api::dto::{JobView, RunMade, RunView};
pub use list::{List, list};
pub use show::annotation_row;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List runs, newest first.
    List(Box<List>),
    /// Show a run and its jobs, with the reasons why they wait or failed; the exit code is 1 if the run did
    /// not succeed.
    #[command(visible_alias = "view")]
    Show {
        #[arg(help = RUN_HELP)]
        run: Reference,
        /// Show every attempt and its steps, too.
        #[arg(long)]
        steps: bool,
    },
    /// Watch a run until it ends: live on a terminal, elsewhere one line per change; the exit code is 1 if it
    /// did not succeed.
    Watch {
        #[arg(help = format!("{RUN_HELP} [default: the runs of the commit that is checked out]"))]
        run: Option<RunName>,
        /// Wait this long for the commit's first run, in seconds or as 90s or 5m.
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = span::seconds, conflicts_with = "run")]
        wait: u64,
    },
    /// Cancel a run's unfinished jobs; jobs whose `if` has always() or cancelled() still run.
    Cancel {
        #[arg(help = RUN_HELP)]
        run: RunName,
        /// Cancel those jobs, too.
        #[arg(long)]
        force: bool,
    },
    /// Pause a run: place none of its jobs and freeze its containers.
    Pause {
        #[arg(help = RUN_HELP)]
        run: RunName,
    },
    /// Resume a paused run.
    Resume {
        #[arg(help = RUN_HELP)]
        run: RunName,
    },
    /// Approve a run from a fork, so that it can start.
    Approve {
        #[arg(help = RUN_HELP)]
        run: RunName,
    },
    /// Rerun all jobs of a run, or one job and those that depend on it, and print the new run's id.
    Rerun {
        #[command(flatten)]
        target: TargetArgs,
        /// Rerun only the jobs that failed, and those that depend on them.
        #[arg(long, conflicts_with = "job")]
        failed: bool,
    },
}

/// Names the jobs of a cancelled run that still run because of their conditions. Ignores errors, since the
/// cancel itself succeeded.
async fn say_what_runs_on(client: &Client, run: &str) -> Result<(), Failure> {
    let Ok(view) = client.get::<RunView>(&format!("/v1/runs/{run}")).await else { return Ok(()) };
    let name = |job: &JobView| match job.form.as_str() {
        "undecided" => format!("{} (not decided yet)", job.key),
        _ => job.key.clone(),
    };
    let goes_on = |job: &&JobView| job.outcome.is_none() && !job.cancel_requested && job.form != "group";
    let keys: Vec<_> = view.jobs.iter().filter(goes_on).map(name).collect();
    // A node of release 0.1 may answer before it knows of the cancel.
    if keys.is_empty() || !view.cancel_requested {
        return Ok(());
    }
    let how = format!("to cancel them, too: troupe run cancel {run} --force");
    table::print(&format!("still running, because their conditions allow it: {}; {how}", keys.join(", ")))
}

/// Returns the exit code.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    let change = async |run: &RunName, action: &str, result: &str| {
        let id = resolve::run(client, run).await?;
        let answer = client.call(Method::POST, &format!("/v1/runs/{id}/{action}"), &json!({})).await?;
        client.print_result(&answer, &format!("run {id} {result}"), json).map(|()| id)
    };
    match command {
        Command::List(what) => list(client, &what, json).await,
        Command::Show { run, steps } => {
            show::show(client, resolve::run(client, &run.run).await?, steps, json).await
        }
        Command::Watch { run: Some(run), .. } => {
            watch::run(client, resolve::run(client, &run).await?, json).await
        }
        Command::Watch { run: None, wait } => watch_head(client, Duration::from_secs(wait), json).await,
        Command::Cancel { run, force } => {
            let id = change(&run, if force { "cancel?force=true" } else { "cancel" }, "is being cancelled")
                .await?;
            if !force && !json {
                say_what_runs_on(client, &id.to_string()).await?;
            }
            Ok(0)
        }
        Command::Pause { run } => change(&run, "pause", "is being paused").await.map(|_| 0),
        Command::Resume { run } => change(&run, "resume", "is resumed").await.map(|_| 0),
        Command::Approve { run } => change(&run, "approve", "is approved").await.map(|_| 0),
        Command::Rerun { target, failed } => {
            rerun(client, target.resolve(client).await?.0, failed, json).await
        }
    }
}

/// Watches the runs of the checkout's commit, one after another. Returns 1 if any did not succeed.
async fn watch_head(client: &Client, wait: Duration, json: bool) -> Result<u8, Failure> {
    let (runs, mut code) = (head::runs(client, wait).await?, 0);
    for (index, run) in runs.iter().enumerate() {
        table::say(&table::plain(&format!("run {} of {}: {}", index + 1, runs.len(), summary(run))));
        code = code.max(watch::run(client, client.id(&run.id)?, json).await?);
    }
    Ok(code)
}

async fn rerun(client: &Client, target: Target, failed: bool, json: bool) -> Result<u8, Failure> {
    let query = match (target, failed) {
        (Target::Run(_), false) => String::new(),
        (Target::Run(_), true) => "?jobs=failed".to_owned(),
        (Target::Job(job), false) => format!("?job={job}"),
        (Target::Job(_), true) => return Err(Problem::invalid("--failed", "needs a run, not a job").into()),
    };
    let answer = client.call_once(&format!("/v1/runs/{}/rerun{query}", target.run()), &json!({})).await?;
    made(client, answer, json)?;
    Ok(0)
}

/// Prints the id of a new run.
pub fn made(client: &Client, answer: Value, json: bool) -> Result<(), Failure> {
    if json {
        return table::pretty(&answer);
    }
    let made: RunMade = client.take(answer)?;
    if made.duplicate {
        table::say("the key was used before; this is the run that it created");
    }
    table::print(&made.id)
}

pub async fn fetch(client: &Client, id: RunId) -> Result<RunView, Failure> {
    client.get(&format!("/v1/runs/{id}")).await
}

/// Returns the exit code for an outcome: 0 for success or an open run, else 1.
#[must_use]
pub fn exit_code(outcome: Option<&str>) -> u8 {
    u8::from(outcome.is_some_and(|outcome| outcome != "succeeded"))
}

/// Tells a person at a terminal what to do about a run that failed.
pub fn suggest_next(run: &RunView) {
    let has_failed = |job: &JobView| {
        job.attempts > 0 && matches!(job.outcome.as_deref(), Some("failed" | "timed_out" | "lost"))
    };
    if let Some(index) = run.jobs.iter().position(has_failed)
        && exit_code(run.outcome.as_deref()) != 0
        && std::io::stdout().is_terminal()
    {
        // A job's key could contain anything that a shell acts on; its index cannot.
        let run = label(run);
        table::say(&format!("to see why it failed: troupe logs {run}.{index} --tail 50"));
        table::say(&format!("to try again: troupe run rerun {run} --failed"));
    }
}

/// Returns a name that commands accept: `REPO#NUMBER`, or the id of a run without a repository.
#[must_use]
pub fn label(run: &RunView) -> String {
    run.repo.as_ref().map_or_else(|| run.id.clone(), |repo| format!("{repo}#{}", run.number))
}

/// Describes a run in a few words, without its id.
#[must_use]
pub fn summary(run: &RunView) -> String {
    let name = run.repo.as_ref().map(|_| label(run)).unwrap_or_default();
    format!("{name} {} ({}) {}", run.name, standing(run), run.title).trim().to_owned()
}

/// Returns the run's outcome, or its state while it has none.
#[must_use]
pub fn standing(run: &RunView) -> &str {
    match &run.outcome {
        Some(outcome) => outcome,
        None if run.paused_at.is_some() => "paused",
        None if run.needs_approval => "held",
        None => "open",
    }
}

/// Returns the run's branch, or the short form of another ref.
#[must_use]
pub fn branch(run: &RunView) -> &str {
    ["refs/heads/", "refs/"]
        .iter()
        .find_map(|prefix| run.git_ref.strip_prefix(prefix))
        .unwrap_or(&run.git_ref)
}

fn short_commit(commit: &str) -> String {
    commit.chars().take(12).collect()
}
