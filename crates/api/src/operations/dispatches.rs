//! Accepts manual dispatches and events from other systems as deliveries.

use domain::{Command, DeliveryId, Event, EventKind, Reply, RepoName, limits};
use expansion::clock::now;
use git::check_ref;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::declaration::parameters::IDEMPOTENCY_KEY;
use crate::dto;
use crate::dto::{DeliveryReceipt, Input, MAX_EVENT_BYTES, MAX_WORKFLOW_BYTES, RepositoryEvent};
use crate::problem::Problem;

operation! {
    /// Run a workflow by hand
    Dispatch: POST "/v1/repos/{repo}/dispatch" { repo: String },
    access: Submit,
    limited_tokens: true,
    tag: "repositories",
    headers: [IDEMPOTENCY_KEY],
    body: dto::Dispatch,
    answer: DeliveryReceipt { 202 => "The delivery was committed by a quorum. `getDelivery` shows its progress." },
    errors: [NotFound, Conflict, QueueFull],
    handler: dispatch,
}

async fn dispatch(call: &mut Call<'_, Dispatch>) -> Result<DeliveryReceipt, Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let body = call.unparsed_body().await?;
    let input = body.parse()?;
    check_ref(&input.git_ref).map_err(|error| Problem::invalid("git_ref", error))?;
    let workflow = &input.workflow;
    if !(1..=MAX_WORKFLOW_BYTES).contains(&workflow.len())
        || workflow.contains("..")
        || workflow.contains(char::is_control)
    {
        let why = format!("expected 1 to {MAX_WORKFLOW_BYTES} bytes without .. or control characters");
        return Err(Problem::invalid("workflow", why));
    }
    let git_ref = input.git_ref;
    // Refuse refs of pull requests: they would run workflows of people who may not push, with this
    // repository's secrets. Whether a short name is a branch or a tag is decided when it is looked up.
    let allowed = ["refs/heads/", "refs/tags/"].iter().any(|kind| git_ref.starts_with(kind));
    if git_ref.starts_with("refs/") && !allowed {
        let why = "expected the name of a branch or a tag, refs/heads/... or refs/tags/...";
        return Err(Problem::invalid("git_ref", why));
    }
    let inputs = input.inputs.into_iter().map(|(name, value)| {
        let value = match value {
            Input::Text(text) => Value::String(text),
            Input::Boolean(value) => Value::Bool(value),
            Input::Number(value) => json!(value),
        };
        (name, value)
    });
    let inputs: serde_json::Map<_, _> = inputs.collect();
    let payload = json!({ "inputs": inputs, "ref": git_ref, "workflow": input.workflow });
    let event = Event {
        git_ref,
        sender: call.caller.sender(),
        payload: payload.to_string(),
        ..Event::new(EventKind::WorkflowDispatch)
    };
    let identity =
        RequestIdentity { key: call.request.idempotency_key(call.caller.token)?, body: &body.bytes };
    accept(call, &name, identity, event, input.workflow, "inputs").await
}

operation! {
    /// Send an event from another system to a repository's workflows
    ///
    /// Starts the workflows on the default branch whose `repository_dispatch` trigger accepts this event
    /// type. They read the type as `github.event.action` and the data as `github.event.client_payload`.
    TellRepository: POST "/v1/repos/{repo}/events" { repo: String },
    access: Submit,
    limited_tokens: true,
    tag: "repositories",
    headers: [IDEMPOTENCY_KEY],
    body: RepositoryEvent,
    answer: DeliveryReceipt { 202 => "The delivery was committed by a quorum. `getDelivery` shows its progress." },
    errors: [NotFound, Conflict, QueueFull],
    handler: tell_repository,
}

async fn tell_repository(call: &mut Call<'_, TellRepository>) -> Result<DeliveryReceipt, Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let body = call.unparsed_body().await?;
    let input = body.parse()?;
    let kind = &input.event_type;
    if !(1..=MAX_EVENT_BYTES).contains(&kind.len()) || kind.contains(char::is_control) {
        let why = format!("expected 1 to {MAX_EVENT_BYTES} bytes without control characters");
        return Err(Problem::invalid("event_type", why));
    }
    let payload = json!({ "action": kind, "client_payload": input.client_payload });
    let event = Event {
        sender: call.caller.sender(),
        title: kind.clone(),
        payload: payload.to_string(),
        ..Event::new(EventKind::RepositoryDispatch)
    };
    let identity =
        RequestIdentity { key: call.request.idempotency_key(call.caller.token)?, body: &body.bytes };
    accept(call, &name, identity, event, String::new(), "client_payload").await
}

/// The parts of a request that identify a retry as a duplicate.
struct RequestIdentity<'a> {
    /// The idempotency key, prefixed with the token's id; empty if there is none.
    key: String,
    body: &'a [u8],
}

async fn accept(
    call: &Context<'_>,
    name: &RepoName,
    identity: RequestIdentity<'_>,
    event: Event,
    only_path: String,
    field: &str,
) -> Result<DeliveryReceipt, Problem> {
    let max_bytes = limits::MAX_PAYLOAD_BYTES;
    if event.payload.len() > max_bytes {
        let why = format!("the whole event takes {} bytes, the limit is {max_bytes}", event.payload.len());
        return Err(Problem::invalid(field, why));
    }
    let repo = call.repo(name)?;
    call.api.admit_new_jobs()?;
    let id = DeliveryId::from_parts(now(), rand::random());
    // Include the key, or else the unique id, in the digest. Requests with equal bodies must count as
    // duplicates only if they have the same key.
    let unique = if identity.key.is_empty() { id.to_string() } else { identity.key.clone() };
    let digest =
        Sha256::new_with_prefix(unique).chain_update([0]).chain_update(identity.body).finalize().into();
    let key = if identity.key.is_empty() { identity.key } else { format!("api:{}", identity.key) };
    let command = Command::from(domain::AcceptDelivery { id, repo, key, digest, event, only_path });
    match call.propose(command).await? {
        Reply::Delivery { id, duplicate } => {
            let delivery = Some(id.to_string());
            Ok(DeliveryReceipt { delivery, duplicate, reason: None, more: Vec::new() })
        }
        other => Err(Problem::unexpected_reply(other)),
    }
}
