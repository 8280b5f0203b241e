//! Accepts manual dispatches, trials and events from other systems as deliveries.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clock::now;
use common::text::shorten;
use domain::{DeliveryId, DeliveryState, Event, EventKind, Reply, RepoName, limits};
use git::{check_ref, is_commit_id};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use state_machine::{AcceptTrial, Command};

use crate::call::Call;
use crate::context::Context;
use crate::dto;
use crate::dto::{DeliveryReceipt, Input, MAX_EVENT_BYTES, MAX_WORKFLOW_BYTES};
use crate::endpoint::endpoint;
use crate::problem::Problem;
pub use api_model::operations::dispatches::{Dispatch, StartTrial, TellRepository};

const EXPANSION_WAIT: Duration = Duration::from_secs(5);
const MAX_TITLE_CHARS: usize = 200;

endpoint!(Dispatch => dispatch);

async fn dispatch(call: &mut Call<'_, Dispatch>) -> Result<DeliveryReceipt, Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let body = call.unparsed_body().await?;
    let input = body.parse()?;
    check_workflow(&input.workflow)?;
    input.git_ref.as_deref().map(check_branch_or_tag).transpose()?;
    // The expansion replaces an empty ref by the default branch.
    let git_ref = input.git_ref.unwrap_or_default();
    let payload = dispatch_payload(input.inputs, &git_ref, &input.workflow);
    let event = Event {
        git_ref,
        sender: call.caller.sender(),
        payload: payload.to_string(),
        ..Event::new(EventKind::WorkflowDispatch)
    };
    let identity =
        RequestIdentity { key: call.request.idempotency_key(call.caller.token)?, body: &body.bytes };
    let (id, duplicate) = accept(call, &name, identity, event, input.workflow, "inputs").await?;
    check_inputs(call, id).await.map(|()| receipt((id, duplicate)))
}

fn check_workflow(path: &str) -> Result<(), Problem> {
    if !(1..=MAX_WORKFLOW_BYTES).contains(&path.len())
        || path.contains("..")
        || path.contains(char::is_control)
    {
        let why = format!("expected 1 to {MAX_WORKFLOW_BYTES} bytes without .. or control characters");
        return Err(Problem::invalid("workflow", why));
    }
    Ok(())
}

/// Refuses refs of pull requests: they would run workflows of people who may not push, with this repository's
/// secrets. Whether a short name is a branch or a tag is decided when it is looked up.
fn check_branch_or_tag(git_ref: &str) -> Result<(), Problem> {
    check_ref(git_ref).map_err(|error| Problem::invalid("git_ref", error))?;
    let allowed = ["refs/heads/", "refs/tags/"].iter().any(|kind| git_ref.starts_with(kind));
    if git_ref.starts_with("refs/") && !allowed {
        let why = "expected the name of a branch or a tag, refs/heads/... or refs/tags/...";
        return Err(Problem::invalid("git_ref", why));
    }
    Ok(())
}

fn dispatch_payload(inputs: BTreeMap<String, Input>, git_ref: &str, workflow: &str) -> Value {
    let inputs = inputs.into_iter().map(|(name, value)| {
        let value = match value {
            Input::Text(text) => Value::String(text),
            Input::Boolean(value) => Value::Bool(value),
            Input::Number(value) => json!(value),
        };
        (name, value)
    });
    json!({ "inputs": serde_json::Map::from_iter(inputs), "ref": git_ref, "workflow": workflow })
}

/// Waits for the first try to expand a delivery of one workflow, and fails if its name, ref or inputs were refused. Every other
/// fault of such a delivery becomes a failed run.
async fn check_inputs(call: &Context<'_>, id: DeliveryId) -> Result<(), Problem> {
    let mut applied = call.api.store.applied();
    let state =
        || call.queries().open_work().delivery(id).map(|delivery| (delivery.tries, delivery.state.clone()));
    let is_tried = |_: &_| match state() {
        Some((tries, DeliveryState::Pending { .. })) => tries > 0,
        Some((_, DeliveryState::Expanded { .. })) => true,
        Some((_, DeliveryState::Expanding { .. })) | None => false,
    };
    // The delivery is accepted, whether or not the wait ends in time.
    drop(tokio::time::timeout(EXPANSION_WAIT, applied.wait_for(is_tried)).await);
    match state() {
        Some((_, DeliveryState::Expanded { runs, reason })) if runs.is_empty() => {
            Err(Problem::invalid("dispatch", reason))
        }
        _ => Ok(()),
    }
}

endpoint!(StartTrial => start_trial);

async fn start_trial(call: &mut Call<'_, StartTrial>) -> Result<DeliveryReceipt, Problem> {
    let repo = call.path_repo()?;
    let dto::Trial { workflow, git_ref, base, commit, pack, title, inputs, secrets } = call.body().await?;
    check_workflow(&workflow)?;
    check_branch_or_tag(&git_ref)?;
    if let Some((field, _)) =
        [("base", &base), ("commit", &commit)].into_iter().find(|(_, id)| !is_commit_id(id))
    {
        return Err(Problem::invalid(field, "expected a full commit id"));
    }
    let git_ref = if git_ref.starts_with("refs/") { git_ref } else { format!("refs/heads/{git_ref}") };
    let pack = STANDARD.decode(pack).map_err(|error| Problem::invalid("pack", error))?;
    let title = shorten(title.lines().next().unwrap_or_default(), MAX_TITLE_CHARS);
    let (kind, payload) = match inputs {
        Some(inputs) => (EventKind::WorkflowDispatch, dispatch_payload(inputs, &git_ref, &workflow)),
        None => {
            let head = json!({ "id": commit, "message": title });
            (EventKind::Push, json!({ "ref": git_ref, "before": base, "after": commit, "head_commit": head }))
        }
    };
    let sender = call.caller.sender();
    let payload = payload.to_string();
    let before = base.clone();
    let event = Box::new(Event { git_ref, commit, before, sender, title, payload, ..Event::new(kind) });
    call.api.admit_new_jobs()?;
    let id = DeliveryId::from_parts(now(), rand::random());
    let trial = domain::Trial { delivery: id, base, has_secrets: secrets };
    match call.propose(AcceptTrial { repo, trial, event, path: workflow, pack: pack.into() }.into()).await? {
        Reply::Delivery { .. } => check_inputs(call, id).await.map(|()| receipt((id, false))),
        other => Err(Problem::unexpected_reply(other)),
    }
}

endpoint!(TellRepository => tell_repository);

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
    accept(call, &name, identity, event, String::new(), "client_payload").await.map(receipt)
}

/// The parts of a request that identify a retry as a duplicate.
struct RequestIdentity<'a> {
    /// The idempotency key, prefixed with the token's id; empty if there is none.
    key: String,
    body: &'a [u8],
}

/// Returns the delivery's id, and whether it was accepted before.
async fn accept(
    call: &Context<'_>,
    name: &RepoName,
    identity: RequestIdentity<'_>,
    event: Event,
    only_path: String,
    field: &str,
) -> Result<(DeliveryId, bool), Problem> {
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
    let command = Command::from(state_machine::AcceptDelivery { id, repo, key, digest, event, only_path });
    match call.propose(command).await? {
        Reply::Delivery { id, duplicate } => Ok((id, duplicate)),
        other => Err(Problem::unexpected_reply(other)),
    }
}

fn receipt((id, duplicate): (DeliveryId, bool)) -> DeliveryReceipt {
    DeliveryReceipt { delivery: Some(id.to_string()), duplicate, reason: None, more: Vec::new() }
}
