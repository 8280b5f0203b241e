//! Interprets a forge's answer to a commit status.
//!
//! Must not depend on how often or how long the outbox retries.

use std::time::UNIX_EPOCH;

use crate::body::shown;
use crate::{Forge, Headers};

/// The longest accepted wait, in seconds. No forge has a rate limit window of more than an hour.
const LONGEST_WAIT: u64 = 3600;
/// The wait after a rate limit without a given time, in seconds. GitHub asks for at least a minute.
const USUAL_WAIT: u64 = 60;

/// What to do after an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// The forge has accepted the status.
    Done,
    /// Send the same request again.
    Again {
        /// Wait this many seconds first, at most an hour. 0 when the forge does not say.
        after_seconds: u64,
    },
    /// Give up: the forge will never accept this request.
    Never {
        /// The answer, and what may help.
        why: String,
    },
}

/// Interprets an answer: its status code, its headers, the beginning of its body, and the time in seconds
/// since 1970. Pass 503 when there was no answer.
#[must_use]
pub fn next(forge: Forge, code: u16, headers: &dyn Headers, body: &[u8], now: u64) -> Next {
    let said = String::from_utf8_lossy(&body[..body.len().min(1000)]);
    let never =
        |what: &str| Next::Never { why: format!("{code} from {}: {what}: {}", forge.as_str(), line(&said)) };
    let wait = wait(headers, now);
    match code {
        200..=299 => Next::Done,
        // The status is already in this state or a later one. GitLab refuses to go back to an earlier state.
        400 if forge == Forge::GitLab && said.contains("Cannot transition status") => Next::Done,
        300..=399 => never("the API or the repository has moved; correct its URL or name"),
        // GitHub also reports rate limits as 403, some of them without a header.
        403 if wait.is_some() || said.to_ascii_lowercase().contains("rate limit") => {
            Next::Again { after_seconds: wait.unwrap_or(USUAL_WAIT) }
        }
        429 => Next::Again { after_seconds: wait.unwrap_or(USUAL_WAIT) },
        401 => never("the token was not accepted"),
        403 => never("the token may not set statuses"),
        404 => never("repository or commit not found, or the token may not see it"),
        // Gitea reports a missing commit only this way. Most installations hide the text, so their answers
        // are treated as temporary.
        500 if matches!(forge, Forge::Gitea | Forge::Forgejo)
            && said.contains("object does not exist [id: ") =>
        {
            never("the forge does not have the commit")
        }
        // Temporary: a conflict, a timeout, or an error of the server.
        408 | 409 | 425 | 500..=599 => Next::Again { after_seconds: wait.unwrap_or(0) },
        _ => never("the forge refused the status"),
    }
}

/// How long the forge asks to wait, in seconds.
fn wait(headers: &dyn Headers, now: u64) -> Option<u64> {
    let asked = headers.get("retry-after").and_then(|text| seconds_or_date(text, now));
    asked.or_else(|| used_up(headers, now)).map(|seconds| seconds.min(LONGEST_WAIT))
}

fn seconds_or_date(text: &str, now: u64) -> Option<u64> {
    let text = text.trim();
    text.parse().ok().or_else(|| {
        let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(date.as_secs().saturating_sub(now))
    })
}

/// The seconds until a used-up rate limit is reset. Knows the headers of GitHub and GitLab.
fn used_up(headers: &dyn Headers, now: u64) -> Option<u64> {
    [("x-ratelimit-remaining", "x-ratelimit-reset"), ("ratelimit-remaining", "ratelimit-reset")]
        .into_iter()
        .filter(|(left, _)| headers.get(left).is_some_and(|left| left.trim() == "0"))
        .find_map(|(_, end)| headers.get(end)?.trim().parse::<u64>().ok())
        .map(|end| end.saturating_sub(now))
}

/// The answer on one line.
fn line(said: &str) -> String {
    let words: Vec<&str> =
        said.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty()).collect();
    shown(&words.join(" "))
}
