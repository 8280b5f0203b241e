//! Asks forges for webhooks that did not arrive because no node accepted them, and requests them again. A
//! webhook that did arrive is recognized by its delivery key.
//!
//! Works only for forges with an API for this, and uses the token for commit statuses if it may manage
//! webhooks. Forges limit requests, so a repository that misses little is checked less often.

use std::collections::HashMap;
use std::time::Duration;

use domain::{Fence, Repo, RepoId, StatusApi};
use forge::Forge;
use forge::missed::{Attempts, Hooks, next_page, own_hook};
use forge::status::{Next, Request};
use ractor::ActorProcessingErr;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use super::Shared;
use crate::contexts::urls::name_at_forge;
use crate::post::Post;
use vault::Purpose;

/// Pause before the next check of a repository whose token may not manage webhooks, and before an event is
/// requested that the forge refused to send.
const UNUSABLE_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// The first check comes this many times earlier than later ones, because there was no leader until now.
const FIRST_CHECK_DIVISOR: u32 = 10;
/// A repository that misses nothing is checked up to this many times less often.
const MAX_PAUSE_FACTOR: u32 = 12;
/// Maximum pages of attempts read, and events requested again, in one check.
const MAX_PAGES: usize = 20;
const MAX_RESENT: usize = 100;
/// An event that does not arrive is requested again after pauses that double up to this many times.
const MAX_DOUBLINGS: u32 = 6;

/// When to check a repository next, and the pause after that.
struct Turn {
    next: Instant,
    pause: Duration,
    /// When each event may be requested again.
    due: HashMap<String, Instant>,
    /// The newest attempt at a check that found nothing missed. Older ones need not be read again.
    settled: u64,
    /// The version of the repository's settings that this is about.
    version: Fence,
}

pub(super) async fn run(shared: Shared, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let post = Post::new(shared.options.outbox.patience)?;
    let every = shared.options.missed_every;
    // Frequent enough for a forge that asks for a short pause, as GitLab does after five requests in a
    // minute.
    let mut tick = interval_at(Instant::now() + every / FIRST_CHECK_DIVISOR, every / FIRST_CHECK_DIVISOR);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut turns = HashMap::<RepoId, Turn>::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            _ = tick.tick() => {}
        }
        let state = shared.replica.state();
        turns.retain(|repo, _| state.repos.contains(repo));
        let repos: Vec<_> = state.repos.iter().filter(|(_, repo)| repo.access.status.is_some()).collect();
        for (id, repo) in repos {
            let now = Instant::now();
            let version = repo.version;
            let first = || Turn { next: now, pause: every, due: HashMap::new(), settled: 0, version };
            let turn = turns.entry(*id).or_insert_with(first);
            if turn.version != version {
                // The token may be another.
                *turn = first();
            }
            if turn.next > now {
                continue;
            }
            let Some(asked) = stop.run_until_cancelled(ask(&shared, &post, repo, turn)).await else {
                return Ok(());
            };
            turn.pause = match asked {
                Ok(0) => (turn.pause * 2).min(every * MAX_PAUSE_FACTOR),
                Ok(count) => {
                    tracing::info!(repository = %repo.name, count, "asked the forge to resend webhooks");
                    every
                }
                Err(Refused::Later(why, pause)) => {
                    tracing::debug!(repository = %repo.name, why, "failed to check for missed webhooks");
                    if pause.is_zero() { every } else { pause }
                }
                Err(Refused::Never(why)) => {
                    tracing::info!(repository = %repo.name, why, "not checking for missed webhooks today");
                    UNUSABLE_PAUSE
                }
            };
            turn.next = Instant::now() + turn.pause;
        }
    }
}

enum Refused {
    /// Worth trying again after this time.
    Later(String, Duration),
    /// Fails until somebody changes the settings.
    Never(String),
}

/// Requests the missed webhooks of a repository again. Returns how many.
async fn ask(shared: &Shared, post: &Post, repo: &Repo, turn: &mut Turn) -> Result<usize, Refused> {
    let options = shared.outbox();
    let Some(StatusApi { forge, api_url, token }) = &repo.access.status else { return Ok(0) };
    let Some(forge) = Forge::ALL.into_iter().find(|known| known.as_str() == forge) else { return Ok(0) };
    let token = options.vault.open(repo.name.as_str(), Purpose::Statuses, &token.0);
    let token = token.map_err(|error| Refused::Later(error.to_string(), Duration::ZERO))?;
    let repository = name_at_forge(repo, forge);
    let hooks = Hooks { forge, api_url, repository: &repository, token: &token };
    let Some(list) = hooks.list() else { return Ok(0) };
    let every = shared.options.missed_every;
    // People often add it after the repository is registered.
    let none = || {
        Refused::Later(
            "no webhook of the repository points to this cluster".to_owned(),
            every * MAX_PAUSE_FACTOR,
        )
    };
    let (list, _) = asked(post, &hooks, list).await?;
    let hook = own_hook(&list, repo.name.as_str(), &options.base_url).ok_or_else(none)?;
    let attempts = attempts(post, &hooks, hook, turn.settled).await?;
    let newest = attempts.range().map_or(0, |(_, newest)| newest);
    let missed = attempts.missed();
    if missed.is_empty() {
        turn.settled = newest.max(turn.settled);
    }
    turn.due.retain(|event, _| missed.iter().any(|one| one.event == *event));
    let now = Instant::now();
    let due: Vec<_> =
        missed.iter().filter(|one| turn.due.get(&one.event).is_none_or(|due| *due <= now)).collect();
    let mut count = 0;
    for one in due.into_iter().take(MAX_RESENT) {
        let Some(resend) = hooks.resend(hook, one.attempt) else { continue };
        let pause = every * (1 << one.tries.saturating_sub(1).min(MAX_DOUBLINGS)) / 2;
        let pause = match asked(post, &hooks, resend).await {
            Ok(_) => {
                count += 1;
                pause
            }
            // This refusal concerns one webhook only: it is too old or was for another address.
            Err(Refused::Never(why)) => {
                tracing::debug!(repository = %repo.name, why, "forge refused to send a webhook again");
                UNUSABLE_PAUSE
            }
            Err(later) => return Err(later),
        };
        turn.due.insert(one.event.clone(), now + pause);
    }
    Ok(count)
}

/// The delivery attempts since the one with the id `settled`, and some before it.
async fn attempts(post: &Post, hooks: &Hooks<'_>, hook: u64, settled: u64) -> Result<Attempts, Refused> {
    let (mut attempts, mut page) = (Attempts::default(), None);
    for _ in 0..MAX_PAGES {
        let Some(request) = hooks.attempts(hook, page.as_deref()) else { break };
        let (body, link) = asked(post, hooks, request).await?;
        attempts.read(&body);
        page = link.as_deref().and_then(next_page);
        if page.is_none() || attempts.range().is_none_or(|(oldest, _)| oldest <= settled) {
            break;
        }
    }
    Ok(attempts)
}

/// The body of the answer and its `Link` header.
async fn asked(
    post: &Post,
    hooks: &Hooks<'_>,
    request: Request,
) -> Result<(Vec<u8>, Option<String>), Refused> {
    let (answer, body) = post.ask(hooks.forge, request).await;
    match answer.next {
        Next::Done => Ok((body, answer.link)),
        Next::Again { after_seconds } => Err(Refused::Later(answer.why, Duration::from_secs(after_seconds))),
        // A server may echo the token.
        Next::Never { why } => Err(Refused::Never(why.replace(hooks.token, "***"))),
    }
}
