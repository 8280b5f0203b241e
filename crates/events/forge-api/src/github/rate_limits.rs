//! Spares the rate limit of a GitHub token, which all repositories of an installation share.
//!
//! After a refusal, the token sends nothing until the time that GitHub has named: going on can get an App banned. After
//! a secondary limit, its writes also keep a second apart, as GitHub asks. Reads are conditional, because an answer of 304 does not count. An `ETag` holds only for the token that got it.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use forge::status::{Request, RetryDecision};
use serde::de::IgnoredAny;
use tokio::time::Instant;

use crate::ForgeResponse;
use crate::conventions::PAGE_SIZE;

/// Leaves out long lists, which would displace many small answers.
const MAX_ANSWER_BYTES: usize = 64 << 10;
/// When the newer answers reach this size, the older ones are forgotten.
const MAX_GENERATION_BYTES: usize = 8 << 20;

/// GitHub does not say whether checks count as content, so writes are paced only once it has refused one.
const TIME_BETWEEN_WRITES: Duration = Duration::from_secs(1);
/// The longest of the secondary limits counts the writes of an hour.
const PACED_TIME: Duration = Duration::from_secs(3600);

/// The value of the header `Authorization`. For an App's own token, which is new each time, the App's id.
type Credential = String;

#[derive(Clone)]
pub(crate) struct KnownAnswer {
    pub etag: String,
    pub link: Option<String>,
    pub body: Vec<u8>,
}

/// Identifies a request to GitHub.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct RequestKey {
    credential: Credential,
    /// None unless the request only reads, and may be repeated.
    read_url: Option<String>,
}

struct Pace {
    next_write: Instant,
    end: Instant,
}

#[derive(Default)]
pub(crate) struct RateLimits {
    paces: HashMap<Credential, Pace>,
    /// When each pause ends, and the status code that began it.
    pauses: HashMap<Credential, (Instant, u16)>,
    newer: HashMap<RequestKey, KnownAnswer>,
    older: HashMap<RequestKey, KnownAnswer>,
    newer_bytes: usize,
}

// Not derived, so that tokens are never shown.
impl std::fmt::Debug for RateLimits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RateLimits").finish_non_exhaustive()
    }
}

impl RequestKey {
    /// Returns None for a request without a token.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let (_, credential) =
            request.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("authorization"))?;
        if let Some(app) = issuer_of(credential) {
            // No `ETag` holds for the App's next token.
            return Some(Self { credential: app, read_url: None });
        }
        let read_url = (request.method == "GET").then(|| request.url.clone());
        Some(Self { credential: credential.clone(), read_url })
    }
}

/// Returns None unless the credential is a JSON Web Token.
fn issuer_of(credential: &str) -> Option<String> {
    let claims = credential.strip_prefix("Bearer ey")?.split('.').nth(1)?;
    let claims: serde_json::Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
    claims["iss"].as_str().map(str::to_owned)
}

impl RateLimits {
    /// Repeats GitHub's refusal, if the token must still wait.
    pub(crate) fn refusal(&self, key: &RequestKey, now: Instant) -> Option<ForgeResponse> {
        let &(end, code) = self.pauses.get(&key.credential).filter(|(end, _)| *end > now)?;
        let after_seconds = (end - now).as_millis().div_ceil(1000) as u64;
        let why = format!("GitHub's rate limit holds for another {after_seconds} s");
        Some(ForgeResponse { code, ..ForgeResponse::unanswered(RetryDecision::Retry { after_seconds }, why) })
    }

    /// Takes the next free time for a write. Returns None if the token's writes need not wait.
    pub(crate) fn turn_to_write(&mut self, key: &RequestKey, now: Instant) -> Option<Instant> {
        let pace = self.paces.get_mut(&key.credential).filter(|pace| pace.end > now)?;
        let turn = pace.next_write.max(now);
        pace.next_write = turn + TIME_BETWEEN_WRITES;
        Some(turn)
    }

    pub(crate) fn known_answer(&self, key: &RequestKey) -> Option<KnownAnswer> {
        self.newer.get(key).or_else(|| self.older.get(key)).cloned()
    }

    pub(crate) fn record(
        &mut self,
        key: RequestKey,
        response: &ForgeResponse,
        etag: Option<&str>,
        body: &[u8],
        now: Instant,
    ) {
        match (response.code, &response.next, etag) {
            (403 | 429, RetryDecision::Retry { after_seconds }, _) => {
                self.pauses.retain(|_, (end, _)| *end > now);
                self.paces.retain(|_, pace| pace.end > now);
                if String::from_utf8_lossy(body).contains("secondary rate limit") {
                    let pace = Pace { next_write: now, end: now + PACED_TIME };
                    self.paces.entry(key.credential.clone()).or_insert(pace);
                }

                let pause = (now + Duration::from_secs(*after_seconds), response.code);
                self.pauses
                    .entry(key.credential)
                    .and_modify(|known| *known = pause.max(*known))
                    .or_insert(pause);
            }
            (200, _, Some(etag))
                if key.read_url.is_some() && is_worth_keeping(body, response.link.is_some()) =>
            {
                self.keep(
                    key,
                    KnownAnswer { etag: etag.to_owned(), link: response.link.clone(), body: body.to_vec() },
                );
            }
            _ => {}
        }
    }

    fn keep(&mut self, key: RequestKey, answer: KnownAnswer) {
        if self.newer_bytes >= MAX_GENERATION_BYTES {
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }
        let url_bytes = key.read_url.as_ref().map_or(0, String::len);
        self.newer_bytes += key.credential.len() + url_bytes + answer.etag.len() + answer.body.len();
        self.newer.insert(key, answer);
    }
}

/// A full page of a bare list keeps its `ETag` when a next page appears, while a list in an object has a count.
fn is_worth_keeping(body: &[u8], has_more_pages: bool) -> bool {
    let is_short_list =
        || serde_json::from_slice::<Vec<IgnoredAny>>(body).is_ok_and(|all| all.len() < PAGE_SIZE);
    let is_object = || body.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(body).is_ok();
    body.len() <= MAX_ANSWER_BYTES && (is_object() || !has_more_pages && is_short_list())
}
