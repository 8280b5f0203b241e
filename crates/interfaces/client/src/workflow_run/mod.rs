//! `troupe workflow run`: runs a workflow with the working tree as it is. With `--cluster` that is a [`trial`].
//! Otherwise the [`Host`] runs it on this machine, with the parts that are here.

pub mod artifacts;
mod by_hand;
pub mod checkout;
pub mod follow;
pub mod job_output;
pub mod secrets;
pub(crate) mod single_job;
mod trial;
mod unrunnable;
pub mod working_tree;

use std::collections::BTreeMap;
use std::path::PathBuf;

use domain::{EventKind, RepoName};
use serde_json::json;
use workflow::model::Workflow;

use super::lint::{self, Format};
use super::{Client, Failure, Host, dispatches, input, output, run_view, runs, table, times};
use api_model::dto::RunView;
use checkout::Checkout;
use follow::FinishedRun;
use working_tree::Replacement;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Workflow file to run; it must be in a git checkout.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Run it on the cluster as a trial, which reads the repository's caches, saves none and sends no status.
    #[arg(long, conflicts_with_all = ["event", "secret", "secret_file", "var", "label", "docker", "config"])]
    pub cluster: bool,
    /// Give the trial the secrets that any branch gets; only a maintainer may.
    #[arg(long, requires = "cluster")]
    pub with_secrets: bool,
    /// Run the trial or the dispatch in this repository [default: that of the checkout].
    #[arg(long, short = 'R')]
    pub repo: Option<RepoName>,
    /// File with the event, as for `plan` [default: a push of what is checked out, or a run by hand if the
    /// workflow has workflow_dispatch and no push].
    #[arg(long, value_name = "EVENT.json", conflicts_with = "input")]
    pub event: Option<PathBuf>,
    /// Run the workflow by hand with this input; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment)]
    pub input: Vec<(String, String)>,
    /// Secret for the jobs, taken from the environment variable NAME unless a value is given; a value is
    /// visible in the process list. Can be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = secrets::parse_option)]
    pub secret: Vec<secrets::SecretOption>,
    /// File with secrets, NAME=VALUE on each line; `-` is the standard input.
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Variable that workflows read as vars.NAME; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment)]
    pub var: Vec<(String, String)>,
    /// Run only this job and the jobs that it needs.
    #[arg(long, value_name = "ID")]
    pub job: Option<String>,
    /// Extra label for this machine, optionally with the default image for jobs that use the label; can be
    /// repeated.
    #[arg(long, value_name = "LABEL[=IMAGE]", value_parser = parse_label)]
    pub label: Vec<(String, Option<String>)>,
    /// Give each job its own Docker engine, to build images. This lets the workflow become root on this
    /// machine.
    #[arg(long)]
    pub docker: bool,
    /// Copy artifacts into this folder, overwriting existing files.
    #[arg(long, value_name = "DIR")]
    pub artifacts: Option<PathBuf>,
    /// Configuration file of a node, to take images, labels and limits from; without one, only defaults and
    /// environment variables apply.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    dispatch: by_hand::DispatchOptions,
}

fn parse_label(text: &str) -> Result<(String, Option<String>), String> {
    let (label, image) = match text.split_once('=') {
        Some((label, image)) => (label, Some(image.to_owned())),
        None => (text, None),
    };
    let is_valid = !label.is_empty() && image.as_deref() != Some("");
    if is_valid { Ok((label.to_owned(), image)) } else { Err("expected LABEL or LABEL=IMAGE".to_owned()) }
}

pub async fn run<H: Host>(
    client: impl FnOnce() -> Result<Client, Failure>,
    args: Args,
    json: bool,
) -> Result<u8, Failure> {
    if let Some(dispatch) = by_hand::to_dispatch(&args, json)? {
        return dispatches::dispatch(&client()?, dispatch, json).await;
    }
    let bytes = input::read_bytes(&args.file)?;
    if lint::dialect_of(&args.file).lint(&bytes, &lint::Checkout::around(&args.file)).is_err() {
        return lint::run(&[args.file], if json { Format::Json } else { Format::Text });
    }
    if args.cluster {
        return trial::run(&client()?, &args, &bytes, json).await;
    }
    if has_trigger(workflow::read(&bytes).0.as_ref(), EventKind::WorkflowDispatch) {
        output::notice("running on this machine; `troupe dispatch` starts the pushed workflow, as gh does");
    }
    H::run_workflow(args, &bytes, json).await
}

fn has_trigger(model: Option<&Workflow>, kind: EventKind) -> bool {
    model.is_some_and(|model| model.on.iter().any(|one| one.event.value == kind.as_str()))
}

/// Returns whether the workflow runs by hand. Otherwise it runs as a push.
pub fn is_dispatch(inputs: &[(String, String)], model: Option<&Workflow>) -> bool {
    let has = |kind| has_trigger(model, kind);
    !inputs.is_empty() || has(EventKind::WorkflowDispatch) && !has(EventKind::Push)
}

/// Returns the workflow with only the job of `--job` and those that it needs. None without that option.
pub fn reduce_to_job(
    args: &Args,
    bytes: &[u8],
    model: Option<&Workflow>,
    checkout: &Checkout,
) -> Result<Option<Replacement>, Failure> {
    let (Some(job), Some(model)) = (&args.job, model) else { return Ok(None) };
    let file = args.file.display().to_string();
    let cut = single_job::reduce(&String::from_utf8_lossy(bytes), model, job).map_err(|why| match why {
        single_job::ReduceError::NoSuchJob(jobs) => {
            Failure::NoSuchJob { file: file.clone(), job: job.clone(), jobs: jobs.join(", ") }
        }
        single_job::ReduceError::FlowStyle => {
            let why = format!("--job needs each job to start on its own line, and those of {file} do not");
            Failure::WrongInput { why }
        }
    })?;
    if let Err(wrong) =
        lint::dialect_of(&args.file).lint(cut.as_bytes(), &lint::Checkout(checkout.top.clone()))
    {
        let why = wrong.first().map(ToString::to_string).unwrap_or_default();
        return Err(Failure::WrongInput { why: format!("{file} is invalid without its other jobs: {why}") });
    }
    Ok(Some(Replacement { path: checkout.workflow.clone(), text: cut.into_bytes() }))
}

/// Prints the result and returns the exit code.
pub fn print_result(ended: &FinishedRun, json: bool) -> Result<u8, Failure> {
    let FinishedRun { run, stuck } = ended;
    let code = run_view::exit_code(run.outcome.as_deref());
    if json {
        let mut view = json!(run);
        view["cannot_run_here"] = json!(stuck);
        output::print_json(&view)?;
        return Ok(code);
    }
    if !run.annotations.is_empty() {
        output::print("")?;
        table::print(
            &["said", "job", "place", "message"],
            run.annotations.iter().map(|one| runs::annotation_row(run, one)),
        )?;
    }
    if !run.jobs.is_empty() {
        output::print("")?;
        table::print(&["job", "outcome", "took", "reason"], job_rows(run, stuck))?;
    }
    if let Some(error) = &run.error {
        output::notice(error);
    }
    output::print(&format!("run {}", run.outcome.as_deref().unwrap_or_default().replace('_', " ")))?;
    Ok(code)
}

/// Returns one table row per job, ordered by start time. Jobs that never started come last.
fn job_rows<'a>(
    run: &'a RunView,
    stuck: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = Vec<String>> + 'a {
    let mut jobs: Vec<_> = run.jobs.iter().filter(|job| job.form != "group").collect();
    jobs.sort_by_key(|job| job.started_at.unwrap_or(u64::MAX));
    jobs.into_iter().map(|job| {
        let outcome = job.outcome.as_deref().unwrap_or_default().replace('_', " ");
        let why = stuck.get(&job.key).or(job.reason.as_ref());
        let took = times::elapsed(job.started_at, job.finished_at);
        vec![job.key.clone(), outcome, took, table::or_dash(why.map(String::as_str))]
    })
}
