//! Sends requests by OTLP over HTTP, and tells from the answer whether to try again.

use std::time::{Duration, SystemTime};

use common::text::{one_line, shorten};
use egress::http::{LastingClient, read_body_prefix, root_cause};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message as _;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Response, Url, redirect};

use crate::{Settings, SettingsError};

/// The default of OpenTelemetry's exporters.
const TIMEOUT: Duration = Duration::from_secs(10);
const PROTOBUF: &str = "application/x-protobuf";
const MAX_ANSWER_BYTES: usize = 64 << 10;
const MAX_MESSAGE_CHARS: usize = 300;
/// Shorter words of a header, such as the number of a tenant, are no keys. Masking them would garble a message.
const MIN_KEY_BYTES: usize = 4;

/// A server that takes traces.
pub struct Collector {
    client: LastingClient,
    url: Url,
    headers: HeaderMap,
}

/// The answer to a request that was accepted, at least in part.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    pub rejected_spans: usize,
    /// Why spans were rejected, or a warning. Usually empty.
    pub message: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The same request may succeed later.
    #[error("{why}")]
    Unavailable { why: String, retry_after: Option<Duration> },
    /// The specification forbids sending the request again.
    #[error("{why}")]
    Refused { why: String },
}

/// The part of `google.rpc.Status` that explains a refusal.
#[derive(prost::Message)]
struct RefusalStatus {
    #[prost(string, tag = "2")]
    message: String,
}

impl Collector {
    /// Blocks, because it reads the machine's TLS certificates.
    ///
    /// # Errors
    /// Those certificates cannot be read.
    pub fn new(settings: &Settings) -> Result<Self, SettingsError> {
        let begin = || {
            egress::http::for_downloads()
                // A redirect would take the key in the headers to another server.
                .redirect(redirect::Policy::none())
                .user_agent(concat!("Troupe-OTLP-Exporter-Rust/", env!("CARGO_PKG_VERSION")))
                .timeout(TIMEOUT)
        };
        let client = LastingClient::new(begin).map_err(SettingsError::Client)?;
        let mut headers = settings.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        Ok(Self { client, url: settings.url.clone(), headers })
    }

    /// Returns the scheme, host and port. The rest of the URL may contain a key.
    #[must_use]
    pub fn address(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// Sends the body of a [`crate::Batch`] once.
    ///
    /// # Errors
    /// The collector has taken none of the spans.
    pub async fn send(&self, body: &[u8]) -> Result<Receipt, SendError> {
        let client = self.client.get().await;
        let request = client.post(self.url.clone()).headers(self.headers.clone()).body(body.to_vec());
        let answer = request.send().await.map_err(|error| SendError::Unavailable {
            why: format!("cannot reach {}: {}", self.address(), root_cause(&error.without_url())),
            retry_after: None,
        })?;
        let status = answer.status();
        let retry_after = retry_after(&answer);
        let content_type = answer.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_page = content_type.is_some_and(|name| name.starts_with("text/html"));
        let body = read_body_prefix(answer, MAX_ANSWER_BYTES).await;
        if status.is_success() && is_page {
            let why = format!("{} answered with a web page, so it is no OTLP endpoint", self.address());
            return Err(SendError::Refused { why });
        }
        if status.is_success() {
            return Ok(self.receipt(&body));
        }
        let mut why = format!("{} answered {status}", self.address());
        let message = if is_page { String::new() } else { self.printable(&refusal_message(&body)) };
        if !message.is_empty() {
            why = format!("{why}: {message}");
        }
        match status.as_u16() {
            429 | 502 | 503 | 504 => Err(SendError::Unavailable { why, retry_after }),
            _ => Err(SendError::Refused { why }),
        }
    }

    /// Some servers answer with JSON or text. Their status has said all that matters.
    fn receipt(&self, body: &[u8]) -> Receipt {
        let partial = ExportTraceServiceResponse::decode(body).unwrap_or_default().partial_success;
        partial.map_or_else(Receipt::default, |partial| Receipt {
            rejected_spans: usize::try_from(partial.rejected_spans).unwrap_or(0),
            message: self.printable(&partial.error_message),
        })
    }

    /// Makes a server's message fit for the log and for `troupe health`. A server may quote the key that it refuses.
    fn printable(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for value in self.headers.values().filter(|value| value.is_sensitive()) {
            let value = String::from_utf8_lossy(value.as_bytes());
            for word in value.split_whitespace().filter(|word| word.len() >= MIN_KEY_BYTES) {
                message = message.replace(word, "***");
            }
        }
        for (_, value) in self.url.query_pairs().filter(|(_, value)| value.len() >= MIN_KEY_BYTES) {
            message = message.replace(&*value, "***");
        }
        shorten(&one_line(&message), MAX_MESSAGE_CHARS)
    }
}

fn retry_after(answer: &Response) -> Option<Duration> {
    let value = answer.headers().get(RETRY_AFTER)?.to_str().ok()?;
    common::retry_after::parse(value, SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// The specification asks for a `Status`, but proxies and some vendors answer with text or JSON.
fn refusal_message(body: &[u8]) -> String {
    match RefusalStatus::decode(body) {
        Ok(status) if !status.message.is_empty() => status.message,
        _ => String::from_utf8_lossy(body).into_owned(),
    }
}
