//! Checks the webhook of each repository regularly, and has the forge resend what it failed to deliver. A
//! duplicate of a webhook that did arrive is recognized by its delivery key.
//!
//! This needs a forge with a redelivery API, and a commit status token that may also manage webhooks. Forges
//! have rate limits, so a repository is checked less often while no webhooks are missing.

use std::collections::HashMap;
use std::time::Duration;

use common::Backoff;
use common::tasks::Task;
use domain::{Fence, Repo, RepoId, StatusApi};
use forge::Forge;
use forge_api::{FailedCall, ForgeApi, ForgeClient, MissedWebhooks, can_resend_webhooks};
use job_context::contexts::urls::name_at_forge;
use ractor::ActorProcessingErr;
use secrets::Purpose;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;

/// How long to wait after a refusal, which means that the token may not manage webhooks.
const REFUSED_DELAY: Duration = Duration::from_secs(24 * 3600);
/// A new leader makes its first check after this fraction of the interval, because webhooks may have been
/// missed while there was no leader.
const FIRST_CHECK_DIVISOR: u32 = 10;
/// While a repository misses no webhooks, its check interval grows up to this multiple of the configured one.
const MAX_INTERVAL_FACTOR: u32 = 12;

/// The schedule and progress of the checks of one repository.
struct RepoCheck {
    next: Instant,
    pause: Duration,
    missed: MissedWebhooks,
    /// Version of the repository's settings. The checks start over when it changes.
    version: Fence,
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let client = queue.connector.client().await?;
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
        queue.retain_repos(Task::MissedWebhooks, |_, _, repo| repo.access.status.is_some());
        let repos: Vec<_> = state.repos.iter().filter(|(_, repo)| repo.access.status.is_some()).collect();
        for (id, repo) in repos {
            let now = Instant::now();
            let version = repo.version;
            let first = || RepoCheck {
                next: now,
                pause: interval,
                missed: MissedWebhooks::for_repository(interval),
                version,
            };
            let check = checks.entry(*id).or_insert_with(first);
            if check.version != version {
                // Start over, because the new settings may contain a different token.
                *check = first();
            }
            if check.next > now {
                continue;
            }
            let Some(result) =
                stop.run_until_cancelled(resend_missed(&queue, &client, *id, repo, &mut check.missed)).await
            else {
                return Ok(());
            };
            if result.as_ref().is_err_and(CheckError::is_by_choice) {
                queue.tasks().retain_subjects(Task::MissedWebhooks, |name| name != repo.name.as_str());
            } else {
                queue.tasks().record_for(Task::MissedWebhooks, &repo.name, &result);
            }
            check.pause = match result {
                Ok(0) => Backoff::new(interval, interval * MAX_INTERVAL_FACTOR).next(Some(check.pause)),
                Ok(count) => {
                    tracing::info!(repository = %repo.name, count, "asked the forge to resend webhooks");
                    interval
                }
                Err(why) => match why.retry_after(interval) {
                    Some(Duration::ZERO) => interval,
                    Some(pause) => pause,
                    None => {
                        tracing::info!(repository = %repo.name, %why, "not checking for missed webhooks today");
                        REFUSED_DELAY
                    }
                },
            };
            check.next = Instant::now() + check.pause;
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    SealedToken(#[from] secrets::OpenError),
    #[error("no webhook of the repository points to this cluster")]
    NoWebhook,
    #[error(transparent)]
    Forge(#[from] FailedCall),
}

impl CheckError {
    /// A repository works without a webhook of its own, and with a token that may only send statuses.
    fn is_by_choice(&self) -> bool {
        match self {
            Self::SealedToken(_) => false,
            Self::NoWebhook => true,
            Self::Forge(failed) => failed.retry_after().is_none(),
        }
    }

    /// Returns the delay before the next check, or zero for the usual one. None if the check will keep failing
    /// until somebody changes the settings.
    fn retry_after(&self, interval: Duration) -> Option<Duration> {
        match self {
            Self::SealedToken(_) => Some(Duration::ZERO),
            // The webhook is often added after the repository is registered, so keep checking.
            Self::NoWebhook => Some(interval * MAX_INTERVAL_FACTOR),
            Self::Forge(failed) => failed.retry_after(),
        }
    }
}

/// Asks the forge to resend a repository's missed webhooks. Returns how many requests the forge accepted.
async fn resend_missed(
    queue: &LeaderContext,
    client: &ForgeClient,
    id: RepoId,
    repo: &Repo,
    missed: &mut MissedWebhooks,
) -> Result<usize, CheckError> {
    let options = queue.notify_settings();
    let Some(StatusApi { forge, api_url, token }) = &repo.access.status else { return Ok(0) };
    let Some(forge) = Forge::from_name(forge).filter(|forge| can_resend_webhooks(*forge)) else {
        return Ok(0);
    };
    let is_enabled = queue.replica.state().repo_status(id).link.is_some();
    // An App has one webhook for all repositories. The connection's watcher checks that one.
    if is_enabled && forge.connects_as_app() {
        return Ok(0);
    }
    let name_in_url = if is_enabled { id.to_string() } else { repo.name.to_string() };
    let token = options.vault.open(repo.sealing_name(), Purpose::Statuses, &token.0)?;
    let api = ForgeApi { client, forge, api_url, token: &token };
    let log = api.find_delivery_log(&name_at_forge(repo, forge), &name_in_url, &options.base_url).await?;
    Ok(missed.resend(&api, &log.ok_or(CheckError::NoWebhook)?).await?)
}
