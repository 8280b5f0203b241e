//! Sends requests to a forge. A request has a timeout, goes only to permitted addresses, follows no
//! redirects, and reads a limited amount of the response.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use egress::http::{CheckedClient, read_body_prefix, root_cause};
use egress::{Refused, Trust};
use forge::Forge;
use forge::status::{Request, RetryDecision, classify_response, is_commit_missing};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::ForgeResponse;
use crate::github::conventions::api_version;
use crate::github::installations::KnownInstallations;
use crate::github::rate_limits::{RateLimits, RequestKey};

/// Maximum bytes to read from the response to a commit status update. Enough for an error message.
const MAX_STATUS_RESPONSE_BYTES: usize = 16 * 1024;
/// Maximum bytes to read from a response whose body is needed.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// An HTTP client for forge APIs. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ForgeClient {
    client: CheckedClient,
    rate_limits: Arc<Mutex<RateLimits>>,
    pub(crate) installations: Arc<Mutex<KnownInstallations>>,
}

impl ForgeClient {
    /// Creates a client whose requests each time out after `timeout`.
    ///
    /// # Errors
    /// Fails if this machine's certificates cannot be read.
    pub fn new(timeout: Duration) -> Result<Self, reqwest::Error> {
        Ok(Self {
            client: CheckedClient::new(Trust::Registered, timeout)?,
            rate_limits: Arc::default(),
            installations: Arc::default(),
        })
    }

    pub(crate) async fn send(&self, forge: Forge, request: Request) -> ForgeResponse {
        self.exchange(forge, request, MAX_STATUS_RESPONSE_BYTES).await.0
    }

    /// Sends a request and also returns the response body.
    pub async fn fetch(&self, forge: Forge, request: Request) -> (ForgeResponse, Vec<u8>) {
        self.exchange(forge, request, MAX_RESPONSE_BYTES).await
    }

    async fn exchange(&self, forge: Forge, mut request: Request, limit: usize) -> (ForgeResponse, Vec<u8>) {
        let key = RequestKey::of(&request).filter(|_| forge == Forge::GitHub);
        if let Some(refusal) =
            key.as_ref().and_then(|key| self.rate_limits.lock().refusal(key, Instant::now()))
        {
            return (refusal, Vec::new());
        }
        let writer = key.as_ref().filter(|_| request.method != "GET");
        if let Some(turn) = writer.and_then(|key| self.rate_limits.lock().turn_to_write(key, Instant::now()))
        {
            tokio::time::sleep_until(turn).await;
        }
        if forge == Forge::GitHub {
            request.headers.push(("x-github-api-version", api_version(&request.url).to_owned()));
        }

        let known = key.as_ref().and_then(|key| self.rate_limits.lock().known_answer(key));
        request.headers.extend(known.as_ref().map(|known| ("if-none-match", known.etag.clone())));
        let unsent = |next, why| (ForgeResponse::unanswered(next, why), Vec::new());
        let client = match self.client.for_url(&request.url).await {
            Ok(client) => client,
            Err(unknown @ Refused::NotFound { .. }) => {
                return unsent(RetryDecision::Retry { after_seconds: 0 }, unknown.to_string());
            }
            Err(refused) => return unsent(RetryDecision::GiveUp { why: refused.to_string() }, String::new()),
        };
        let mut sending = match request.method {
            "GET" => client.get(&request.url),
            "DELETE" => client.delete(&request.url),
            "PATCH" => client.patch(&request.url).body(request.body),
            "PUT" => client.put(&request.url).body(request.body),
            _ => client.post(&request.url).body(request.body),
        };
        for (name, value) in request.headers {
            sending = sending.header(name, value);
        }
        match sending.send().await {
            Ok(answer) => {
                let code = answer.status().as_u16();
                let headers = Headers(answer.headers().clone());
                if let Some(known) = known.filter(|_| code == 304) {
                    let done = ForgeResponse::unanswered(RetryDecision::Done, String::new());
                    return (ForgeResponse { code: 200, link: known.link, ..done }, known.body);
                }
                let body = read_body_prefix(answer, limit).await;
                let now = now_seconds();
                let next = classify_response(forge, code, &headers, &body, now);
                let link = forge::Headers::get(&headers, "link").map(str::to_owned);
                let location = forge::Headers::get(&headers, "location").map(str::to_owned);
                let total = forge::Headers::get(&headers, "x-total-count").and_then(|text| text.parse().ok());
                let why = format!("the server answered {code}");
                let lacks_commit = is_commit_missing(code, &body);
                let response =
                    ForgeResponse { next, why, code, link, location, total, lacks_commit, cause: None };
                if let Some(key) = key {
                    let etag = forge::Headers::get(&headers, "etag");
                    self.rate_limits.lock().record(key, &response, etag, &body, Instant::now());
                }
                (response, body)
            }
            Err(error) => {
                let (response, body) = unsent(RetryDecision::Retry { after_seconds: 0 }, root_cause(&error));
                (ForgeResponse { cause: Some(Arc::new(error.without_url())), ..response }, body)
            }
        }
    }
}

/// Returns the Unix time by this machine's clock.
#[must_use]
pub fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_secs())
}

struct Headers(reqwest::header::HeaderMap);

impl forge::Headers for Headers {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(|value| value.to_str().ok())
    }
}
