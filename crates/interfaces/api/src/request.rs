//! Parses a request's path, query and headers, and reads its body within size, time and memory limits.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::{Stream, StreamExt};
use serde::de::DeserializeOwned;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use warp::http::{HeaderMap, Method, header};

use super::config::AddressRange;
use super::problem::{Code, Problem};

/// Limits the memory used by the bodies of all requests except webhooks, in bytes.
const MAX_BODY_MEMORY: usize = 256 << 20;
/// Limits the number of values and objects in a JSON body, because a parsed value needs up to 100 times the
/// memory of its text. Only the settings of a whole cluster come near these limits.
#[doc(hidden)]
pub const MAX_VALUES: usize = 65_536;
#[doc(hidden)]
pub const MAX_OBJECTS: usize = 22_000;

/// Creates the semaphore that limits the memory of request bodies other than webhooks: one permit per byte.
#[must_use]
pub fn body_memory_budget() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(MAX_BODY_MEMORY))
}

/// A request body as a stream of chunks.
pub type Body = Pin<Box<dyn Stream<Item = Result<Bytes, warp::Error>> + Send + Sync>>;

/// Converts warp's body stream to a `Body`.
pub fn boxed<B: Buf + 'static>(
    body: impl Stream<Item = Result<B, warp::Error>> + Send + Sync + 'static,
) -> Body {
    Box::pin(body.map(|part| part.map(|mut part| part.copy_to_bytes(part.remaining()))))
}

/// The path parameters of a request, as name and value pairs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct PathValues(pub(crate) Vec<(&'static str, String)>);

impl PathValues {
    /// Returns a path parameter's value, or an empty string if there is no such parameter.
    pub fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    }
}

/// How a request has reached the node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Channel {
    Https,
    /// Plain HTTP from this machine, or from one of `http.proxies`.
    #[default]
    Trusted,
    /// Plain HTTP that others on the network may have read.
    Exposed,
}

/// A request whose body has not been read yet.
pub struct Request {
    pub method: Method,
    /// The segments of the path, percent-decoded.
    pub segments: Vec<String>,
    /// Set by the router once it has found the operation.
    pub(super) path_values: PathValues,
    /// The decoded query parameters, in their original order.
    pub query: Vec<(String, String)>,
    pub headers: HeaderMap,
    /// The client's address, for the audit log.
    pub address: Option<IpAddr>,
    pub channel: Channel,
    /// Whether this node has failed to catch up with the leader for this request.
    pub may_be_stale: bool,
    body: Body,
    /// The memory budget that all request bodies share. `permit` holds this request's part until it is
    /// dropped.
    budget: Option<Arc<Semaphore>>,
    permit: Option<OwnedSemaphorePermit>,
}

pub(crate) fn late_body() -> Problem {
    Problem::new(Code::RequestTimeout, "timed out receiving the body")
}

fn large_body(limit: u64) -> Problem {
    Problem::new(Code::TooLarge, format!("the body is larger than {limit} bytes"))
}

impl Request {
    /// Parses path and query.
    ///
    /// # Errors
    /// Fails with `Invalid` if the decoded path is not valid UTF-8.
    pub fn new(
        method: Method,
        path: &str,
        query: &str,
        headers: HeaderMap,
        body: Body,
    ) -> Result<Self, Problem> {
        let segments = path
            .trim_matches('/')
            .split('/')
            .map(|part| {
                decode_segment(part).ok_or_else(|| Problem::invalid("path", "not valid UTF-8 after decoding"))
            })
            .collect::<Result<_, _>>()?;
        let query = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Ok(Self {
            method,
            segments,
            path_values: PathValues::default(),
            query,
            headers,
            address: None,
            channel: Channel::default(),
            may_be_stale: false,
            body,
            budget: None,
            permit: None,
        })
    }

    /// Sets the client's address. Behind one of `proxies`, that is the last address in `X-Forwarded-For` that is no
    /// proxy. Earlier ones come from the client, and can be forged.
    #[must_use]
    pub fn with_peer(self, peer: IpAddr, proxies: &[AddressRange]) -> Self {
        let lines = self.headers.get_all("x-forwarded-for").iter().rev();
        let mut forwarded = lines.flat_map(|line| line.to_str().unwrap_or_default().rsplit(','));
        let mut address = peer.to_canonical();
        while proxies.iter().any(|proxy| proxy.contains(address))
            && let Some(earlier) = forwarded.next().and_then(|text| text.trim().parse::<IpAddr>().ok())
        {
            address = earlier.to_canonical();
        }
        drop(forwarded);
        Self { address: Some(address), ..self }
    }

    #[must_use]
    pub fn over(self, channel: Channel) -> Self {
        Self { channel, ..self }
    }

    /// Makes [`Request::bytes`] take one permit from `budget` for each byte.
    #[must_use]
    pub fn with_memory_budget(self, budget: &Arc<Semaphore>) -> Self {
        Self { budget: Some(Arc::clone(budget)), ..self }
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// Fails with 415 if the body is compressed, 413 if it exceeds `limit` bytes, 408 after `timeout`, 400 if
    /// it ends early, and 503 if the memory budget is used up.
    pub async fn bytes(&mut self, limit: u64, timeout: Duration) -> Result<Vec<u8>, Problem> {
        let Some(budget) = self.budget.clone() else {
            return self.read_body(limit, timeout, |_| Ok(())).await;
        };
        let (whole, permit) = self.bytes_within(limit, timeout, &budget).await?;
        self.permit = permit;
        Ok(whole)
    }

    /// Reads the whole body, and takes one permit from `budget` for each byte. The caller should hold the
    /// returned permit for as long as it keeps the body.
    ///
    /// # Errors
    /// Fails in the same cases as [`Request::bytes`], with 503 if `budget` has too few permits.
    async fn bytes_within(
        &mut self,
        limit: u64,
        timeout: Duration,
        budget: &Arc<Semaphore>,
    ) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), Problem> {
        let full =
            || Problem::new(Code::Unavailable, "too many large bodies are being read; try again later");
        let mut permit: Option<OwnedSemaphorePermit> = None;
        let take = |bytes: usize| {
            let more =
                u32::try_from(bytes).ok().and_then(|n| Arc::clone(budget).try_acquire_many_owned(n).ok());
            let more = more.ok_or_else(full)?;
            match &mut permit {
                Some(permit) => permit.merge(more),
                None => permit = Some(more),
            }
            Ok(())
        };
        let whole = self.read_body(limit, timeout, take).await?;
        Ok((whole, permit))
    }

    async fn read_body(
        &mut self,
        limit: u64,
        timeout: Duration,
        mut take: impl FnMut(usize) -> Result<(), Problem>,
    ) -> Result<Vec<u8>, Problem> {
        self.check_body_headers(limit)?;
        let read = async {
            let mut whole = Vec::new();
            while let Some(part) = self.next_part(whole.len(), limit).await? {
                take(part.len())?;
                whole.extend_from_slice(&part);
            }
            Ok(whole)
        };
        tokio::time::timeout(timeout, read).await.map_err(|_| late_body())?
    }

    /// Refuses a body that is compressed, or that is declared to have more than `limit` bytes.
    pub(crate) fn check_body_headers(&self, limit: u64) -> Result<(), Problem> {
        if self.headers.get(header::CONTENT_ENCODING).is_some_and(|value| value != "identity") {
            return Err(Problem::new(Code::UnsupportedEncoding, "compressed bodies are not accepted"));
        }
        let declared = self.headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        match declared.and_then(|text| text.parse::<u64>().ok()) {
            Some(length) if length > limit => Err(large_body(limit)),
            _ => Ok(()),
        }
    }

    /// Returns the next part of a body of which `read` bytes have come, or None at its end.
    pub(crate) async fn next_part(
        &mut self,
        read: usize,
        limit: u64,
    ) -> Result<Option<bytes::Bytes>, Problem> {
        let part = self
            .body
            .next()
            .await
            .transpose()
            .map_err(|_| Problem::new(Code::Invalid, "the body ended early"))?;
        match part {
            Some(part) if (read + part.len()) as u64 > limit => Err(large_body(limit)),
            part => Ok(part),
        }
    }

    /// Returns the `Idempotency-Key` prefixed with the token's id, or an empty string if the header is
    /// missing.
    ///
    /// # Errors
    /// Fails with `Invalid` if the key is empty, too long or not text.
    pub fn idempotency_key(&self, token: domain::TokenId) -> Result<String, Problem> {
        match self.headers.get("idempotency-key").map(|value| value.to_str()) {
            None => Ok(String::new()),
            Some(Ok(text)) if (1..=200).contains(&text.len()) => Ok(format!("{token}:{text}")),
            Some(_) => Err(Problem::invalid("Idempotency-Key", "expected 1 to 200 visible characters")),
        }
    }

    /// Returns a header's value, or `None` if the header is missing or not text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// Parses a path parameter.
    ///
    /// # Errors
    /// Fails with `Invalid` if the value does not parse. The error names the parameter.
    pub fn path_param<T: std::str::FromStr<Err: std::fmt::Display>>(&self, name: &str) -> Result<T, Problem> {
        self.path_values.get(name).parse().map_err(|error| Problem::invalid(name, error))
    }

    /// Checks that the query has only known parameters, each at most once.
    ///
    /// # Errors
    /// Fails with `Invalid`, and names the unknown or repeated parameter.
    pub fn check_query(&self, known: &[&str]) -> Result<(), Problem> {
        for (at, (name, _)) in self.query.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                let allowed = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(Problem::invalid(name, format!("unknown parameter (allowed: {allowed})")));
            }
            if self.query[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(Problem::invalid(name, "given twice"));
            }
        }
        Ok(())
    }
}

/// Parses a JSON body.
///
/// # Errors
/// Fails with `Invalid` if the body has too many values or does not parse as `T`.
pub fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    json_within(body, 1)
}

/// Like [`json`], but allows `factor` times as many values.
pub(crate) fn json_within<T: DeserializeOwned>(body: &[u8], factor: usize) -> Result<T, Problem> {
    check_value_count(body, factor)?;
    serde_json::from_slice(body).map_err(|error| Problem::invalid("body", error))
}

/// Rejects JSON with too many values or objects, without parsing it.
pub(crate) fn check_value_count(json: &[u8], factor: usize) -> Result<(), Problem> {
    let max_values = MAX_VALUES * factor;
    let max_objects = MAX_OBJECTS * factor;
    // Each value takes at least a byte, so a short body cannot reach either limit.
    if json.len() <= max_objects {
        return Ok(());
    }
    let mut values = 0;
    let mut objects = 0;
    let mut in_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_text = !in_text,
            b'\\' => _ = bytes.next(),
            b'{' if !in_text => objects += 1,
            b'[' | b',' if !in_text => values += 1,
            _ => {}
        }
    }
    if objects > max_objects || values + objects > max_values {
        let limits = format!("the limits are {max_values} values and {max_objects} objects");
        return Err(Problem::invalid("body", format!("too many values, {limits}")));
    }
    Ok(())
}

fn decode_segment(part: &str) -> Option<String> {
    Some(percent_encoding::percent_decode_str(part).decode_utf8().ok()?.into_owned())
}
