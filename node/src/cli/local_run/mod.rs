//! `troupe workflow run`: runs a workflow on this machine's Docker, without a cluster.
//!
//! The command starts a temporary single-node cluster in this process, so that steps, services, caches and
//! secret masking behave as on a real node. With `--cluster`, [`trial`] takes over.

mod abandoned;
mod artifacts;
pub mod checkout;
mod env_file;
mod follow;
mod git_server;
mod job_output;
mod local_node;
pub mod node_error;
mod secrets;
mod single_job;
mod trial;
mod trigger;
mod unrunnable;
mod working_tree;

use std::collections::BTreeMap;
use std::path::PathBuf;

use domain::{Command, DeliveryId, DeliveryState, Event, Reply, RepoName, RunId, Timestamp};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use workflow::model::Workflow;

use super::interrupts::Interrupts;
use super::lint::{self, Format};
use super::{Client, Failure, dispatches, input, output, plan, run_view, runs, table, times};
use crate::config::Config;
use api::dto::{self, RunView};
use api::operations::repos::PutRepo;
use api::operations::secrets::PutSecret;
use api::operations::variables::PutVariable;
use checkout::Checkout;
use follow::FinishedRun;
use git_server::GitServer;
use job_output::OutputStream;
use local_node::{LocalNode, NodeHandle};
use working_tree::{CommittedTree, Replacement};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Workflow file to run; it must be in a git checkout.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Run it on the cluster as a trial, which reads the repository's caches, saves none and sends no status.
    #[arg(long, conflicts_with_all = ["event", "secret", "secret_file", "var", "label", "docker", "config"])]
    cluster: bool,
    /// Give the trial the secrets that any branch gets; only a maintainer may.
    #[arg(long, requires = "cluster")]
    with_secrets: bool,
    /// Run the trial in this repository [default: that of the checkout].
    #[arg(long, requires = "cluster")]
    repo: Option<RepoName>,
    /// File with the event, as for `plan` [default: a push of what is checked out, or a run by hand if the
    /// workflow has workflow_dispatch and no push].
    #[arg(long, value_name = "EVENT.json", conflicts_with = "input")]
    event: Option<PathBuf>,
    /// Run the workflow by hand with this input; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment)]
    input: Vec<(String, String)>,
    /// Secret for the jobs, taken from the environment variable NAME unless a value is given; a value is
    /// visible in the process list. Can be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = secrets::parse_option)]
    secret: Vec<secrets::SecretOption>,
    /// File with secrets, NAME=VALUE on each line; `-` is the standard input.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Variable that workflows read as vars.NAME; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::parse_assignment)]
    var: Vec<(String, String)>,
    /// Run only this job and the jobs that it needs.
    #[arg(long, value_name = "ID")]
    job: Option<String>,
    /// Extra label for this machine, optionally with the default image for jobs that use the label; can be
    /// repeated.
    #[arg(long, value_name = "LABEL[=IMAGE]", value_parser = parse_label)]
    label: Vec<(String, Option<String>)>,
    /// Give each job its own Docker engine, to build images. This lets the workflow become root on this
    /// machine.
    #[arg(long)]
    docker: bool,
    /// Copy artifacts into this folder, overwriting existing files.
    #[arg(long, value_name = "DIR")]
    artifacts: Option<PathBuf>,
    /// Configuration file of a node, to take images, labels and limits from; without one, only defaults and
    /// environment variables apply.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

fn parse_label(text: &str) -> Result<(String, Option<String>), String> {
    let (label, image) = match text.split_once('=') {
        Some((label, image)) => (label, Some(image.to_owned())),
        None => (text, None),
    };
    let is_valid = !label.is_empty() && image.as_deref() != Some("");
    if is_valid { Ok((label.to_owned(), image)) } else { Err("expected LABEL or LABEL=IMAGE".to_owned()) }
}

/// The validated inputs of a local run.
struct RunRequest {
    checkout: Checkout,
    event: Event,
    replacement: Option<Replacement>,
    secrets: Vec<(String, String)>,
    config: Config,
}

pub async fn run(
    client: impl FnOnce() -> Result<Client, Failure>,
    args: Args,
    json: bool,
) -> Result<u8, Failure> {
    let bytes = input::read_bytes(&args.file)?;
    if workflow::lint(&bytes, &lint::Checkout::around(&args.file)).is_err() {
        return lint::run(&[args.file], if json { Format::Json } else { Format::Text });
    }
    if args.cluster {
        return trial::run(&client()?, &args, &bytes, json).await;
    }
    let mut request = prepare(&args, &bytes).await?;
    let RunRequest { event, checkout, .. } = &request;
    output::notice(&format!("{} for {} of {}", checkout.workflow, event.kind.as_str(), event.git_ref));
    local_node::check_engine(&mut request.config).await?;
    let interrupts = Interrupts::listen()?;
    let started = async {
        abandoned::remove(&request.config).await;
        LocalNode::start(request.config.clone(), &args.label).await
    };
    let node = tokio::select! {
        started = started => started?,
        () = interrupts.wait_for(1) => return Err(Failure::Interrupted),
    };
    Box::pin(run_and_stop(node, &args, request, &interrupts, json)).await
}

/// Validates the options and the workflow file before the node is started.
async fn prepare(args: &Args, bytes: &[u8]) -> Result<RunRequest, Failure> {
    let secrets = secrets::collect(&args.secret, args.secret_file.as_deref())?;
    secrets.iter().for_each(|(name, value)| super::secrets::warn_if_short(name, value));
    let config = Config::load(args.config.as_deref())?;
    config.network.adopt()?;
    let checkout = Checkout::around(&args.file).await?;
    let model = workflow::read(bytes).0;
    let event = trigger::event(args.event.as_deref(), &args.input, &checkout, model.as_ref())?;
    let file = args.file.display().to_string();
    let here = lint::Checkout(checkout.top.clone());
    plan::expand(&checkout.workflow, bytes, &here, &event, None, args.var.clone())
        .map_err(|why| Failure::NoRun { file: file.clone(), why })?;
    lint::print_warnings(&args.file, bytes, &here);
    let replacement = reduce_to_job(args, bytes, model.as_ref(), &checkout)?;
    Ok(RunRequest { checkout, event, replacement, secrets, config })
}

/// Returns the workflow with only the job of `--job` and those that it needs. None without that option.
fn reduce_to_job(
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
    if let Err(wrong) = workflow::lint(cut.as_bytes(), &lint::Checkout(checkout.top.clone())) {
        let why = wrong.first().map(ToString::to_string).unwrap_or_default();
        return Err(Failure::WrongInput { why: format!("{file} is invalid without its other jobs: {why}") });
    }
    Ok(Some(Replacement { path: checkout.workflow.clone(), text: cut.into_bytes() }))
}

/// Runs the workflow on the node, then stops the node.
async fn run_and_stop(
    mut node: LocalNode,
    args: &Args,
    request: RunRequest,
    interrupts: &Interrupts,
    json: bool,
) -> Result<u8, Failure> {
    let to = if json { OutputStream::Stderr } else { OutputStream::Stdout };
    let handle = node.handle();
    let ended = tokio::select! {
        ended = run_workflow(&handle, args, request, interrupts, to) => ended,
        error = node.failed() => Err(error),
        // On the second interrupt, stop waiting for the running jobs.
        () = interrupts.wait_for(2) => Ok(None),
    };
    // Stop the node and clean up, even after an error or an interrupt.
    let stopped = node.stop().await;
    // Print the run's result even if the cleanup failed.
    let code = match ended {
        Ok(Some(ended)) => print_result(&ended, json),
        Ok(None) => Err(Failure::Interrupted),
        Err(error) => Err(error),
    };
    match (code, stopped) {
        (Err(error), Err(left)) => {
            output::notice(&left.to_string());
            Err(error)
        }
        (code, stopped) => stopped.map_err(Failure::from).and(code),
    }
}

/// Commits the working tree, starts the run, follows it and copies its artifacts. Returns `None` if interrupted
/// before the run was created.
async fn run_workflow(
    node: &NodeHandle,
    args: &Args,
    request: RunRequest,
    interrupts: &Interrupts,
    to: OutputStream,
) -> Result<Option<FinishedRun>, Failure> {
    let created = async {
        let RunRequest { checkout, event, replacement, secrets, .. } = request;
        let sources = working_tree::commit(&checkout, &node.sources, &event.git_ref, replacement).await?;
        let CommittedTree { dir, commit } = &sources;
        let event = trigger::with_commit(event, &checkout, commit, &checkout.message().await?);
        if checkout.head.as_deref() != Some(commit.as_str()) {
            output::notice("the run includes uncommitted changes");
        }
        let git_server = GitServer::open(dir).await?;
        // The payload comes from the user, so it can be trusted to name the repository.
        let payload = workflow::contexts::payload(&event);
        let repository_field =
            |path: &[&str]| workflow::contexts::text_at(&payload, &[&["repository"], path].concat());
        let name = Some(repository_field(&["full_name"])).filter(|name| name.contains('/'));
        let repo = &name.and_then(|name| name.parse().ok()).unwrap_or_else(|| checkout.name.clone());
        let body = dto::PutRepo {
            clone_url: git_server.url.clone(),
            docker: args.docker.then_some(true),
            forge_id: repository_field(&["id"]).parse().ok(),
            forge_owner_id: repository_field(&["owner", "id"]).parse().ok(),
            ..dto::PutRepo::default()
        };
        register(node, repo, body, secrets, &args.var).await?;
        let delivery = deliver(node, repo, event, &checkout.workflow).await?;
        Ok::<_, Failure>((wait_for_run(node, delivery).await?, git_server))
    };
    // Keep the git server alive until the run ends, because jobs fetch their sources from it.
    let (id, _git_server) = tokio::select! {
        created = created => created?,
        () = interrupts.wait_for(1) => return Ok(None),
    };
    let ended = follow::follow(&node.client, Some(node), id, interrupts, to).await?;
    if let Some(dir) = &args.artifacts {
        artifacts::copy_all(&node.client, id, &ended.run, dir).await?;
    }
    Ok(Some(ended))
}

async fn register(
    node: &NodeHandle,
    repo: &RepoName,
    body: dto::PutRepo,
    secrets: Vec<(String, String)>,
    variables: &[(String, String)],
) -> Result<(), Failure> {
    let client = &node.client;
    let body = dto::PutRepo {
        webhook_secret: Some(format!("{:032x}", rand::random::<u128>())),
        approve_forks: Some(false),
        // Build the working tree itself, not a merge with the pull request's base.
        builds_merge: Some(false),
        ..body
    };
    client.call_with(&PutRepo { repo: repo.to_string() }, &body).await?;
    for (secret, value) in secrets {
        let operation = PutSecret { repo: repo.to_string(), secret, environment: None };
        client.call_with(&operation, &dto::PutSecret { value: Some(value), limits: None }).await?;
    }
    for (variable, value) in variables.iter().cloned() {
        let operation = PutVariable { repo: repo.to_string(), variable, environment: None };
        client.call_with(&operation, &dto::PutVariable { value }).await?;
    }
    Ok(())
}

/// Commits the event as a delivery directly, bypassing the webhook endpoint.
async fn deliver(
    node: &NodeHandle,
    repo: &RepoName,
    event: Event,
    workflow: &str,
) -> Result<DeliveryId, Failure> {
    let not_created = |why: String| Failure::RunNotCreated { why };
    let state = node.store.state();
    let known = state.repos.iter().find(|(_, known)| known.name == *repo);
    let (repo, _) = known.ok_or_else(|| not_created("its repository is unknown".to_owned()))?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let id = DeliveryId::from_parts(Timestamp(now.as_millis() as u64), rand::random());
    let command = Command::from(domain::AcceptDelivery {
        id,
        repo: *repo,
        key: String::new(),
        digest: Sha256::digest(id.to_string()).into(),
        event,
        only_path: workflow.to_owned(),
    });
    match node.store.propose(command).await.map_err(|error| not_created(error.to_string()))?.reply {
        Reply::Delivery { id, .. } => Ok(id),
        Reply::Refused(refusal) => Err(not_created(refusal.to_string())),
        other => Err(not_created(format!("{other:?}"))),
    }
}

/// Waits until the delivery has been expanded, and returns its run. Fails on the first expansion error: the
/// sources are local, so the node's retries would not help.
async fn wait_for_run(node: &NodeHandle, id: DeliveryId) -> Result<RunId, Failure> {
    let mut applied = node.store.applied();
    loop {
        applied.mark_unchanged();
        let state = node.store.state();
        match state.deliveries.get(&id).map(|delivery| &delivery.state) {
            Some(DeliveryState::Expanded { runs, reason }) => {
                let none = || Failure::RunNotCreated { why: format!("the event started no run: {reason}") };
                return runs.first().copied().ok_or_else(none);
            }
            Some(DeliveryState::Pending { reason, .. }) if !reason.is_empty() => {
                return Err(Failure::RunNotCreated { why: reason.to_string() });
            }
            _ => {}
        }
        if applied.changed().await.is_err() {
            return Err(Failure::RunNotCreated { why: "the node in this process ended".to_owned() });
        }
    }
}

/// Prints the result and returns the exit code.
fn print_result(ended: &FinishedRun, json: bool) -> Result<u8, Failure> {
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
