//! `troupe jobs` and `troupe job`, and the table of jobs that other commands show.

use domain::JobId;

use super::failure::EXIT_REFUSED;
use super::pagination::{self, Limit, ListFormat};
use super::resolve::{self, TargetArgs};
use super::target::{Target, job_status};
use super::{Client, Failure, confirm_removal, logs, output, run_view, shell, table, times};
use api_model::dto::{DeploymentPreview, JobView};
use api_model::operations::deployments::PreviewDeployment;
use api_model::operations::jobs::{ApproveJob, GetJob, ListJobs, RejectJob};

pub const COLUMNS: [&str; 7] = ["id", "key", "state", "node", "attempts", "took", "reason"];

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// List only jobs in this state: waiting, deciding, queued, held, placed, running, open or finished.
    #[arg(long)]
    state: Option<String>,
    /// List only jobs that wait for a review which you may give.
    #[arg(long)]
    to_review: bool,
    #[command(flatten)]
    limit: Limit,
}

#[derive(Debug, clap::Args)]
pub struct ReviewArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Say why; everybody who sees the run can read it.
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List jobs, newest first.
    List(ListArgs),
    /// Show a job, with its time and what it has used.
    Show(TargetArgs),
    /// Print the output of a job.
    Logs(Box<logs::Args>),
    /// Show what a job would change in its environment; the exit code is 1 if there is a warning.
    #[command(mut_arg("target", resolve::required))]
    Preview(TargetArgs),
    /// Approve a job for its environment, so that it can start.
    #[command(mut_arg("target", resolve::required))]
    Approve(ReviewArgs),
    /// Reject a job that waits for approval; it ends as failed.
    #[command(mut_arg("target", resolve::required))]
    Reject(ReviewArgs),
    /// Release the jobs that `run rerun --debug` keeps, so that they finish.
    Release(TargetArgs),
}

pub async fn run(client: &Client, command: &Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List(args) => list(client, args, json).await,
        Command::Show(target) => show(client, target, json).await.map(|()| 0),
        Command::Logs(args) => logs::run(client, args, json).await,
        Command::Preview(target) => preview(client, target, json).await,
        Command::Approve(args) => review(client, args, true, json).await,
        Command::Reject(args) => review(client, args, false, json).await,
        Command::Release(target) => shell::release(client, target, json).await,
    }
}

/// A run stands for its only job.
async fn resolve_job(client: &Client, target: &TargetArgs) -> Result<JobId, Failure> {
    Ok(match target.resolve(client).await?.0 {
        Target::Job(id) => id,
        run => run.job(&run_view::fetch(client, run.run()).await?)?.0,
    })
}

async fn show(client: &Client, target: &TargetArgs, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetJob { job: resolve_job(client, target).await?.to_string() }).await?;
    if json {
        return output::print_json(&answer);
    }
    let job = answer.parse()?;
    let mut fields = Vec::from_iter(COLUMNS.into_iter().zip(row(&job)).filter(|(_, value)| value != "-"));
    fields.extend([
        ("name", job.name),
        ("environment", job.environment.unwrap_or_default()),
        ("approved by", job.approved_by.unwrap_or_default()),
        ("comment", job.approval_comment.unwrap_or_default()),
        ("labels", job.labels.join(",")),
        ("tests", job.tests.map(|tests| tests.describe()).unwrap_or_default()),
        ("used", job.used.map(|used| used.describe()).unwrap_or_default()),
    ]);
    table::print_fields(&fields)
}

async fn review(client: &Client, args: &ReviewArgs, approve: bool, json: bool) -> Result<u8, Failure> {
    let id = resolve_job(client, &args.target).await?;
    let comment = args.comment.clone();
    if approve {
        let run = run_view::fetch(client, id.run).await?;
        let job = run.jobs.into_iter().find(|job| job.id == id.to_string() && job.outcome.is_none());
        if let Some(job) = job
            && warn_of_risks(client, job).await
            && !confirm_removal::confirm_change("approve it")?
        {
            return Ok(EXIT_REFUSED);
        }
    }
    let (answer, done) = match approve {
        true => (client.call(&ApproveJob { job: id.to_string(), comment }).await?, "is approved"),
        false => {
            (client.call(&RejectJob { job: id.to_string(), comment }).await?, "is rejected and has failed")
        }
    };
    output::print_result(&answer, &format!("job {id} {done}"), json)?;
    Ok(0)
}

/// Prints the reasons to think twice about approving a job. Returns whether one of them is worth a question.
async fn warn_of_risks(client: &Client, job: JobView) -> bool {
    match client.get(&PreviewDeployment { job: job.id, rollback: None }).await {
        Ok(preview) => output::warn(preview.warnings.into_iter().map(|warning| warning.message)),
        Err(failure) => {
            if job.environment.is_some() {
                output::warn([format!("cannot tell what the job would change: {failure}")]);
            }
            output::warn(job.influences.iter().map(|why| format!("the job may get untrusted files: {why}")));
        }
    }
    !job.influences.is_empty()
}

async fn preview(client: &Client, target: &TargetArgs, json: bool) -> Result<u8, Failure> {
    let job = resolve_job(client, target).await?.to_string();
    let answer = client.call(&PreviewDeployment { job, rollback: None }).await?;
    let preview = answer.parse()?;
    if json {
        output::print_json(&answer)?;
    } else {
        table::print_fields(&preview_fields(&preview))?;
    }
    Ok(u8::from(!preview.warnings.is_empty()))
}

pub(crate) fn preview_fields(preview: &DeploymentPreview) -> Vec<(&'static str, String)> {
    let describe = |commit: &str, record: &api_model::dto::DeploymentRecord| {
        let details = Vec::from_iter([record.describe_build()].into_iter().chain(record.describe_values()));
        format!("{commit} ({})", details.join(", "))
    };
    let current =
        preview.current.as_ref().map(|current| describe(current.deployed_commit(), &current.record));
    let mut fields = vec![
        ("environment", preview.environment.clone()),
        ("job", preview.record.full_name.clone()),
        ("has now", current.unwrap_or_else(|| "nothing on record".to_owned())),
        ("would get", describe(&preview.verdict.commit, &preview.record)),
    ];
    for one in preview.verdict.workflows.iter().chain(&preview.verdict.followers) {
        let number = one.run.as_ref().map(|run| format!(" #{}", run.number)).unwrap_or_default();
        let field = ("workflow", format!("{}{number} ({}): {}", one.name, one.event, one.result));
        if !fields.contains(&field) {
            fields.push(field);
        }
    }
    for (verb, list) in
        preview.changes.iter().flat_map(|all| [("adds", &all.added), ("removes", &all.removed)])
    {
        fields.extend(
            list.items.iter().map(|one| (verb, format!("{:.7} {} ({})", one.id, one.title, one.author))),
        );
        let omitted = list.total.saturating_sub(list.items.len() as u64);
        fields.extend((omitted > 0).then(|| (verb, format!("{omitted} more"))));
    }
    let reason = preview.rollback.iter().map(|one| one.reason.clone()).filter(|reason| !reason.is_empty());
    fields.extend(reason.map(|reason| ("rollback", reason)));
    fields.extend(preview.starts.iter().map(|job| ("starts", job.clone())));
    fields.extend(preview.warnings.iter().map(|warning| ("warning", warning.message.clone())));
    fields.extend(
        preview.warnings.is_empty().then(|| ("answer", "looks safe: the checks have passed".to_owned())),
    );
    fields
}

pub async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<u8, Failure> {
    let list = pagination::fetch(client, args.limit, |limit, cursor| ListJobs {
        limit,
        cursor,
        state: args.state.clone(),
        to_review: args.to_review.then_some(true),
    })
    .await?;
    let row = |job: JobView| row(&job);
    ListFormat { noun: "jobs", columns: &COLUMNS, row: &row }.print(&list, json)?;
    Ok(0)
}

/// Returns a job's table row, with one cell for each of the [`COLUMNS`].
#[must_use]
pub fn row(job: &JobView) -> Vec<String> {
    vec![
        job.id.clone(),
        job.key.clone(),
        format_state(job),
        current_node(job).unwrap_or("-").to_owned(),
        job.attempts.to_string(),
        times::elapsed(job.started_at.filter(|_| current_node(job).is_some()), job.finished_at),
        table::or_dash(reason(job).as_deref()),
    ]
}

/// Formats the job's state or outcome, and appends ", cancelling" while a cancel is in progress.
#[must_use]
pub fn format_state(job: &JobView) -> String {
    let cancelling = job.cancel_requested && job.outcome.is_none();
    format!("{}{}", job_status(job), if cancelling { ", cancelling" } else { "" })
}

/// Returns the node that the job is placed on or finished on. Returns `None` for a requeued job.
#[must_use]
pub fn current_node(job: &JobView) -> Option<&str> {
    job.node_name
        .as_deref()
        .or(job.node.as_deref())
        .filter(|_| matches!(job.state.as_str(), "placed" | "running" | "finished"))
}

/// Returns why the job is waiting or failed, that it is slow or, in a partial rerun, which job's results it reuses.
#[must_use]
pub fn reason(job: &JobView) -> Option<String> {
    let reused = job.reused_from.as_ref().map(|source| format!("reused from {source}"));
    reused.or_else(|| job.reason.clone()).or_else(|| Some(job.overrun?.describe()))
}
