//! `troupe jobs` and `troupe job`, and the table of jobs that other commands show.

use reqwest::Method;

use super::nodes::Names;
use super::pages::{self, Limit, Show};
use super::resolve::TargetArgs;
use super::target::{Target, standing};
use super::{Client, Failure, runs, table};
use crate::api::dto::JobView;

pub const COLUMNS: [&str; 7] = ["id", "key", "state", "node", "attempts", "took", "reason"];

#[derive(Debug, clap::Args)]
pub struct List {
    /// List only jobs in this state: waiting, deciding, queued, held, placed, running, open or finished.
    #[arg(long)]
    state: Option<String>,
    #[command(flatten)]
    limit: Limit,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Approve a job for its environment, so that it can start.
    Approve(TargetArgs),
    /// Reject a job that waits for approval; it ends as failed.
    Reject(TargetArgs),
}

/// Returns the exit code.
pub async fn run(client: &Client, command: &Command, json: bool) -> Result<u8, Failure> {
    let (target, what, done) = match command {
        Command::Approve(target) => (target, "approve", "is approved"),
        Command::Reject(target) => (target, "reject", "is rejected and has failed"),
    };
    let id = match target.resolve(client).await?.0 {
        Target::Job(id) => id,
        run => run.job(&runs::fetch(client, run.run()).await?)?.0,
    };
    let answer = client.call(Method::POST, &format!("/v1/jobs/{id}/{what}"), &serde_json::json!({})).await?;
    client.print_result(&answer, &format!("job {id} {done}"), json)?;
    Ok(0)
}

pub async fn list(client: &Client, what: &List, json: bool) -> Result<u8, Failure> {
    let filters = [("state", what.state.as_deref())];
    let list = pages::fetch(client, "/v1/jobs", &filters, what.limit).await?;
    let names = if json { Names::default() } else { Names::fetch(client).await? };
    let row = |job: JobView| row(&job, &names);
    Show { noun: "jobs", columns: &COLUMNS, row: &row }.list(client, list, json)?;
    Ok(0)
}

/// Returns a job's cells for [`COLUMNS`].
#[must_use]
pub fn row(job: &JobView, names: &Names) -> Vec<String> {
    vec![
        job.id.clone(),
        job.key.clone(),
        state(job),
        names.of(node(job)).to_owned(),
        job.attempts.to_string(),
        table::took(job.started_at.filter(|_| node(job).is_some()), job.finished_at),
        table::or_dash(reason(job).as_deref()),
    ]
}

/// Returns the state or outcome, and whether a cancel is under way.
#[must_use]
pub fn state(job: &JobView) -> String {
    let cancelling = job.cancel_requested && job.outcome.is_none();
    format!("{}{}", standing(job), if cancelling { ", cancelling" } else { "" })
}

/// Returns the node that has the job or had it at the end. A job that waits again is on no node.
#[must_use]
pub fn node(job: &JobView) -> Option<&str> {
    job.node.as_deref().filter(|_| matches!(job.state.as_str(), "placed" | "running" | "finished"))
}

/// Says why the job waits or failed, or which job ran in its place.
#[must_use]
pub fn reason(job: &JobView) -> Option<String> {
    job.reused_from.as_ref().map(|source| format!("reused from {source}")).or_else(|| job.reason.clone())
}
