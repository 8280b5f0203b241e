//! Finds webhooks that a forge failed to deliver to the cluster, and asks the forge to resend them. A
//! duplicate of a webhook that did arrive is recognized by its delivery key.
//!
//! This needs a forge with a redelivery API, and a commit status token that may also manage webhooks. Forges
//! have rate limits, so a repository is checked less often while no webhooks are missing.

use std::collections::HashMap;
use std::time::Duration;

use common::Backoff;
use connections::ForgeClient;
use domain::{Fence, Repo, RepoId, StatusApi};
use expansion::contexts::urls::name_at_forge;
use forge::Forge;
use forge::missed::{DeliveryHistory, Hooks, find_own_hook, next_page};
use forge::status::{Request, RetryDecision};
use ractor::ActorProcessingErr;
use secrets::Purpose;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use super::QueueContext;

/// How long to wait after a refusal: the token may not manage webhooks, or the forge would not resend an
/// event.
const REFUSED_DELAY: Duration = Duration::from_secs(24 * 3600);
/// A new leader makes its first check after this fraction of the interval, because webhooks may have been
/// missed while there was no leader.
const FIRST_CHECK_DIVISOR: u32 = 10;
/// While a repository misses no webhooks, its check interval grows up to this multiple of the configured one.
const MAX_INTERVAL_FACTOR: u32 = 12;
/// Maximum number of pages of delivery history to read in one check.
const MAX_PAGES: usize = 20;
const MAX_RESENT: usize = 100;
/// The longest delay between two requests for the same event, as a multiple of the check interval.
const MAX_RESEND_FACTOR: u32 = 32;

/// The schedule and progress of the checks of one repository.
struct RepoCheck {
    next: Instant,
    pause: Duration,
    /// When each event may be requested again.
    due: HashMap<String, Instant>,
    /// Id of the newest delivery attempt at the last check that found nothing missing. Older attempts need
    /// not be read again.
    checked_up_to: u64,
    /// Version of the repository's settings. The checks start over when it changes.
    version: Fence,
}

pub(super) async fn run(queue: QueueContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let client = ForgeClient::new(queue.options.outbox.timeout)?;
    let interval = queue.options.missed_every;
    // Tick often enough to honour short retry delays, such as GitLab's after five requests in a minute.
    let mut tick =
        interval_at(Instant::now() + interval / FIRST_CHECK_DIVISOR, interval / FIRST_CHECK_DIVISOR);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut checks = HashMap::<RepoId, RepoCheck>::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            _ = tick.tick() => {}
        }
        let state = queue.replica.state();
        checks.retain(|repo, _| state.repos.contains(repo));
        let repos: Vec<_> = state.repos.iter().filter(|(_, repo)| repo.access.status.is_some()).collect();
        for (id, repo) in repos {
            let now = Instant::now();
            let version = repo.version;
            let first =
                || RepoCheck { next: now, pause: interval, due: HashMap::new(), checked_up_to: 0, version };
            let check = checks.entry(*id).or_insert_with(first);
            if check.version != version {
                // Start over, because the new settings may contain a different token.
                *check = first();
            }
            if check.next > now {
                continue;
            }
            let Some(result) =
                stop.run_until_cancelled(resend_missed(&queue, &client, *id, repo, check)).await
            else {
                return Ok(());
            };
            check.pause = match result {
                Ok(0) => Backoff::new(interval, interval * MAX_INTERVAL_FACTOR).next(Some(check.pause)),
                Ok(count) => {
                    tracing::info!(repository = %repo.name, count, "asked the forge to resend webhooks");
                    interval
                }
                Err(CheckError::Temporary(why, pause)) => {
                    tracing::debug!(repository = %repo.name, why, "failed to check for missed webhooks");
                    if pause.is_zero() { interval } else { pause }
                }
                Err(CheckError::Permanent(why)) => {
                    tracing::info!(repository = %repo.name, why, "not checking for missed webhooks today");
                    REFUSED_DELAY
                }
            };
            check.next = Instant::now() + check.pause;
        }
    }
}

enum CheckError {
    /// The check may succeed if it is retried after the given delay.
    Temporary(String, Duration),
    /// The check will keep failing until somebody changes the settings.
    Permanent(String),
}

/// Asks the forge to resend a repository's missed webhooks. Returns how many requests the forge accepted.
async fn resend_missed(
    queue: &QueueContext,
    client: &ForgeClient,
    id: RepoId,
    repo: &Repo,
    check: &mut RepoCheck,
) -> Result<usize, CheckError> {
    let options = queue.notify_settings();
    let Some(StatusApi { forge, api_url, token }) = &repo.access.status else { return Ok(0) };
    let Some(forge) = Forge::ALL.into_iter().find(|known| known.as_str() == forge) else { return Ok(0) };
    let is_enabled = queue.replica.state().repo_links.contains(&id);
    // A GitHub App has one webhook for all repositories. The connection's watcher checks that one.
    if is_enabled && forge == Forge::GitHub {
        return Ok(0);
    }
    let name_in_url = if is_enabled { id.to_string() } else { repo.name.to_string() };
    let token = options.vault.open(repo.sealing_name(), Purpose::Statuses, &token.0);
    let token = token.map_err(|error| CheckError::Temporary(error.to_string(), Duration::ZERO))?;
    let repository = name_at_forge(repo, forge);
    let hooks = Hooks { forge, api_url, repository: &repository, token: &token };
    let Some(list) = hooks.list_request() else { return Ok(0) };
    let interval = queue.options.missed_every;
    // The webhook is often added after the repository is registered, so keep checking.
    let none = || {
        CheckError::Temporary(
            "no webhook of the repository points to this cluster".to_owned(),
            interval * MAX_INTERVAL_FACTOR,
        )
    };
    let (list, _) = fetch(client, &hooks, list).await?;
    let hook = find_own_hook(&list, &name_in_url, &options.base_url).ok_or_else(none)?;
    let attempts = fetch_attempts(client, &hooks, hook, check.checked_up_to).await?;
    let newest = attempts.attempt_id_range().map_or(0, |(_, newest)| newest);
    let missed = attempts.missed();
    if missed.is_empty() {
        check.checked_up_to = newest.max(check.checked_up_to);
    }
    check.due.retain(|event, _| missed.iter().any(|one| one.event == *event));
    let now = Instant::now();
    let due: Vec<_> =
        missed.iter().filter(|one| check.due.get(&one.event).is_none_or(|due| *due <= now)).collect();
    let mut count = 0;
    for one in due.into_iter().take(MAX_RESENT) {
        let Some(resend) = hooks.resend_request(hook, one.attempt) else { continue };
        let pause =
            Backoff::new(interval / 2, interval * MAX_RESEND_FACTOR).delay(one.tries.saturating_sub(1));
        let pause = match fetch(client, &hooks, resend).await {
            Ok(_) => {
                count += 1;
                pause
            }
            // The refusal affects only this webhook, which is too old or was sent to another address.
            Err(CheckError::Permanent(why)) => {
                tracing::debug!(repository = %repo.name, why, "forge refused to send a webhook again");
                REFUSED_DELAY
            }
            Err(later) => return Err(later),
        };
        check.due.insert(one.event.clone(), now + pause);
    }
    Ok(count)
}

/// Fetches a webhook's delivery history, newest first, until it reaches the attempt with the id `settled`.
async fn fetch_attempts(
    client: &ForgeClient,
    hooks: &Hooks<'_>,
    hook: u64,
    settled: u64,
) -> Result<DeliveryHistory, CheckError> {
    let (mut attempts, mut page) = (DeliveryHistory::default(), None);
    for _ in 0..MAX_PAGES {
        let Some(request) = hooks.attempts_request(hook, page.as_deref()) else { break };
        let (body, link) = fetch(client, hooks, request).await?;
        attempts.add_page(&body);
        page = link.as_deref().and_then(next_page);
        if page.is_none() || attempts.attempt_id_range().is_none_or(|(oldest, _)| oldest <= settled) {
            break;
        }
    }
    Ok(attempts)
}

/// Sends a request to the forge. Returns the response body and the `Link` header.
async fn fetch(
    client: &ForgeClient,
    hooks: &Hooks<'_>,
    request: Request,
) -> Result<(Vec<u8>, Option<String>), CheckError> {
    let (answer, body) = client.fetch(hooks.forge, request).await;
    match answer.next {
        RetryDecision::Done => Ok((body, answer.link)),
        RetryDecision::Retry { after_seconds } => {
            Err(CheckError::Temporary(answer.why, Duration::from_secs(after_seconds)))
        }
        // Mask the token, in case the server echoed it.
        RetryDecision::GiveUp { why } => Err(CheckError::Permanent(why.replace(hooks.token, "***"))),
    }
}
