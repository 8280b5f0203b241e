//! `troupe runs` and `troupe run`: list, show, watch, cancel, pause, approve, rerun and delete runs.

pub(crate) mod head;
mod latest_attempts;
mod list;
mod missing_run;
mod show;
pub(crate) mod verdict;
mod view;
mod watch_many;

use std::time::Duration;

use clap::Subcommand;
use common::duration;
use domain::limits::{DEFAULT_KEEP_SECONDS, MAX_KEEP_SECONDS};
use domain::{DeliveryId, RepoName, RunId};

use super::api_client::Reply;
use super::reference::RunName;
use super::resolve::{self, NamedRun, RUN_HELP, RUN_REPO_HELP, TargetArgs};
use super::target::Target;
use super::watch::WatchOptions;
use super::{Client, Failure, artifacts, deletion, deliveries, output, run_view, table, watch};
use api_model::Operation;
use api_model::Problem;
use api_model::dto::{CreatedRun, JobView, RunView};
use api_model::operations::runs::{ApproveRun, CancelRun, PauseRun, PrioritizeRun, RerunRun, ResumeRun};
pub use list::{ListArgs, list};
pub use show::annotation_row;
pub use verdict::point_to_other_workflows;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List runs, newest first.
    List(Box<ListArgs>),
    /// Show a run and its jobs, with the reasons why they wait or failed; the exit code is 1 if the run did
    /// not succeed. Also written `view`.
    Show(view::ShowArgs),
    /// Do the same as `troupe run show`, and say where the result differs from gh's.
    #[command(hide = true)]
    View(view::ShowArgs),
    /// Watch a run until it ends: live on a terminal, elsewhere one line per change; the exit code is 1 if it
    /// did not succeed. Without a run, watch all runs of the checked-out commit; skipped ones then count as passed.
    Watch {
        #[arg(help = format!("{RUN_HELP}; or the id of a delivery [default: the runs of the commit that is checked out]"))]
        run: Option<RunName>,
        /// Wait this long for the commit's first run, in seconds or as 90s or 5m.
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration::parse_seconds::<u64>, conflicts_with = "run")]
        wait: u64,
        /// Exit with code 1 as soon as a run can no longer succeed. Its other jobs go on.
        #[arg(long)]
        fail_fast: bool,
        #[arg(long, short = 'R', help = RUN_REPO_HELP)]
        repo: Option<RepoName>,
        #[command(flatten)]
        _implied: ImpliedWatchOptions,
    },
    /// Cancel a run's unfinished jobs; jobs whose `if` has always() or cancelled() still run.
    Cancel {
        #[command(flatten)]
        run: NamedRun,
        /// Also cancel the jobs and steps whose `if` has always() or cancelled().
        #[arg(long)]
        force: bool,
    },
    /// Pause a run: place none of its jobs and freeze its containers.
    Pause {
        #[command(flatten)]
        run: NamedRun,
    },
    /// Resume a paused run.
    Resume {
        #[command(flatten)]
        run: NamedRun,
    },
    /// Move a run forward, ahead of its repository's queued jobs; needs a maintainer.
    Prioritize {
        #[command(flatten)]
        run: NamedRun,
    },
    /// Approve a run that waits as a whole, such as one from a fork or a listed sender, so that it can start.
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
        /// Ignore snapshots, kept layers and all other shortcuts.
        #[arg(long)]
        fresh: bool,
        /// Turn on debug logging, and keep each job that fails for `troupe shell`.
        #[arg(long, short)]
        debug: bool,
        /// Keep a failed job this long, in seconds or as 90s or 5m; at most 6h [default: 30m].
        #[arg(long, value_name = "TIME", value_parser = parse_keep, requires = "debug")]
        keep: Option<u32>,
    },
    /// Download a run's artifacts; into the current folder unless --download or --zip is given.
    Download(artifacts::DownloadArgs),
    /// Delete a finished run with its reruns, or only logs. Asks first on a terminal.
    #[command(mut_arg("target", resolve::required))]
    Delete(deletion::RunArgs),
}

/// Options of gh that ask for what `run watch` always does: it exits with the run's result, shows no finished steps, and
/// gets each change at once.
#[derive(Debug, clap::Args)]
pub struct ImpliedWatchOptions {
    #[arg(long = "exit-status", hide = true)]
    _exit_status: bool,
    #[arg(long = "compact", hide = true)]
    _compact: bool,
    #[arg(long = "interval", short = 'i', value_name = "SECONDS", hide = true)]
    _interval: Option<u32>,
}

fn parse_keep(text: &str) -> Result<u32, String> {
    let seconds = duration::parse_seconds(text).map_err(|error| error.to_string())?;
    let limit = duration::format(u64::from(MAX_KEEP_SECONDS) * 1000);
    (1..=MAX_KEEP_SECONDS).contains(&seconds).then_some(seconds).ok_or(format!("expected 1s to {limit}"))
}

/// Lists the jobs that keep running after a cancel because of their `if` conditions. Ignores errors from
/// fetching the run, because the cancel itself succeeded.
async fn report_remaining_jobs(client: &Client, run: RunId) -> Result<(), Failure> {
    let Ok(view) = run_view::fetch(client, run).await else { return Ok(()) };
    let name = |job: &JobView| match job.form.as_str() {
        "undecided" => format!("{} (not decided yet)", job.key),
        _ => job.key.clone(),
    };
    let goes_on = |job: &&JobView| job.outcome.is_none() && !job.cancel_requested && job.form != "group";
    let keys: Vec<_> = view.jobs.iter().filter(goes_on).map(name).collect();
    // The node that was asked may not have applied the cancel yet.
    if keys.is_empty() || !view.cancel_requested {
        return Ok(());
    }
    let how = format!("to cancel them, too: troupe run cancel {run} --force");
    output::print(&format!("still running, because their conditions allow it: {}; {how}", keys.join(", ")))
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List(args) => list(client, &args, json).await,
        Command::Show(args) => view::run(client, &args, json).await,
        Command::View(args) => {
            view::run(client, &args, json).await.inspect(|code| view::report_difference(&args, *code))
        }
        Command::Watch { run: Some(run), fail_fast, repo, .. } => {
            let options = WatchOptions { json, fail_fast };
            let id = resolve::run(client, &resolve::in_repo(client, run, repo.as_ref()).await?).await?;
            match watch::run(client, id, options).await {
                // `troupe dispatch` prints the id of a delivery.
                Err(missing) if missing.is_not_found() => {
                    match deliveries::wait_for_runs(client, DeliveryId(id.0)).await {
                        Ok(runs) => watch_many::watch_delivery(client, &runs, options).await,
                        Err(error) => Err(if error.is_not_found() { missing } else { error }),
                    }
                }
                ended => ended,
            }
        }
        Command::Watch { run: None, wait, fail_fast, repo, .. } => {
            // The checked-out commit says nothing about another repository.
            resolve::in_repo(client, RunName::Newest, repo.as_ref()).await?;
            watch_many::watch_commit(client, Duration::from_secs(wait), WatchOptions { json, fail_fast })
                .await
        }
        Command::Cancel { run, force } => {
            let cancel = |run| CancelRun { run, force: force.then_some(true) };
            let id = control_run(client, &run.into_name(client).await?, cancel, "is being cancelled", json)
                .await?;
            if !force && !json {
                report_remaining_jobs(client, id).await?;
            }
            Ok(0)
        }
        Command::Download(args) => artifacts::run_download(client, args, json).await,
        Command::Delete(args) => deletion::run(client, &args, json).await,
        Command::Pause { run } => control_run(
            client,
            &run.into_name(client).await?,
            |run| PauseRun { run },
            "is being paused",
            json,
        )
        .await
        .map(|_| 0),
        Command::Resume { run } => {
            control_run(client, &run.into_name(client).await?, |run| ResumeRun { run }, "is resumed", json)
                .await
                .map(|_| 0)
        }
        Command::Prioritize { run } => prioritize(client, &run.into_name(client).await?, json).await,
        Command::Approve { run } => {
            control_run(client, &run, |run| ApproveRun { run }, "is approved", json).await.map(|_| 0)
        }
        Command::Rerun { target, failed, fresh, debug, keep } => {
            let keep_seconds = debug.then(|| keep.unwrap_or(DEFAULT_KEEP_SECONDS));
            let fits = |run: &RunView| !failed || run_view::has_failed(run);
            rerun(client, target.resolve_preferring(client, fits).await?.0, failed, fresh, keep_seconds, json)
                .await
        }
    }
}

/// Resolves the run's name, calls `operation` with its id, and prints "run ID `result`". Returns the id.
async fn control_run<O: Operation<Body = ()>>(
    client: &Client,
    run: &RunName,
    operation: impl FnOnce(String) -> O,
    result: &str,
    json: bool,
) -> Result<RunId, Failure> {
    let id = resolve::run(client, run).await?;
    let answer = client.call(&operation(id.to_string())).await?;
    output::print_result(&answer, &format!("run {id} {result}"), json).map(|()| id)
}

async fn prioritize(client: &Client, run: &RunName, json: bool) -> Result<u8, Failure> {
    let id = control_run(client, run, |run| PrioritizeRun { run }, "is moved forward", json).await?;
    let jobs = run_view::fetch(client, id).await?.jobs;
    if let Some(job) = jobs.iter().find(|job| job.state == "held") {
        let reason = job.reason.as_deref().unwrap_or("it is held");
        output::notice(&table::sanitize(&format!("job {} still cannot start: {reason}", job.key)));
    }
    Ok(0)
}

async fn rerun(
    client: &Client,
    target: Target,
    failed: bool,
    fresh: bool,
    keep_seconds: Option<u32>,
    json: bool,
) -> Result<u8, Failure> {
    let job = match (target, failed) {
        (Target::Run(_), _) => None,
        (Target::Job(job), false) => Some(job.to_string()),
        (Target::Job(_), true) => return Err(Problem::invalid("--failed", "needs a run, not a job").into()),
    };
    let jobs = failed.then(|| "failed".to_owned());
    let setup = fresh.then(|| "fresh".to_owned());
    let run = target.run().to_string();
    let debug = keep_seconds.map(|_| true);
    let answer = client.call(&RerunRun { run, jobs, job, setup, debug, keep_seconds }).await?;
    print_new_run(&answer, json)?;
    if let Some(seconds) = keep_seconds.filter(|_| !json) {
        let time = duration::format(u64::from(seconds) * 1000);
        let id = answer.parse()?.id;
        output::notice(&format!("a job that fails is kept for {time}; to see when: troupe run watch {id}"));
        output::notice(&format!("to enter it: troupe shell {id}"));
    }
    Ok(0)
}

/// Prints the id of a created run, with a notice if the idempotency key matched an existing run.
pub fn print_new_run(answer: &Reply<CreatedRun>, json: bool) -> Result<(), Failure> {
    if json {
        return output::print_json(answer);
    }
    let created = answer.parse()?;
    if created.duplicate {
        output::notice("the key was used before; this is the run that it created");
    }
    output::warn(&created.warning);
    output::print(&created.id)
}
