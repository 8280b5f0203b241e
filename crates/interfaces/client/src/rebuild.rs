//! `troupe rebuild`: runs a job again on another node, and says whether its files are the same.

use std::time::Duration;

use domain::{JobId, RunId};
use serde_json::json;

use super::api_client::ApiRequest;
use super::compare::Comparison;
use super::event_stream::{ReconnectPolicy, to_stderr};
use super::resolve::{self, TargetArgs};
use super::run_stream::RunStream;
use super::target::{Target, job_status};
use super::{Client, Failure, failed_jobs, output, run_view, runs};
use api_model::dto::{CreatedRun, RebuildResult, RebuildView, RunView};
use api_model::operations::artifacts::ListRunArtifacts;
use api_model::operations::rebuilds::RebuildJob;
use api_model::{Code, Problem};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, clap::Args)]
#[command(mut_arg("target", resolve::required))]
pub struct Args {
    #[command(flatten)]
    target: TargetArgs,
    /// Give it the job's secrets, environment and permissions. It may then deploy again.
    #[arg(long)]
    with_secrets: bool,
    /// Also allow the node that ran the job.
    #[arg(long)]
    any_node: bool,
    /// Print the id of the rebuild, for `troupe compare`, instead of waiting for it.
    #[arg(long)]
    no_wait: bool,
}

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let job = select_job(client, &args.target).await?.to_string();
    let rebuild = RebuildJob { job, with_secrets: Some(args.with_secrets), any_node: Some(args.any_node) };
    let request = ApiRequest::new(&rebuild).idempotency_key(format!("{:032x}", rand::random::<u128>()));
    let answer = client.read::<CreatedRun>(client.send(&request).await?).await?;
    if args.no_wait {
        return runs::print_new_run(&answer, json).map(|()| 0);
    }
    let id: RunId = client.parse_id(&answer.parse()?.id)?;
    output::notice(&format!("rebuilding; to see its output: troupe logs {id} --follow"));
    let run = follow(client, id).await?;
    let rebuild = tokio::time::timeout(COMPARISON_TIMEOUT, wait_for_result(client, id)).await;
    let rebuild = rebuild.map_err(|_| {
        Problem::new(Code::Unavailable, "timed out waiting for the comparison; see `troupe health`")
    })??;
    let comparison = match rebuild.result {
        RebuildResult::Failed => None,
        _ => Some(Comparison::fetch(client, None, id, false).await?),
    };
    match &comparison {
        _ if json => {}
        Some(comparison) => comparison.print().and_then(|()| output::print(""))?,
        None => failed_jobs::explain(client, id, &run).await,
    }
    let report = json!({ "rebuild": rebuild, "comparison": comparison.map(|it| it.to_json()) });
    output::print_result(&report, &rebuild.describe(), json)?;
    Ok((rebuild.result != RebuildResult::Reproduced).into())
}

/// Of several jobs, takes the only one that has artifacts.
async fn select_job(client: &Client, target: &TargetArgs) -> Result<JobId, Failure> {
    let (target, attempt) = target.resolve(client).await?;
    let run = run_view::fetch(client, target.run()).await?;
    let mut jobs = target.jobs(&run)?;
    let artifacts = client.get(&ListRunArtifacts { run: run.id.clone() }).await?.items;
    jobs.retain(|(_, job)| artifacts.iter().any(|one| one.job == job.id));
    let (id, job) = if let [(only, _)] = jobs[..] { Target::Job(only) } else { target }.job(&run)?;
    if attempt.is_some_and(|number| number != job.attempts) {
        return Err(Problem::invalid("attempt", "only the last attempt of a job can be rebuilt").into());
    }
    Ok(id)
}

/// Says what the job waits for, which may be somebody's approval.
async fn follow(client: &Client, id: RunId) -> Result<RunView, Failure> {
    let mut events = RunStream::for_new_run(client, id, ReconnectPolicy::default(), to_stderr());
    let mut shown = String::new();
    loop {
        let run = events.next().await?;
        if let Some(job) = run.jobs.first().filter(|job| job.state != shown) {
            shown.clone_from(&job.state);
            let why = job.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            output::notice(&format!("{} {}{why}", job.key, job_status(job)));
        }
        if run.outcome.is_some() {
            return Ok(run);
        }
    }
}

async fn wait_for_result(client: &Client, id: RunId) -> Result<RebuildView, Failure> {
    loop {
        match run_view::fetch(client, id).await?.rebuilds.pop() {
            Some(rebuild) if rebuild.result != RebuildResult::Pending => return Ok(rebuild),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
