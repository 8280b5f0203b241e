//! `troupe workflow run`: runs a workflow on this machine's Docker, without a cluster.
//!
//! It starts a cluster of one node in this process, just for this run, so that steps, services, caches and
//! masks work as on any node. Must not depend on how they work.

mod abandoned;
mod artifacts;
pub mod checkout;
mod env_file;
mod follow;
mod lines;
pub mod machine;
mod occasion;
mod only;
mod port;
mod room;
mod secrets;
mod snapshot;

use std::collections::BTreeMap;
use std::path::PathBuf;

use domain::{Command, DeliveryId, DeliveryState, Event, Reply, RepoName, RunId, Timestamp};
use reqwest::Method;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::client::escaped;
use super::interrupts::Interrupts;
use super::lint::{self, Format};
use super::repos::at;
use super::submit::bytes_of;
use super::{Failure, dispatches, plan, runs, table};
use crate::api::dto::{PutRepo, PutSecret, PutVariable, RunView};
use crate::config::Config;
use checkout::Checkout;
use follow::Ended;
use lines::To;
use machine::{Access, Machine};
use port::Port;
use snapshot::{Replacement, Snapshot};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Workflow file to run; it must be in a git checkout.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File with the event, as for `plan` [default: a push of what is checked out, or a run by hand if the
    /// workflow has workflow_dispatch and no push].
    #[arg(long, value_name = "EVENT.json", conflicts_with = "input")]
    event: Option<PathBuf>,
    /// Run the workflow by hand with this input; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::input)]
    input: Vec<(String, String)>,
    /// Secret for the jobs, taken from the environment variable NAME unless a value is given; a value shows
    /// in the list of processes. Can be repeated.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = secrets::named)]
    secret: Vec<secrets::Named>,
    /// File with secrets, NAME=VALUE on each line; `-` is the standard input.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Variable that workflows read as vars.NAME; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::input)]
    var: Vec<(String, String)>,
    /// Run only this job and the jobs that it needs.
    #[arg(long, value_name = "ID")]
    job: Option<String>,
    /// Label that this machine offers, and the image for jobs that ask for it and name no image; can be
    /// repeated.
    #[arg(long, value_name = "LABEL[=IMAGE]", value_parser = label)]
    label: Vec<(String, Option<String>)>,
    /// Give each job a Docker engine of its own, to build images. With it, the workflow can become root on this machine.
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

fn label(text: &str) -> Result<(String, Option<String>), String> {
    let (label, image) = match text.split_once('=') {
        Some((label, image)) => (label, Some(image.to_owned())),
        None => (text, None),
    };
    let fine = !label.is_empty() && image.as_deref() != Some("");
    if fine { Ok((label.to_owned(), image)) } else { Err("expected LABEL or LABEL=IMAGE".to_owned()) }
}

/// Everything needed to start the run.
struct Wanted {
    checkout: Checkout,
    event: Event,
    instead: Option<Replacement>,
    secrets: Vec<(String, String)>,
    config: Config,
}

/// Returns the exit code.
pub async fn run(args: Args, json: bool) -> Result<u8, Failure> {
    let bytes = bytes_of(&args.file)?;
    if workflow::lint(&bytes, &lint::Checkout::around(&args.file)).is_err() {
        return lint::run(&[args.file], if json { Format::Json } else { Format::Text });
    }
    let mut wanted = wanted(&args, &bytes).await?;
    let Wanted { event, checkout, .. } = &wanted;
    table::say(&format!("{} for {} of {}", checkout.workflow, event.kind.as_str(), event.git_ref));
    machine::look_at_engine(&mut wanted.config).await?;
    let interrupts = Interrupts::listen()?;
    let started = async {
        abandoned::remove(&wanted.config).await;
        Machine::start(wanted.config.clone(), &args.label).await
    };
    let machine = tokio::select! {
        started = started => started?,
        () = interrupts.reach(1) => return Err(Failure::Interrupted),
    };
    run_and_stop(machine, &args, wanted, &interrupts, json).await
}

/// Checks everything that the user asked for before anything starts.
async fn wanted(args: &Args, bytes: &[u8]) -> Result<Wanted, Failure> {
    let secrets = secrets::all(&args.secret, args.secret_file.as_deref())?;
    secrets.iter().for_each(|(name, value)| super::secrets::warn_of_short(name, value));
    let config = Config::load(args.config.as_deref())?;
    let checkout = Checkout::around(&args.file).await?;
    let model = workflow::read(bytes).0;
    let event = occasion::event(args.event.as_deref(), &args.input, &checkout, model.as_ref())?;
    let file = args.file.display().to_string();
    let here = lint::Checkout(checkout.top.clone());
    plan::planned((&checkout.workflow, bytes), &here, &event, None, args.var.clone())
        .map_err(|why| Failure::NoRun { file: file.clone(), why })?;
    lint::warn(&args.file, bytes, &here);
    let mut instead = None;
    if let (Some(job), Some(model)) = (&args.job, &model) {
        let text = String::from_utf8_lossy(bytes);
        let cut = only::only(&text, model, job).map_err(|why| match why {
            only::Uncut::NoSuchJob(jobs) => {
                Failure::NoSuchJob { file: file.clone(), job: job.clone(), jobs: jobs.join(", ") }
            }
            only::Uncut::Flow => {
                let why =
                    format!("--job needs each job to start on its own line, and those of {file} do not");
                Failure::WrongInput { why }
            }
        })?;
        if let Err(wrong) = workflow::lint(cut.as_bytes(), &here) {
            let why = wrong.first().map(ToString::to_string).unwrap_or_default();
            return Err(Failure::WrongInput {
                why: format!("{file} is invalid without its other jobs: {why}"),
            });
        }
        instead = Some(Replacement { path: checkout.workflow.clone(), text: cut.into_bytes() });
    }
    Ok(Wanted { checkout, event, instead, secrets, config })
}

/// Runs the workflow on the machine, then stops the machine.
async fn run_and_stop(
    mut machine: Machine,
    args: &Args,
    wanted: Wanted,
    interrupts: &Interrupts,
    json: bool,
) -> Result<u8, Failure> {
    let to = if json { To::Error } else { To::Out };
    let access = machine.access();
    let ended = tokio::select! {
        ended = run_workflow(&access, args, wanted, interrupts, to) => ended,
        error = machine.failed() => Err(error),
        // Do not wait for what still runs.
        () = interrupts.reach(2) => Ok(None),
    };
    // Clean up whatever happened.
    let stopped = machine.stop().await;
    // Print the result first: it holds even if something could not be removed.
    let code = match ended {
        Ok(Some(ended)) => shown(&ended, json),
        Ok(None) => Err(Failure::Interrupted),
        Err(error) => Err(error),
    };
    match (code, stopped) {
        (Err(error), Err(left)) => {
            table::say(&left.to_string());
            Err(error)
        }
        (code, stopped) => stopped.map_err(Failure::from).and(code),
    }
}

/// Runs everything from the sources to the artifacts. Returns `None` if interrupted before there was a run.
async fn run_workflow(
    machine: &Access,
    args: &Args,
    wanted: Wanted,
    interrupts: &Interrupts,
    to: To,
) -> Result<Option<Ended>, Failure> {
    let made = async {
        let Wanted { checkout, event, instead, secrets, .. } = wanted;
        let sources = snapshot::take(&checkout, &machine.sources, &event.git_ref, instead).await?;
        let Snapshot { dir, commit } = &sources;
        let event = occasion::at(event, &checkout, commit, &checkout.message().await?);
        if checkout.head.as_deref() != Some(commit.as_str()) {
            table::say("the run includes uncommitted changes");
        }
        let port = Port::open(dir).await?;
        // Here the user has chosen the payload, so it may say which repository this is.
        let payload = workflow::contexts::payload(&event);
        let told = |path: &[&str]| workflow::contexts::of(&payload, &[&["repository"], path].concat());
        let name = Some(told(&["full_name"])).filter(|name| name.contains('/'));
        let repo = &name.and_then(|name| name.parse().ok()).unwrap_or_else(|| checkout.name.clone());
        let body = PutRepo {
            clone_url: port.url.clone(),
            docker: Some(args.docker),
            forge_id: told(&["id"]).parse().ok(),
            forge_owner_id: told(&["owner", "id"]).parse().ok(),
            ..PutRepo::default()
        };
        register(machine, repo, body, secrets, &args.var).await?;
        let delivery = deliver(machine, repo, event, &checkout.workflow).await?;
        Ok::<_, Failure>((expanded(machine, delivery).await?, port))
    };
    // Keep the port open while jobs may fetch.
    let (id, _port) = tokio::select! {
        made = made => made?,
        () = interrupts.reach(1) => return Ok(None),
    };
    let ended = follow::follow(machine, id, interrupts, to).await?;
    if let Some(dir) = &args.artifacts {
        artifacts::bring(&machine.client, id, &ended.run, dir).await?;
    }
    Ok(Some(ended))
}

async fn register(
    machine: &Access,
    repo: &RepoName,
    body: PutRepo,
    secrets: Vec<(String, String)>,
    variables: &[(String, String)],
) -> Result<(), Failure> {
    let client = &machine.client;
    let body = PutRepo {
        webhook_secret: Some(format!("{:032x}", rand::random::<u128>())),
        approve_forks: Some(false),
        // The working tree is what is built.
        builds_merge: Some(false),
        ..body
    };
    let _answer: Value = client.call(Method::PUT, &at(repo), &body).await?;
    for (name, value) in secrets {
        let path = format!("{}/secrets/{}", at(repo), escaped(&name));
        let _answer: Value =
            client.call(Method::PUT, &path, &PutSecret { value: Some(value), limits: None }).await?;
    }
    for (name, value) in variables {
        let path = format!("{}/variables/{}", at(repo), escaped(name));
        let _answer: Value = client.call(Method::PUT, &path, &PutVariable { value: value.clone() }).await?;
    }
    Ok(())
}

/// Accepts the event as a verified webhook would be.
async fn deliver(
    machine: &Access,
    repo: &RepoName,
    event: Event,
    workflow: &str,
) -> Result<DeliveryId, Failure> {
    let not_made = |why: String| Failure::NotMade { why };
    let state = machine.store.state();
    let known = state.repos.iter().find(|(_, known)| known.name == *repo);
    let (repo, _) = known.ok_or_else(|| not_made("its repository is unknown".to_owned()))?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let id = DeliveryId::from_parts(Timestamp(now.as_millis() as u64), rand::random());
    let command = Command::AcceptDelivery {
        id,
        repo: *repo,
        key: String::new(),
        digest: Sha256::digest(id.to_string()).into(),
        event,
        only_path: workflow.to_owned(),
    };
    match machine.store.propose(command).await.map_err(|error| not_made(error.to_string()))?.reply {
        Reply::Delivery { id, .. } => Ok(id),
        Reply::Refused(refusal) => Err(not_made(refusal.to_string())),
        other => Err(not_made(format!("{other:?}"))),
    }
}

/// Waits for the delivery's run. Fails where a node would retry: the sources are on this machine, so retrying
/// does not help.
async fn expanded(machine: &Access, id: DeliveryId) -> Result<RunId, Failure> {
    let mut applied = machine.store.applied();
    loop {
        applied.mark_unchanged();
        let state = machine.store.state();
        match state.deliveries.get(&id).map(|delivery| &delivery.state) {
            Some(DeliveryState::Expanded { runs, reason }) => {
                let none = || Failure::NotMade { why: format!("the event started no run: {reason}") };
                return runs.first().copied().ok_or_else(none);
            }
            Some(DeliveryState::Pending { reason, .. }) if !reason.is_empty() => {
                return Err(Failure::NotMade { why: reason.to_string() });
            }
            _ => {}
        }
        if applied.changed().await.is_err() {
            return Err(Failure::NotMade { why: "the node in this process ended".to_owned() });
        }
    }
}

/// Prints the result and returns the exit code.
fn shown(ended: &Ended, json: bool) -> Result<u8, Failure> {
    let Ended { run, stuck } = ended;
    let code = runs::exit_code(run.outcome.as_deref());
    if json {
        let mut view = json!(run);
        view["cannot_run_here"] = json!(stuck);
        table::pretty(&view)?;
        return Ok(code);
    }
    if !run.annotations.is_empty() {
        table::print("")?;
        table::table(
            &["said", "job", "place", "message"],
            run.annotations.iter().map(|one| runs::annotation_row(run, one)),
        )?;
    }
    if !run.jobs.is_empty() {
        table::print("")?;
        table::table(&["job", "outcome", "took", "reason"], rows(run, stuck))?;
    }
    if let Some(error) = &run.error {
        table::say(error);
    }
    table::print(&format!("run {}", run.outcome.as_deref().unwrap_or_default().replace('_', " ")))?;
    Ok(code)
}

/// Returns the jobs in the order in which they started. Those that did not start are last.
fn rows<'a>(run: &'a RunView, stuck: &'a BTreeMap<String, String>) -> impl Iterator<Item = Vec<String>> + 'a {
    let mut jobs: Vec<_> = run.jobs.iter().filter(|job| job.form != "group").collect();
    jobs.sort_by_key(|job| job.started_at.unwrap_or(u64::MAX));
    jobs.into_iter().map(|job| {
        let outcome = job.outcome.as_deref().unwrap_or_default().replace('_', " ");
        let why = stuck.get(&job.key).or(job.reason.as_ref());
        let took = table::took(job.started_at, job.finished_at);
        vec![job.key.clone(), outcome, took, table::or_dash(why.map(String::as_str))]
    })
}
