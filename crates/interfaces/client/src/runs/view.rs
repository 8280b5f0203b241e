//! The options of `troupe run show`, which choose an attempt, a job, and the form of the output.

use clap::builder::PossibleValuesParser;
use domain::{RepoName, RunId};
use serde_json::Value;

use super::show;
use crate::gh::{self, fields};
use crate::reference::{NEWEST, Reference, RunName};
use crate::resolve::{self, RUN_HELP, RUN_REPO_HELP};
use crate::target::{Target, find_job};
use crate::{Client, Failure, browse, logs, output, run_view};
use api_model::dto::RunView;
use api_model::operations::jobs::ListAttempts;
use api_model::{Code, Problem};

#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    #[arg(help = RUN_HELP, default_value = NEWEST)]
    run: Reference,
    #[arg(long, short = 'R', help = RUN_REPO_HELP)]
    repo: Option<RepoName>,
    /// Show only the job with this key, name or databaseId, with its steps.
    #[arg(long, short, value_name = "NAME")]
    job: Option<String>,
    /// Show this attempt of a run that was rerun.
    #[arg(long, short, value_name = "N")]
    attempt: Option<u32>,
    /// Show every attempt of its jobs and their steps, too.
    #[arg(long, short = 'v', visible_alias = "verbose")]
    steps: bool,
    /// Print the output of its jobs, as `troupe logs` does.
    #[arg(long, group = "form")]
    log: bool,
    /// Print only why its jobs have failed, as `troupe logs --failed` does.
    #[arg(long, group = "form")]
    log_failed: bool,
    /// Open its page in the browser.
    #[arg(long, short, group = "form")]
    web: bool,
    #[arg(long, help = fields::HELP, group = "form", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(gh::runs::FIELDS.into_iter().chain(["jobs"])))]
    fields: Vec<String>,
    /// Exit with 1 only if it has failed or timed out, and also with --job, --attempt, --log, --log-failed, --web
    /// or --fields, which otherwise exit with 0.
    #[arg(long)]
    exit_status: bool,
}

pub async fn run(client: &Client, args: &ShowArgs, json: bool) -> Result<u8, Failure> {
    let mut reference = args.run.clone().with_job(args.job.as_deref())?;
    reference.run = resolve::in_repo(client, reference.run, args.repo.as_ref()).await?;
    if let Some(number) = args.attempt {
        reference.run = RunName::Id(find_attempt(client, &reference, number).await?);
    }
    let is_summary = !args.log && !args.log_failed && !args.web && args.fields.is_empty();
    if is_summary && args.job.is_none() {
        // The name or the URL of a job stands for its run.
        reference.job = None;
    }
    let (target, job_attempt) = resolve::target(client, &reference).await?;
    if is_summary {
        let code = show::show(client, target, args.steps || args.job.is_some(), json).await?;
        if !args.exit_status && args.job.is_none() && args.attempt.is_none() {
            return Ok(code);
        }
    }
    let run = run_view::fetch(client, target.run()).await?;
    let (page, outcome) = match target {
        Target::Run(id) => (format!("/runs/{id}"), &run.outcome),
        Target::Job(id) => (format!("/jobs/{id}"), &find_job(id, &run)?.outcome),
    };
    let code = if is_summary {
        0
    } else if args.log {
        logs::print_whole(client, target, job_attempt, &run, json).await?
    } else if args.log_failed {
        logs::print_failed(client, target, &run, json).await?
    } else if args.web {
        browse::open(&client.page_url(&page, &[]), json).await?
    } else {
        let mut described = gh::runs::describe_run(&run, client.addr());
        if args.fields.iter().any(|field| field == "jobs") {
            described["jobs"] = describe_jobs(client, target, &run).await?;
        }
        fields::print_one(&described, &args.fields).map(|()| 0)?
    };
    let has_failed = matches!(gh::runs::conclusion(outcome.as_deref()), "failure" | "timed_out");
    Ok(code.max(u8::from(args.exit_status && has_failed)))
}

/// Released programs rely on these two differences from gh, so they can only be pointed out.
pub fn report_difference(args: &ShowArgs, exit_code: u8) {
    if args.log_failed {
        output::notice("this shows only the causes; for all lines, use --log");
    } else if exit_code == 1 && !args.exit_status {
        output::notice(
            "exiting with 1, because the run did not succeed; with --json conclusion, it is 0 as in gh",
        );
    }
}

async fn find_attempt(client: &Client, reference: &Reference, number: u32) -> Result<RunId, Failure> {
    let named = run_view::fetch(client, resolve::run(client, &reference.run).await?).await?;
    // Early attempts may have expired, so the position in the list does not give the number.
    for id in [&named.id].into_iter().chain(named.run_attempts.iter().map(|attempt| &attempt.id)) {
        let id = client.parse_id(id)?;
        if run_view::fetch(client, id).await?.github_run_attempt.unwrap_or(1) == number {
            return Ok(id);
        }
    }
    Err(Problem::new(Code::NotFound, format!("run {} has no attempt {number}", run_view::label(&named)))
        .into())
}

async fn describe_jobs(client: &Client, target: Target, run: &RunView) -> Result<Value, Failure> {
    let mut jobs = Vec::new();
    for (id, job) in target.jobs(run)? {
        let latest = client.get(&ListAttempts { job: id.to_string() }).await?.items.pop();
        let steps = latest.map(|attempt| attempt.steps).unwrap_or_default();
        jobs.push(gh::runs::describe_job(run, id, job, &steps, client.addr()));
    }
    Ok(jobs.into())
}
