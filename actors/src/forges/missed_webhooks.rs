//! Checks the webhook of each repository regularly, and has the forge resend what it failed to deliver. A
//! duplicate of a webhook that did arrive is recognized by its delivery key.
//!
//! This needs a forge with a redelivery API, and a commit status token that may also manage webhooks. Forges
//! have rate limits, so a repository is checked less often while no webhooks are missing.

use std::collections::{HashMap, HashSet};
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

/// How long to wait after the forge has refused a check, which means that the token may not manage webhooks.
const REFUSED_DELAY: Duration = Duration::from_secs(24 * 3600);
/// How often the task looks for due checks within one configured check interval. Looking more than once lets
/// it honour retry delays that are shorter than the interval, such as the one that GitLab asks for after five
/// requests in a minute. It also lets a new leader soon fetch the webhooks that were missed while there was
/// no leader.
const TICKS_PER_INTERVAL: u32 = 10;
/// While a repository misses no webhooks, its check interval grows up to this multiple of the configured one.
const MAX_INTERVAL_FACTOR: u32 = 12;

/// The schedule and progress of the checks of one repository.
struct RepoCheck {
    due_at: Instant,
    /// The time between the last check and the next.
    pause: Duration,
    missed: MissedWebhooks,
    /// Version of the repository's settings. The checks start over when it changes.
    version: Fence,
}

impl RepoCheck {
    fn new(repo: &Repo, interval: Duration, now: Instant) -> Self {
        Self {
            due_at: now,
            pause: interval,
            missed: MissedWebhooks::for_repository(interval),
            version: repo.version,
        }
    }

    /// Schedules the next check. `result` is that of [`resend_missed`].
    fn schedule_next(&mut self, repo: &Repo, interval: Duration, result: Result<usize, CheckError>) {
        self.pause = match result {
            Ok(0) => Backoff::new(interval, interval * MAX_INTERVAL_FACTOR).next(Some(self.pause)),
            Ok(count) => {
                tracing::info!(repository = %repo.name, count, "asked the forge to resend webhooks");
                interval
            }
            Err(why) => why.retry_after(interval).unwrap_or_else(|| {
                tracing::info!(repository = %repo.name, %why, "not checking for missed webhooks today");
                REFUSED_DELAY
            }),
        };
        self.due_at = Instant::now() + self.pause;
    }
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let client = leader.connector.client().await?;
    let interval = leader.options.missed_every;
    let mut checks = HashMap::<RepoId, RepoCheck>::new();

    let tick_period = interval / TICKS_PER_INTERVAL;
    let mut ticker = interval_at(Instant::now() + tick_period, tick_period);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            _ = ticker.tick() => {}
        }

        let state = leader.replica.state();
        checks.retain(|repo, _| state.repos.contains(repo));
        leader.forget_repo_failures_unless(Task::MissedWebhooks, |_, _, repo| has_token(repo));

        let repos: Vec<_> = state.repos.iter().filter(|(_, repo)| has_token(repo)).collect();
        // Each repository of a silent forge would take a whole timeout, and those of other forges would wait.
        let mut failed_forges = HashSet::new();
        for (id, repo) in repos {
            let forge = repo.access.status.as_ref().map(|api| &api.api_url);
            let now = Instant::now();
            let check = checks.entry(*id).or_insert_with(|| RepoCheck::new(repo, interval, now));
            if check.version != repo.version {
                // Start over, because the new settings may contain a different token.
                *check = RepoCheck::new(repo, interval, now);
            }
            if check.due_at > now || failed_forges.contains(&forge) {
                continue;
            }

            let resending = resend_missed(&leader, &client, *id, repo, &mut check.missed);
            let Some(result) = stop.run_until_cancelled(resending).await else { return Ok(()) };
            if matches!(&result, Err(CheckError::Forge(failed)) if failed.retry_after().is_some()) {
                failed_forges.insert(forge);
            }
            record_health(&leader, repo, &result);
            check.schedule_next(repo, interval, result);
        }
    }
}

fn has_token(repo: &Repo) -> bool {
    repo.access.status.is_some()
}

fn record_health(leader: &LeaderContext, repo: &Repo, result: &Result<usize, CheckError>) {
    if result.as_ref().is_err_and(CheckError::may_be_intended) {
        // This is no fault, so forget any earlier failure of the repository.
        leader.tasks().retain_subjects(Task::MissedWebhooks, |name| name != repo.name.as_str());
    } else {
        leader.tasks().record_for(Task::MissedWebhooks, &repo.name, result);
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
    /// Returns whether the owner may have set the repository up this way. A repository works without a
    /// webhook of its own, and with a token that may only send statuses.
    fn may_be_intended(&self) -> bool {
        match self {
            Self::SealedToken(_) => false,
            Self::NoWebhook => true,
            // The forge has refused for good, as it does if the token lacks the right.
            Self::Forge(failed) => failed.retry_after().is_none(),
        }
    }

    /// Returns the delay before the next check. None if the check will keep failing until somebody changes
    /// the settings.
    fn retry_after(&self, interval: Duration) -> Option<Duration> {
        match self {
            Self::SealedToken(_) => Some(interval),
            // The webhook is often added after the repository is registered, so keep checking.
            Self::NoWebhook => Some(interval * MAX_INTERVAL_FACTOR),
            // Zero means that the forge has asked for no particular delay.
            Self::Forge(failed) => {
                failed.retry_after().map(|delay| if delay.is_zero() { interval } else { delay })
            }
        }
    }
}

/// Asks the forge to resend a repository's missed webhooks. Returns how many requests the forge accepted.
async fn resend_missed(
    leader: &LeaderContext,
    client: &ForgeClient,
    id: RepoId,
    repo: &Repo,
    missed: &mut MissedWebhooks,
) -> Result<usize, CheckError> {
    let settings = leader.notify_settings();
    let Some(StatusApi { forge: forge_name, api_url, token: sealed_token }) = &repo.access.status else {
        return Ok(0);
    };
    let Some(forge) = Forge::from_name(forge_name).filter(|forge| can_resend_webhooks(*forge)) else {
        return Ok(0);
    };

    // A GitHub App has one webhook for all repositories. The watcher of its connection checks it.
    let has_connection = leader.replica.state().repo_status(id).link.is_some();
    if has_connection && forge.connects_as_app() {
        return Ok(0);
    }

    let token = settings.vault.open(repo.sealing_name(), Purpose::Statuses, &sealed_token.0)?;
    let api = ForgeApi { client, forge, api_url, token: &token };

    // The webhook's URL ends with the repository's id if a connection has created it, and otherwise with its
    // name.
    let name_in_url = if has_connection { id.to_string() } else { repo.name.to_string() };
    let log = api.find_delivery_log(&name_at_forge(repo, forge), &name_in_url, &settings.base_url).await?;
    let log = log.ok_or(CheckError::NoWebhook)?;

    Ok(missed.resend(&api, &log).await?)
}
