//! Accepts manual dispatches and events of other systems as deliveries.

use domain::{Command, DeliveryId, Event, EventKind, Reply, RepoName, limits};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use sources::check_ref;
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{Accepted, Dispatch, Input, MAX_EVENT_BYTES, MAX_WORKFLOW_BYTES, RepositoryEvent};
use super::problem::Problem;
use super::repos::repo_id;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json as answer, now, unexpected};

pub(super) async fn dispatch(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let wanted: Dispatch = request::json(&body)?;
    check_ref(&wanted.git_ref).map_err(|error| Problem::invalid("git_ref", error))?;
    let workflow = &wanted.workflow;
    if !(1..=MAX_WORKFLOW_BYTES).contains(&workflow.len())
        || workflow.contains("..")
        || workflow.contains(char::is_control)
    {
        let why = format!("expected 1 to {MAX_WORKFLOW_BYTES} bytes without .. or control characters");
        return Err(Problem::invalid("workflow", why));
    }
    let git_ref = wanted.git_ref;
    // Refuse refs of pull requests: they would run workflows of people who may not push, with this
    // repository's secrets. Whether a short name is a branch or a tag is decided when it is looked up.
    let allowed = ["refs/heads/", "refs/tags/"].iter().any(|kind| git_ref.starts_with(kind));
    if git_ref.starts_with("refs/") && !allowed {
        let why = "expected the name of a branch or a tag, refs/heads/... or refs/tags/...";
        return Err(Problem::invalid("git_ref", why));
    }
    let inputs = wanted.inputs.into_iter().map(|(name, value)| {
        let value = match value {
            Input::Text(text) => Value::String(text),
            Input::Boolean(value) => Value::Bool(value),
            Input::Number(value) => json!(value),
        };
        (name, value)
    });
    let inputs: serde_json::Map<_, _> = inputs.collect();
    let payload = json!({ "inputs": inputs, "ref": git_ref, "workflow": wanted.workflow });
    let event = Event {
        git_ref,
        sender: caller.sender(),
        payload: payload.to_string(),
        ..Event::of(EventKind::WorkflowDispatch)
    };
    let identity = RequestIdentity { caller, key: request.idempotency_key(caller.token)?, body: &body };
    accept(api, &name, identity, (event, wanted.workflow), "inputs").await
}

pub(super) async fn repository_event(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let wanted: RepositoryEvent = request::json(&body)?;
    let kind = &wanted.event_type;
    if !(1..=MAX_EVENT_BYTES).contains(&kind.len()) || kind.contains(char::is_control) {
        let why = format!("expected 1 to {MAX_EVENT_BYTES} bytes without control characters");
        return Err(Problem::invalid("event_type", why));
    }
    let payload = json!({ "action": kind, "client_payload": wanted.client_payload });
    let event = Event {
        sender: caller.sender(),
        title: kind.clone(),
        payload: payload.to_string(),
        ..Event::of(EventKind::RepositoryDispatch)
    };
    let identity = RequestIdentity { caller, key: request.idempotency_key(caller.token)?, body: &body };
    accept(api, &name, identity, (event, String::new()), "client_payload").await
}

/// Who sent the request, and what identifies a repetition of it.
struct RequestIdentity<'a> {
    caller: &'a Caller,
    /// The idempotency key, prefixed with the token's id; empty if there is none.
    key: String,
    body: &'a [u8],
}

async fn accept(
    api: &Api,
    name: &RepoName,
    identity: RequestIdentity<'_>,
    (event, only_path): (Event, String),
    field: &str,
) -> Answer {
    let most = limits::MAX_PAYLOAD_BYTES;
    if event.payload.len() > most {
        let why = format!("the whole event takes {} bytes, the limit is {most}", event.payload.len());
        return Err(Problem::invalid(field, why));
    }
    let repo = repo_id(api, name)?;
    api.admit()?;
    let id = DeliveryId::from_parts(now(), rand::random());
    // A request without a key or with a new one is never a repetition, so its digest must be unique.
    let own = if identity.key.is_empty() { id.to_string() } else { identity.key.clone() };
    let digest = Sha256::new_with_prefix(own).chain_update([0]).chain_update(identity.body).finalize().into();
    let key = if identity.key.is_empty() { identity.key } else { format!("api:{}", identity.key) };
    let command = Command::AcceptDelivery { id, repo, key, digest, event, only_path };
    match api.propose(identity.caller, command).await? {
        Reply::Delivery { id, duplicate } => {
            let delivery = Some(id.to_string());
            answer(StatusCode::ACCEPTED, &Accepted { delivery, duplicate, reason: None, more: Vec::new() })
        }
        other => Err(unexpected(other)),
    }
}
