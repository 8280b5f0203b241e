//! Receives the webhooks of repositories. `github_hooks.rs` shares most steps for the webhook of a GitHub App.
//!
//! The handler reads the body, checks the signature over its raw bytes, commits the deliveries, and answers 202.
//! A delivery is one event that may start runs. One webhook can have several, such as a push to several refs.
//!
//! Anyone can send a webhook. So until its signature is checked, the answer must not reveal which repositories exist.

use std::sync::Arc;

use clock::now;
use domain::{ContactKind, DeliveryId, Reply, Repo, RepoId, RepoName};
use forge::{Deliveries, Webhook, WebhookError};
use secrets::Purpose;
use state_machine::Command;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use warp::http::HeaderMap;

use crate::auth::cannot_verify;
use crate::dto::DeliveryReceipt;
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::request::Request;
use crate::services::Api;
pub use api_model::operations::hooks::ReceiveWebhook;

/// The metric that counts webhooks by forge and outcome.
pub const WEBHOOKS: &str = "troupe_webhooks_total";
/// The metric's label for the forge of a webhook that was refused before it was parsed.
const UNKNOWN_FORGE: &str = "unknown";

/// Limits the webhooks that are parsed at once. Parsing may briefly need several times the body's size in memory.
const MAX_PARSERS: usize = 4;
/// Limits the tasks of [`report_contact_in_background`], because anyone can cause them with bad webhooks.
const MAX_PENDING_REPORTS: usize = 8;

/// Creates the semaphore that limits how many webhooks are parsed at once.
#[must_use]
pub fn hook_parser_permits() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(MAX_PARSERS))
}

pub(super) fn count_webhook(forge: &'static str, outcome: &'static str) {
    metrics::counter!(WEBHOOKS, "forge" => forge, "outcome" => outcome).increment(1);
}

endpoint!(ReceiveWebhook => receive_webhook, without_token);

async fn receive_webhook(api: &Api, request: &mut Request) -> Result<DeliveryReceipt, Problem> {
    let name: RepoName = request.path_param("repo")?;
    let (body, _memory_permit) = read_body(api, request).await?;

    // An unknown repository is not refused yet. Its webhook must fail like one with a wrong signature.
    let recipient = find_recipient(api, &name);
    let secret = match &recipient {
        Some(recipient) => Some(decrypt_webhook_secret(api, &recipient.repo)?),
        None => None,
    };
    let verified = match verify_and_parse(api, request, body, secret, |_| ()).await? {
        Ok(verified) => verified,
        Err(why) => {
            report_rejection(api, &name, recipient.as_ref(), &why);
            return Err(rejection_problem(why));
        }
    };
    // The webhook of an unknown repository was checked against a random secret, and so has been rejected above.
    let Some(recipient) = recipient else { return Err(bad_signature()) };

    if !recipient.matches_payload(&verified.webhook.repository) {
        return Err(refuse_wrong_repository(api, &name, recipient.id, &verified.webhook));
    }

    commit_deliveries(api, verified.webhook.forge.as_str(), recipient.id, verified.deliveries).await
}

/// Reads a webhook's body. Hold the permit for as long as the body is kept: it reserves the body's memory.
pub(super) async fn read_body(
    api: &Api,
    request: &mut Request,
) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), Problem> {
    let limit = api.http.max_hook_bytes;
    let timeout = api.http.body_timeout();
    api.hook_memory.read(request, limit, timeout).await.inspect_err(|problem| {
        if problem.code == Code::Unavailable {
            count_webhook(UNKNOWN_FORGE, "no_room");
        }
    })
}

/// The repository that a webhook's URL names.
struct Recipient {
    id: RepoId,
    repo: Repo,
    /// True if the URL has the repository's id in place of its name. Troupe creates such a webhook when a repository
    /// is enabled through a connection to its forge.
    is_named_by_id: bool,
}

impl Recipient {
    /// Returns whether a payload about `in_payload` is meant for this repository.
    fn matches_payload(&self, in_payload: &forge::Repository) -> bool {
        // Troupe has created this webhook and shared the secret with no other, so the signature is enough. The payload
        // may have another name, because the repository may have been renamed.
        if self.is_named_by_id {
            return true;
        }

        let names_no_repository = in_payload.name.is_empty();
        names_no_repository
            || in_payload.name == self.repo.name.as_str()
            || in_payload.is_cloned_from(&self.repo.clone_url)
    }
}

/// Finds the repository for the last part of a webhook's URL, which is an id or a name.
fn find_recipient(api: &Api, name: &RepoName) -> Option<Recipient> {
    let queries = api.queries(None);
    // Only a repository that is linked to a forge can be named by its id.
    let linked_id = name.as_str().parse::<RepoId>().ok().filter(|id| queries.repo_link(*id).is_some());

    let found_by_id = linked_id.and_then(|id| Some((id, queries.repo(id)?)));
    let (id, repo) = found_by_id.or_else(|| queries.find_repo(name))?;
    Some(Recipient { id, repo: repo.clone(), is_named_by_id: linked_id.is_some() })
}

/// Decrypts the repository's webhook secret. The cause of a failure is only logged, because the sender is not
/// authenticated yet.
fn decrypt_webhook_secret(api: &Api, repo: &Repo) -> Result<String, Problem> {
    api.vault.open(repo.sealing_name(), Purpose::Webhooks, &repo.webhook_secret.0).map_err(|why| {
        tracing::warn!(repository = repo.name.as_str(), %why, "cannot open the webhook secret of a repository");
        count_webhook(UNKNOWN_FORGE, "sealed");
        Problem::new(Code::Unavailable, "cannot check signatures now; see the node's log")
    })
}

/// A webhook with a valid signature.
pub(super) struct VerifiedWebhook<T> {
    /// Its field `json` is empty, to save memory.
    pub(super) webhook: Webhook,
    pub(super) deliveries: Deliveries,
    /// The result of the `extract` function that was passed to [`verify_and_parse`].
    pub(super) extracted: T,
}

/// Checks a webhook's signature and parses its body. That happens on a blocking thread, because a body can have many
/// MiB. The JSON is dropped afterwards, so a caller that needs more from it reads that in `extract`.
///
/// The outer error means that this node has failed. The inner error means that the webhook is rejected.
pub(super) async fn verify_and_parse<T: Send + 'static>(
    api: &Api,
    request: &mut Request,
    body: Vec<u8>,
    secret: Option<String>,
    extract: fn(&Webhook) -> T,
) -> Result<Result<VerifiedWebhook<T>, WebhookError>, Problem> {
    // Without a secret, check against a random one, so that the answer does not reveal which names exist.
    let secret = secret.unwrap_or_else(|| hex::encode(rand::random::<[u8; 32]>()));
    let headers = std::mem::take(&mut request.headers);
    let now_seconds = now().0 / 1000;

    let parser_permit = Arc::clone(&api.hook_readers).acquire_owned().await;
    let parsing = traced::spawn_blocking(move || {
        // The thread holds the permit, because it keeps running after the client disconnects.
        let _parser_permit = parser_permit;
        let mut webhook = forge::receive(&ForgeHeaders(&headers), &body, &secret, now_seconds)?;
        let deliveries = webhook.deliveries();
        let extracted = extract(&webhook);
        webhook.json = Vec::new();
        Ok(VerifiedWebhook { webhook, deliveries, extracted })
    });

    let Ok(parsed) = parsing.await else {
        return Err(Problem::new(Code::Internal, "cannot read the webhook; see the node's log"));
    };
    if request.may_be_stale && matches!(parsed, Err(WebhookError::Unauthorized { .. })) {
        count_webhook(UNKNOWN_FORGE, "unavailable");
        return Err(cannot_verify("repository or webhook secret"));
    }
    Ok(parsed.inspect_err(|_| count_webhook(UNKNOWN_FORGE, "rejected")))
}

/// Lets the crate `forge` read a request's headers.
struct ForgeHeaders<'a>(&'a HeaderMap);

impl forge::Headers for ForgeHeaders<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(|value| value.to_str().ok())
    }
}

/// Commits the deliveries of a verified webhook. Drops those that can start no run, such as events that no workflow
/// listens for.
pub(super) async fn commit_deliveries(
    api: &Api,
    forge: &'static str,
    repo: RepoId,
    deliveries: Deliveries,
) -> Result<DeliveryReceipt, Problem> {
    let admission = api.connector.admit(repo, deliveries).await.or_problem()?;
    let commands = admission.commands();
    let reason = admission.reason;

    if commands.is_empty() {
        count_webhook(forge, "no_run");
        report_contact_in_background(api, repo, ContactKind::Webhook, None);
        return Ok(DeliveryReceipt { delivery: None, duplicate: false, reason, more: Vec::new() });
    }

    let mut ids = Vec::new();
    let mut all_are_duplicates = true;
    for command in commands {
        let delivery = commit_delivery(api, forge, command).await?;
        ids.push(delivery.id.to_string());
        all_are_duplicates &= delivery.is_duplicate;
    }

    // The receipt names the first delivery in `delivery`, and the others in `more`.
    let more = ids.split_off(1);
    Ok(DeliveryReceipt { delivery: ids.pop(), duplicate: all_are_duplicates, reason, more })
}

struct CommittedDelivery {
    id: DeliveryId,
    /// True if an earlier webhook has brought the same delivery.
    is_duplicate: bool,
}

async fn commit_delivery(
    api: &Api,
    forge: &'static str,
    command: Command,
) -> Result<CommittedDelivery, Problem> {
    // Refuse the delivery if the queue or this node's disk is full.
    if let Err(problem) = api.admit_new_jobs() {
        let outcome = if problem.code == Code::NoSpace { "no_space" } else { "queue_full" };
        count_webhook(forge, outcome);
        return Err(problem);
    }

    // The key is only logged. It has the forge's id of the webhook, by which an operator can find the delivery.
    let key = match &command {
        Command::AcceptDelivery(accept) => accept.key.clone(),
        _ => String::new(),
    };
    let proposed = api.store.propose(command).await;
    let committed = proposed.inspect_err(|_| count_webhook(forge, "unavailable")).or_problem()?;

    match committed.reply {
        Reply::Delivery { id, duplicate } => {
            count_webhook(forge, if duplicate { "duplicate" } else { "accepted" });
            tracing::info!(delivery = %id, ?key, duplicate, "accepted a delivery");
            Ok(CommittedDelivery { id, is_duplicate: duplicate })
        }
        other => {
            count_webhook(forge, "refused");
            Err(Problem::unexpected_reply(other))
        }
    }
}

/// Returns the answer for the sender of a rejected webhook.
pub(super) fn rejection_problem(why: WebhookError) -> Problem {
    let detail = why.to_string();
    match why {
        WebhookError::UnknownForge => Problem::invalid("headers", detail),
        WebhookError::Unauthorized { .. } => bad_signature(),
        WebhookError::Malformed { .. } => Problem::invalid("body", detail),
    }
}

fn bad_signature() -> Problem {
    let detail = "the signature is missing or wrong, or there is no repository with this name";
    Problem::new(Code::Unauthorized, detail)
}

/// Logs a rejected webhook. If its repository exists, also shows the rejection on the repository's page.
fn report_rejection(api: &Api, name: &RepoName, recipient: Option<&Recipient>, why: &WebhookError) {
    tracing::info!(repository = %name, is_registered = recipient.is_some(), %why, "rejected a webhook");
    let Some(recipient) = recipient else { return };

    // The page must show no text that an unknown sender has chosen. `why` is shown only for a malformed webhook,
    // because that one has passed the signature check.
    let (kind, error) = match why {
        WebhookError::UnknownForge => {
            (ContactKind::UnsignedRequest, "it had the headers of no known forge".to_owned())
        }
        WebhookError::Unauthorized { .. } => (
            ContactKind::UnsignedRequest,
            "its signature was missing or wrong; compare the secrets".to_owned(),
        ),
        WebhookError::Malformed { .. } => (ContactKind::Webhook, why.to_string()),
    };
    report_contact_in_background(api, recipient.id, kind, Some(error));
}

/// Reports a signed webhook whose payload is about another repository, and returns the answer for its sender.
fn refuse_wrong_repository(api: &Api, name: &RepoName, repo: RepoId, webhook: &Webhook) -> Problem {
    count_webhook(webhook.forge.as_str(), "wrong_repository");
    tracing::info!(repository = %name, "rejected a webhook whose payload is for another repository");

    let name_in_payload = &webhook.repository.name;
    let advice = format!(
        "if the repository was renamed or moved, set its new URL: troupe repo add {name} URL --renamed"
    );
    let detail = format!("the payload is for repository {name_in_payload:?}, not {name}; {advice}");
    report_contact_in_background(api, repo, ContactKind::Webhook, Some(detail.clone()));
    Problem::new(Code::Forbidden, detail)
}

/// Records a webhook that led to no delivery as a *contact*: a sign of life from the forge, which the repository's
/// page shows. The answer to the webhook does not wait for that, because the delay would reveal which repositories
/// exist.
fn report_contact_in_background(api: &Api, repo: RepoId, kind: ContactKind, error: Option<String>) {
    static PERMITS: Semaphore = Semaphore::const_new(MAX_PENDING_REPORTS);
    let Ok(permit) = PERMITS.try_acquire() else { return };

    let connector = api.connector.clone();
    let report = async move {
        connector.report_contact(repo, kind, error).await;
        drop(permit);
    };
    api.tasks.spawn(api.shutdown.clone().run_until_cancelled_owned(report));
}
