//! `troupe workflow run`: runs a workflow on this machine's Docker, without a cluster.
//!
//! The command starts a temporary single-node cluster in this process, so that steps, services, caches and
//! secret masking behave as on a real node.

pub(crate) mod abandoned;
pub(crate) mod git_server;
mod leftovers;
mod local_node;
pub mod node_error;
mod trigger;

use std::rc::Rc;

use client::workflow_run::{Args, artifacts, follow, print_result, reduce_to_job, secrets, working_tree};
use cluster_state::options::{APPROVE_FORKS, BUILDS_MERGE, DOCKER, REUSE_SETUP};
use common::error::Cause;
use domain::{DeliveryId, DeliveryState, Event, Reply, RepoName, RunId, Timestamp};
use sha2::{Digest as _, Sha256};
use state_machine::Command;

use super::interrupts::Interrupts;
use super::lint;
use super::{Failure, output, plan};
use crate::config::Config;
pub use abandoned::remove as remove_abandoned;
use api::dto;
use api::operations::repos::PutRepo;
use api::operations::secrets::PutSecret;
use api::operations::variables::PutVariable;
use client::workflow_run::checkout::Checkout;
use client::workflow_run::follow::FinishedRun;
use client::workflow_run::job_output::OutputStream;
use client::workflow_run::working_tree::{CommittedTree, Replacement};
use git_server::GitServer;
use local_node::NodeHandle;
pub use local_node::{LocalNode, check_engine};

/// The validated inputs of a local run.
struct RunRequest {
    checkout: Checkout,
    event: Event,
    replacement: Option<Replacement>,
    secrets: Vec<(String, String)>,
    variables: Vec<(String, String)>,
    has_rootful_engine: bool,
    /// Whether the checkout is the user's own.
    is_of_user: bool,
}

/// `bytes` is the workflow file, which has passed `lint`.
pub async fn run(args: Args, bytes: &[u8], json: bool) -> Result<u8, Failure> {
    let (request, mut config) = prepare(&args, bytes).await?;
    let RunRequest { event, checkout, .. } = &request;
    output::notice(&format!("{} for {} of {}", checkout.workflow, event.kind.as_str(), event.git_ref));
    check_engine(&mut config).await?;
    let interrupts = Interrupts::listen()?;
    let temporary = std::env::temp_dir();
    let started = async {
        Box::pin(remove_abandoned(&config.runner.executor, &temporary, &interrupts)).await;
        LocalNode::start(config, &args.label, &temporary).await
    };
    let node = tokio::select! {
        started = started => started?,
        () = interrupts.wait_for(1) => return Err(Failure::Interrupted),
    };
    Box::pin(run_and_stop(node, &args, request, &interrupts, json)).await
}

/// Validates the options and the workflow file before the node is started.
async fn prepare(args: &Args, bytes: &[u8]) -> Result<(RunRequest, Config), Failure> {
    let secrets = secrets::collect(&args.secret, args.secret_file.as_deref())?;
    secrets.iter().for_each(|(name, value)| client::secrets::warn_if_short(name, value));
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

    let request = RunRequest {
        checkout,
        event,
        replacement,
        secrets,
        variables: args.var.clone(),
        has_rootful_engine: args.docker,
        is_of_user: true,
    };
    Ok((request, config))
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
    let stopped = node.stop(interrupts).await;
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
    let created = Box::pin(start_run(node, request));
    // Keep the git server alive until the run ends, because jobs fetch their sources from it.
    let (id, _git_server) = tokio::select! {
        created = created => created?,
        () = interrupts.wait_for(1) => return Ok(None),
    };
    let store = node.store.clone();
    let state: follow::LocalState = Rc::new(move || store.state());
    let ended = follow::follow(&node.client, Some(&state), id, interrupts, to).await?;
    if let Some(dir) = &args.artifacts {
        artifacts::copy_all(&node.client, id, &ended.run, dir).await?;
    }
    Ok(Some(ended))
}

/// Starts a run of a workflow that no checkout has. The git server must live until the run ends.
pub async fn start_text(node: &NodeHandle, workflow: &str) -> Result<(RunId, GitServer), Failure> {
    let checkout = Checkout::create(&node.sources.with_file_name("checkout"), workflow).await?;
    let request = RunRequest {
        event: trigger::event(None, &[], &checkout, None)?,
        checkout,
        replacement: None,
        secrets: Vec::new(),
        variables: Vec::new(),
        has_rootful_engine: false,
        is_of_user: false,
    };
    Box::pin(start_run(node, request)).await
}

async fn start_run(node: &NodeHandle, request: RunRequest) -> Result<(RunId, GitServer), Failure> {
    let RunRequest { checkout, event, replacement, secrets, variables, has_rootful_engine, is_of_user } =
        request;
    let sources = working_tree::commit(&checkout, &node.sources, &event.git_ref, replacement).await?;
    let CommittedTree { dir, commit } = &sources;
    let event = trigger::with_commit(event, &checkout, commit, &checkout.message().await?);
    if is_of_user && checkout.head.as_deref() != Some(commit.as_str()) {
        output::notice("the run includes uncommitted changes");
    }
    let git_server = GitServer::open(dir).await?;
    // The payload comes from the user, so it can be trusted to name the repository.
    let payload = workflow::contexts::payload(&event);
    let repository_field =
        |path: &[&str]| workflow::contexts::text_at(&payload, &[&["repository"], path].concat());
    let name = Some(repository_field(&["full_name"])).filter(|name| name.contains('/'));
    let repo = &name.and_then(|name| name.parse().ok()).unwrap_or_else(|| checkout.name.clone());
    let mut options = dto::ChosenOptions::default();
    if has_rootful_engine {
        options.set(&DOCKER, true);
    }
    let body = dto::PutRepo {
        clone_url: git_server.url.clone(),
        options,
        forge_id: repository_field(&["id"]).parse().ok(),
        forge_owner_id: repository_field(&["owner", "id"]).parse().ok(),
        ..dto::PutRepo::default()
    };
    register(node, repo, body, secrets, &variables).await?;
    let delivery = deliver(node, repo, event, &checkout.workflow).await?;
    Ok((wait_for_run(node, delivery).await?, git_server))
}

async fn register(
    node: &NodeHandle,
    repo: &RepoName,
    mut body: dto::PutRepo,
    secrets: Vec<(String, String)>,
    variables: &[(String, String)],
) -> Result<(), Failure> {
    let client = &node.client;
    body.webhook_secret = Some(format!("{:032x}", rand::random::<u128>()));
    body.options.set(&APPROVE_FORKS, false);
    // Build the working tree itself, not a merge with the pull request's base.
    body.options.set(&BUILDS_MERGE, false);
    // The node ends with this run, so no later job could use a snapshot.
    body.options.set(&REUSE_SETUP, false);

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
    let not_created = |source: Cause| Failure::RunNotCreated { source };
    let state = node.store.state();
    let known = state.repos.iter().find(|(_, known)| known.name == *repo);
    let (repo, _) = known.ok_or_else(|| not_created("its repository is unknown".into()))?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let id = DeliveryId::from_parts(Timestamp(now.as_millis() as u64), rand::random());
    let command = Command::from(state_machine::AcceptDelivery {
        id,
        repo: *repo,
        key: String::new(),
        digest: Sha256::digest(id.to_string()).into(),
        event,
        only_path: workflow.to_owned(),
    });
    match node.store.propose(command).await.map_err(|error| not_created(error.into()))?.reply {
        Reply::Delivery { id, .. } => Ok(id),
        Reply::Refused(refusal) => Err(not_created(refusal.into())),
        other => Err(not_created(format!("{other:?}").into())),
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
                let none = || Failure::RunNotCreated {
                    source: format!("the event started no run: {reason}").into(),
                };
                return runs.first().copied().ok_or_else(none);
            }
            Some(DeliveryState::Pending { reason, .. }) if !reason.is_empty() => {
                return Err(Failure::RunNotCreated { source: reason.to_string().into() });
            }
            _ => {}
        }
        if applied.changed().await.is_err() {
            return Err(Failure::RunNotCreated { source: "the node in this process ended".into() });
        }
    }
}
