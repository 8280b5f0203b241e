//! Receives webhooks: checks the signature over the raw bytes, commits the delivery, then answers 202.
//!
//! Must not depend on how forges write their events (forge/).

use std::sync::Arc;

use domain::{ClusterState, Command, DeliveryId, EventKind, Reply, RepoId, RepoName, Timestamp};
use forge::{Deliveries, Delivery, Received, Rejected};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use vault::Purpose;
use warp::http::{HeaderMap, StatusCode};

use super::dto::Accepted;
use super::problem::{Code, Problem};
use super::request::Request;
use super::routes::Api;
use super::{Answer, json, now, unexpected};
use crate::telemetry::WEBHOOKS;

/// Limits the memory used by webhook bodies being read. Anyone can make a node use this much, even without a
/// secret.
const ROOM: usize = 256 << 20;

/// Limits the memory used by webhook bodies being read.
#[must_use]
pub fn room() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(ROOM))
}

/// Limits the webhooks that are parsed at the same time. Each may take several times its size for a moment.
#[must_use]
pub fn readers() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(4))
}

struct Headers<'a>(&'a HeaderMap);

impl forge::Headers for Headers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(|value| value.to_str().ok())
    }
}

fn count(forge: &'static str, outcome: &'static str) {
    metrics::counter!(WEBHOOKS, "forge" => forge, "outcome" => outcome).increment(1);
}

pub(super) async fn receive(api: &Api, request: &mut Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let (limit, timeout) = (api.http.max_hook_bytes, api.http.body_timeout());
    let (body, _held) =
        request.bytes_within(limit, timeout, &api.hook_room).await.inspect_err(|refused| {
            if refused.code == Code::Unavailable {
                count("unknown", "no_room");
            }
        })?;
    let known = api.store.state().find_repo(&name).map(|(id, record)| (id, record.clone()));
    // Answer every unsigned request the same way, so that it does not reveal which repositories exist.
    let secret = match &known {
        Some((_, record)) => opened(api, record)?,
        None => hex::encode(rand::random::<[u8; 32]>()),
    };
    let seconds = now().0 / 1000;
    let (received, told) = read(api, std::mem::take(&mut request.headers), body, secret, seconds)
        .await?
        .inspect_err(|why| {
            tracing::debug!(repository = %name, known = known.is_some(), %why, "rejected a webhook");
            count("unknown", "rejected");
        })
        .map_err(rejected)?;
    let Some((repo, record)) = known else { return Err(unsigned()) };
    let forge = received.forge.as_str();
    if !is_about(&received.repository, &record) {
        count(forge, "wrong_repository");
        let about = &received.repository.name;
        let how = format!(
            "if the repository was renamed or moved, set its new URL: troupe repo add {name} URL --renamed"
        );
        let detail = format!("the payload is for repository {about:?}, not {name}; {how}");
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let (wanted, reason) = wanted(api, repo, told).await?;
    if wanted.is_empty() {
        count(forge, "no_run");
        let answer = Accepted { delivery: None, duplicate: false, reason, more: Vec::new() };
        return json(StatusCode::OK, &answer);
    }
    // Accept the deliveries one after the other, so that they are built in the order of the push. If one
    // cannot be accepted, the forge gets an error and sends the webhook again; the earlier ones are then
    // recognized by their keys.
    let mut ids = Vec::new();
    let mut duplicate = true;
    for (place, delivery) in wanted.into_iter().enumerate() {
        // The ids are in the order of the webhook, even if all are made in the same millisecond.
        let id = DeliveryId::from_parts(Timestamp(now().0 + place as u64), rand::random());
        let (id, known) = accept(api, forge, (repo, id), delivery).await?;
        ids.push(id);
        duplicate &= known;
    }
    let first = (!ids.is_empty()).then(|| ids.remove(0));
    json(StatusCode::ACCEPTED, &Accepted { delivery: first, duplicate, reason, more: ids })
}

/// Checks and parses a webhook on a blocking thread, because bodies of many MiB take a while.
async fn read(
    api: &Api,
    headers: HeaderMap,
    body: Vec<u8>,
    secret: String,
    seconds: u64,
) -> Result<Result<(Received, Deliveries), Rejected>, Problem> {
    let reader = Arc::clone(&api.hook_readers).acquire_owned().await;
    let read = tokio::task::spawn_blocking(move || {
        // The thread keeps it, because it goes on when the client goes away.
        let _reader = reader;
        let mut received = forge::receive(&Headers(&headers), &body, &secret, seconds)?;
        let told = received.deliveries();
        received.json = Vec::new();
        Ok((received, told))
    });
    read.await.map_err(|_| Problem::new(Code::Internal, "reading the webhook failed; see the node's log"))
}

/// Leaves out the events that no workflow listens for, without writing to the log: forges send every comment of
/// busy repositories. Also returns why no run follows, or why none follows from a part of the webhook.
async fn wanted(
    api: &Api,
    repo: RepoId,
    told: Deliveries,
) -> Result<(Vec<Delivery>, Option<String>), Problem> {
    let all = || told.all.iter().chain(&told.implied);
    if all().any(|one| unheard(&api.store.state(), repo, one).is_some()) {
        // This node may not have applied the push that brought the workflow.
        api.store.linearizable().await?;
    }
    let state = api.store.state();
    let reason = told.reason().or_else(|| {
        let reasons = told.all.iter().map(|one| unheard(&state, repo, one));
        reasons.collect::<Option<Vec<_>>>()?.into_iter().next()
    });
    let is_heard = |one: &Delivery| unheard(&state, repo, one).is_none();
    // Almost every push to a new repository creates a ref, so a workflow must be known to listen for that.
    let is_asked_for = |one: &Delivery| {
        let (kind, action) = (one.event.kind, &one.action);
        let is_known_to_be = || state.listens(repo, kind, action) == Some(true);
        is_heard(one) && (kind == EventKind::PullRequestTarget || is_known_to_be())
    };
    let mut wanted: Vec<_> = told.all.into_iter().filter(is_heard).collect();
    wanted.extend(told.implied.into_iter().filter(is_asked_for));
    Ok((wanted, reason))
}

/// Why an event cannot start a run. None if it can, or if that is not known.
fn unheard(state: &ClusterState, repo: RepoId, delivery: &Delivery) -> Option<String> {
    let (kind, action) = (delivery.event.kind, &*delivery.action);
    let name =
        if action.is_empty() { kind.as_str().to_owned() } else { format!("{} {action}", kind.as_str()) };
    if state.release < kind.since() {
        return Some(format!("{name} starts runs once all nodes have release {}", kind.since()));
    }
    let is_unheard = kind.is_of_default_branch() && state.listens(repo, kind, action) == Some(false);
    is_unheard.then(|| format!("no workflow of the default branch runs for {name}"))
}

/// Commits one delivery. Returns its id and whether it was already accepted before.
async fn accept(
    api: &Api,
    forge: &'static str,
    (repo, id): (RepoId, DeliveryId),
    delivery: Delivery,
) -> Result<(String, bool), Problem> {
    api.admit().inspect_err(|refused| {
        count(forge, if refused.code == Code::NoSpace { "no_space" } else { "queue_full" });
    })?;
    // The forge's digest covers event and body; keys are per repository.
    let mut digest = Sha256::new();
    digest.update(repo.to_string());
    digest.update(delivery.digest);
    let command = Command::AcceptDelivery {
        id,
        repo,
        key: delivery.key,
        digest: digest.finalize().into(),
        event: delivery.event.for_release(api.store.state().release),
        only_path: String::new(),
    };
    let committed = api.store.propose(command).await.inspect_err(|_| count(forge, "unavailable"))?;
    match committed.reply {
        Reply::Delivery { id, duplicate } => {
            count(forge, if duplicate { "duplicate" } else { "accepted" });
            Ok((id.to_string(), duplicate))
        }
        other => {
            count(forge, "refused");
            Err(unexpected(other))
        }
    }
}

/// Opens the repository's webhook secret. If that fails, strangers learn only that signatures cannot be
/// checked.
fn opened(api: &Api, record: &domain::Repo) -> Result<String, Problem> {
    let name = record.name.as_str();
    api.vault.open(name, Purpose::Webhooks, &record.webhook_secret.0).map_err(|why| {
        tracing::warn!(repository = name, %why, "cannot open the webhook secret of a repository");
        count("unknown", "sealed");
        Problem::new(Code::Unavailable, "this node cannot check signatures now; see its log")
    })
}

fn unsigned() -> Problem {
    let detail = "the signature is missing or wrong, or there is no repository with this name";
    Problem::new(Code::Unauthorized, detail)
}

fn rejected(why: Rejected) -> Problem {
    let detail = why.to_string();
    match why {
        Rejected::UnknownForge => Problem::invalid("headers", detail),
        Rejected::Unauthorized { .. } => unsigned(),
        Rejected::Malformed { .. } => Problem::invalid("body", detail),
    }
}

/// Whether the payload is for this repository: by its name here, or by the end of its clone URL's path. A
/// payload that names no repository is for the one whose secret signed it.
fn is_about(told: &forge::Repository, repo: &domain::Repo) -> bool {
    told.name.is_empty() || repo.name.as_str() == told.name || told.is_cloned_from(&repo.clone_url)
}
