//! Decides from a forge's response whether to retry a commit status request.

use std::time::Duration;

use common::retry_after;
use common::text::one_line;

use crate::body::excerpt;
use crate::dialect::SpecialAnswer;
use crate::{Forge, Headers};

/// Caps the delay that a forge can ask for. No forge has a rate limit window of more than an hour.
const MAX_WAIT_SECONDS: u64 = 3600;
/// The delay after a rate limit response that names no delay. GitHub asks for at least a minute.
const DEFAULT_WAIT_SECONDS: u64 = 60;

/// What to do after the forge has responded to a commit status request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetryDecision {
    /// The forge has accepted the status.
    Done,
    /// Send the same request again.
    Retry {
        /// Wait this many seconds first, at most an hour. 0 when the forge does not say.
        after_seconds: u64,
    },
    /// Give up: the forge will never accept this request.
    GiveUp {
        /// A message with the forge's response and its likely cause.
        why: String,
    },
}

/// Decides whether a commit status request succeeded, should be retried, or has failed for good. `body` may
/// be truncated, and `now` is Unix time in seconds. If there was no response, pass 503 as `code`.
#[must_use]
pub fn classify_response(
    forge: Forge,
    code: u16,
    headers: &dyn Headers,
    body: &[u8],
    now: u64,
) -> RetryDecision {
    let body_text = String::from_utf8_lossy(&body[..body.len().min(1000)]);
    let never = |what: &str| RetryDecision::GiveUp {
        why: format!("{code} from {}: {what}: {}", forge.as_str(), excerpt(&one_line(&body_text))),
    };
    match forge.dialect().special_answer(code, &body_text) {
        Some(SpecialAnswer::AlreadySet) => return RetryDecision::Done,
        Some(SpecialAnswer::UnknownCommit) => return never("the forge does not have the commit"),
        None => {}
    }
    let wait = requested_wait(headers, now);
    match code {
        200..=299 => RetryDecision::Done,
        300..=399 => never("the API or the repository has moved; correct its URL or name"),
        // GitHub also reports rate limits as 403, some of them without a header.
        403 if wait.is_some() || body_text.to_ascii_lowercase().contains("rate limit") => {
            RetryDecision::Retry { after_seconds: wait.unwrap_or(DEFAULT_WAIT_SECONDS) }
        }
        429 => RetryDecision::Retry { after_seconds: wait.unwrap_or(DEFAULT_WAIT_SECONDS) },
        401 => never("the token was not accepted"),
        403 => never("the token may not set statuses"),
        404 if is_commit_missing(code, body) => never("the forge does not have the commit on any branch"),
        404 => never("repository or commit not found, or the token may not see it"),
        // Conflicts, timeouts and server errors are transient.
        408 | 409 | 425 | 500..=599 => RetryDecision::Retry { after_seconds: wait.unwrap_or(0) },
        _ => never("the forge refused the status"),
    }
}

/// Returns whether a 404 is about the commit. Any other 404 may hide a repository from the token.
#[must_use]
pub fn is_commit_missing(code: u16, body: &[u8]) -> bool {
    const MESSAGES: [&str; 4] = [
        // GitLab: "404 Commit Not Found" and "404 References for commit Not Found".
        "commit not found",
        // GitHub, which more often answers 422.
        "no commit found",
        "ref not found",
        // Gitea and Forgejo, which more often answer 500.
        "object does not exist [id: ",
    ];
    if code != 404 {
        return false;
    }
    let text = String::from_utf8_lossy(&body[..body.len().min(1000)]).to_ascii_lowercase();
    MESSAGES.iter().any(|message| text.contains(message))
}

/// Returns the delay in seconds that the response headers ask for, capped at `MAX_WAIT_SECONDS`.
fn requested_wait(headers: &dyn Headers, now: u64) -> Option<u64> {
    let asked =
        headers.get("retry-after").and_then(|text| retry_after::parse(text, Duration::from_secs(now)));
    asked
        .map(|wait| wait.as_secs())
        .or_else(|| seconds_until_rate_limit_reset(headers, now))
        .map(|seconds| seconds.min(MAX_WAIT_SECONDS))
}

/// Returns the seconds until an exhausted rate limit resets, based on GitHub's or GitLab's headers.
fn seconds_until_rate_limit_reset(headers: &dyn Headers, now: u64) -> Option<u64> {
    [("x-ratelimit-remaining", "x-ratelimit-reset"), ("ratelimit-remaining", "ratelimit-reset")]
        .into_iter()
        .filter(|(left, _)| headers.get(left).is_some_and(|left| left.trim() == "0"))
        .find_map(|(_, end)| headers.get(end)?.trim().parse::<u64>().ok())
        .map(|end| end.saturating_sub(now))
}
