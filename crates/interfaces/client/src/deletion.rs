//! `troupe run delete` and `troupe artifact remove`.

use common::text::count;

use super::failure::EXIT_REFUSED;
use super::reference::RunName;
use super::resolve::{self, RUN_HELP, TargetArgs};
use super::target::{Target, find_job};
use super::{Client, Failure, confirm_removal, output, run_view, table};
use api_model::Problem;
use api_model::operations::deletion::{DeleteArtifact, DeleteLogs, DeleteRun};

#[derive(Debug, clap::Args)]
pub struct RunArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Delete only the logs of the run or job, in all attempts, with their annotations, summaries, failed tests and contacted hosts.
    #[arg(long)]
    logs: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub struct ArtifactArgs {
    #[arg(help = RUN_HELP)]
    run: RunName,
    /// Name of the artifact; "" for the files of `x-troupe.artifacts`.
    name: String,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub async fn run(client: &Client, args: &RunArgs, json: bool) -> Result<u8, Failure> {
    let target = args.target.resolve(client).await?.0;
    let view = run_view::fetch(client, target.run()).await?;
    let run = view.id.clone();
    let label = run_view::label(&view);
    let (job, loss) = match (target, args.logs) {
        (Target::Job(_), false) => {
            return Err(Problem::invalid(
                "target",
                "a job cannot be deleted alone; name its run, or add --logs",
            )
            .into());
        }
        (Target::Job(job), true) => (
            Some(job.to_string()),
            format!("the logs of {} in all attempts of {label}", find_job(job, &view)?.key),
        ),
        (Target::Run(_), true) => (None, format!("the logs of all attempts of {label}")),
        (Target::Run(_), false) if view.run_attempts.len() > 1 => (
            None,
            format!("all {} attempts of {label}, with their logs and artifacts", view.run_attempts.len()),
        ),
        (Target::Run(_), false) => (None, format!("{label} with its logs and artifacts")),
    };
    if !args.yes && !json && !confirm(&loss)? {
        return Ok(EXIT_REFUSED);
    }
    let (answer, noun) = match args.logs {
        true => (client.call(&DeleteLogs { run, job }).await?, "log"),
        false => (client.call(&DeleteRun { run }).await?, "run"),
    };
    let done = format!("deleted {}", count(answer.parse()?.deleted.len(), noun));
    output::print_result(&answer, &done, json)?;
    Ok(0)
}

pub async fn artifact(
    client: &Client,
    ArtifactArgs { run, name, yes }: ArtifactArgs,
    json: bool,
) -> Result<u8, Failure> {
    let id = resolve::run(client, &run).await?;
    let what = format!("the artifact {name:?} of run {run}");
    if !yes && !json && !confirm(&what)? {
        return Ok(EXIT_REFUSED);
    }
    let answer = client.call(&DeleteArtifact { run: id.to_string(), name: Some(name) }).await?;
    output::print_result(&answer, &format!("deleted {what}"), json).map(|()| 0)
}

fn confirm(what: &str) -> Result<bool, Failure> {
    confirm_removal::confirm_loss(&table::one_line(&format!("this deletes {what} for good")))
}
