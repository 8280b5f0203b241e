//! Receives webhooks: checks the signature over the raw bytes, commits the delivery, then answers 202.

use std::sync::Arc;

use clock::now;
use domain::{ContactKind, Reply, RepoId, RepoName};
use forge::{Deliveries, Webhook, WebhookError};
use secrets::Purpose;
use state_machine::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use warp::http::HeaderMap;

use crate::dto::DeliveryReceipt;
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::request::Request;
use crate::services::Api;
pub use api_model::operations::hooks::ReceiveWebhook;

/// Counts webhooks by forge and outcome.
pub const WEBHOOKS: &str = "troupe_webhooks_total";

/// Creates the semaphore that limits concurrent webhook parsing. Parsing may briefly need several times the
/// body's size in memory.
#[must_use]
pub fn hook_parser_permits() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(4))
}

struct Headers<'a>(&'a HeaderMap);

impl forge::Headers for Headers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(|value| value.to_str().ok())
    }
}

pub(super) fn count_webhook(forge: &'static str, outcome: &'static str) {
    metrics::counter!(WEBHOOKS, "forge" => forge, "outcome" => outcome).increment(1);
}

endpoint!(ReceiveWebhook => receive_webhook, without_token);

async fn receive_webhook(api: &Api, request: &mut Request) -> Result<DeliveryReceipt, Problem> {
    let name: RepoName = request.path_param("repo")?;
    let (body, _permit) = read_body(api, request).await?;
    let queries = api.queries(None);
    // The webhook of an enabled repository has the repository's id in its URL.
    let enabled = name.as_str().parse().ok().filter(|id| queries.repo_link(*id).is_some());
    let known = enabled.and_then(|id| Some((id, queries.repo(id)?))).or_else(|| queries.find_repo(&name));
    let known = known.map(|(id, record)| (id, record.clone()));
    drop(queries);
    let secret = known.as_ref().map(|(_, record)| webhook_secret(api, record)).transpose()?;
    let (received, reported, ()) =
        verify_and_parse(api, request, body, secret, |_| ()).await?.map_err(|why| {
            tracing::info!(repository = %name, is_registered = known.is_some(), %why, "rejected a webhook");
            if let Some((repo, _)) = &known {
                let is_signed = matches!(why, WebhookError::Malformed { .. });
                let kind = if is_signed { ContactKind::Webhook } else { ContactKind::UnsignedRequest };
                report_in_background(api, *repo, kind, Some(rejection_for_owners(&why)));
            }
            rejection_problem(why)
        })?;
    let Some((repo, record)) = known else { return Err(bad_signature()) };
    let forge = received.forge.as_str();
    // Only its own webhook has the secret of an enabled repository, whatever its name is by now.
    if enabled.is_none() && !is_for_repo(&received.repository, &record) {
        count_webhook(forge, "wrong_repository");
        let about = &received.repository.name;
        tracing::info!(repository = %name, "rejected a webhook whose payload is for another repository");
        let how = format!(
            "if the repository was renamed or moved, set its new URL: troupe repo add {name} URL --renamed"
        );
        let detail = format!("the payload is for repository {about:?}, not {name}; {how}");
        report_in_background(api, repo, ContactKind::Webhook, Some(detail.clone()));
        return Err(Problem::new(Code::Forbidden, detail));
    }
    accept_all(api, forge, repo, reported).await
}

pub(super) async fn read_body(
    api: &Api,
    request: &mut Request,
) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), Problem> {
    let limit = api.http.max_hook_bytes;
    let timeout = api.http.body_timeout();
    api.hook_memory.read(request, limit, timeout).await.inspect_err(|refused| {
        if refused.code == Code::Unavailable {
            count_webhook("unknown", "no_room");
        }
    })
}

/// Shows a webhook that started no delivery on the repository's page. The answer does not wait for that, because
/// its delay would reveal which repositories exist.
fn report_in_background(api: &Api, repo: RepoId, kind: ContactKind, error: Option<String>) {
    /// Limits the reports in flight. Anyone can send bad webhooks.
    static PERMITS: Semaphore = Semaphore::const_new(8);
    let (connector, Ok(permit)) = (api.connector.clone(), PERMITS.try_acquire()) else { return };
    api.tasks.spawn(api.shutdown.clone().run_until_cancelled_owned(async move {
        connector.report_contact(repo, kind, error).await;
        drop(permit);
    }));
}

/// Says why a webhook was rejected, without any text from a sender who has not proved anything.
fn rejection_for_owners(why: &WebhookError) -> String {
    match why {
        WebhookError::UnknownForge => "it had the headers of no known forge".to_owned(),
        WebhookError::Unauthorized { .. } => {
            "its signature was missing or wrong; compare the secrets".to_owned()
        }
        WebhookError::Malformed { .. } => why.to_string(),
    }
}

/// Commits the deliveries of a verified webhook.
pub(super) async fn accept_all(
    api: &Api,
    forge: &'static str,
    repo: RepoId,
    reported: Deliveries,
) -> Result<DeliveryReceipt, Problem> {
    let admission = api.connector.admit(repo, reported).await.or_problem()?;
    let commands = admission.commands();
    let reason = admission.reason;
    if commands.is_empty() {
        count_webhook(forge, "no_run");
        report_in_background(api, repo, ContactKind::Webhook, None);
        let answer = DeliveryReceipt { delivery: None, duplicate: false, reason, more: Vec::new() };
        return Ok(answer);
    }
    let mut ids = Vec::new();
    let mut duplicate = true;
    for command in commands {
        let (id, known) = accept(api, forge, command).await?;
        ids.push(id);
        duplicate &= known;
    }
    let first = (!ids.is_empty()).then(|| ids.remove(0));
    Ok(DeliveryReceipt { delivery: first, duplicate, reason, more: ids })
}

/// Checks and parses a webhook on a blocking thread, because bodies of many MiB take a while. `inspect` can read
/// more from the body, which is not kept.
pub(super) async fn verify_and_parse<T: Send + 'static>(
    api: &Api,
    request: &mut Request,
    body: Vec<u8>,
    secret: Option<String>,
    inspect: fn(&Webhook) -> T,
) -> Result<Result<(Webhook, Deliveries, T), WebhookError>, Problem> {
    // Without a secret, check against a random one, so that the answer does not reveal which names exist.
    let secret = secret.unwrap_or_else(|| hex::encode(rand::random::<[u8; 32]>()));
    let headers = std::mem::take(&mut request.headers);
    let seconds = now().0 / 1000;
    let reader = Arc::clone(&api.hook_readers).acquire_owned().await;
    let read = storage::traced::spawn_blocking(move || {
        // The thread holds the permit, because it keeps running after the client disconnects.
        let _reader = reader;
        let mut received = forge::receive(&Headers(&headers), &body, &secret, seconds)?;
        let reported = received.deliveries();
        let found = inspect(&received);
        received.json = Vec::new();
        Ok((received, reported, found))
    });
    let failed = |_| Problem::new(Code::Internal, "cannot read the webhook; see the node's log");
    Ok(read.await.map_err(failed)?.inspect_err(|_| count_webhook("unknown", "rejected")))
}

/// Commits one delivery. Returns its id and whether it was already accepted before.
async fn accept(api: &Api, forge: &'static str, command: Command) -> Result<(String, bool), Problem> {
    api.admit_new_jobs().inspect_err(|refused| {
        count_webhook(forge, if refused.code == Code::NoSpace { "no_space" } else { "queue_full" });
    })?;
    let key = match &command {
        Command::AcceptDelivery(accept) => accept.key.clone(),
        _ => String::new(),
    };
    let committed =
        api.store.propose(command).await.inspect_err(|_| count_webhook(forge, "unavailable")).or_problem()?;
    match committed.reply {
        Reply::Delivery { id, duplicate } => {
            count_webhook(forge, if duplicate { "duplicate" } else { "accepted" });
            tracing::info!(delivery = %id, ?key, duplicate, "accepted a delivery");
            Ok((id.to_string(), duplicate))
        }
        other => {
            count_webhook(forge, "refused");
            Err(Problem::unexpected_reply(other))
        }
    }
}

/// Decrypts the repository's webhook secret. The cause of a failure is only logged, because the sender is not
/// authenticated yet.
fn webhook_secret(api: &Api, record: &domain::Repo) -> Result<String, Problem> {
    let name = record.name.as_str();
    api.vault.open(record.sealing_name(), Purpose::Webhooks, &record.webhook_secret.0).map_err(|why| {
        tracing::warn!(repository = name, %why, "cannot open the webhook secret of a repository");
        count_webhook("unknown", "sealed");
        Problem::new(Code::Unavailable, "cannot check signatures now; see the node's log")
    })
}

fn bad_signature() -> Problem {
    let detail = "the signature is missing or wrong, or there is no repository with this name";
    Problem::new(Code::Unauthorized, detail)
}

pub(super) fn rejection_problem(why: WebhookError) -> Problem {
    let detail = why.to_string();
    match why {
        WebhookError::UnknownForge => Problem::invalid("headers", detail),
        WebhookError::Unauthorized { .. } => bad_signature(),
        WebhookError::Malformed { .. } => Problem::invalid("body", detail),
    }
}

/// Returns whether the payload's repository matches the registered name or the end of the clone URL's path. A
/// payload that names no repository always matches.
fn is_for_repo(reported: &forge::Repository, repo: &domain::Repo) -> bool {
    reported.name.is_empty()
        || repo.name.as_str() == reported.name
        || reported.is_cloned_from(&repo.clone_url)
}
