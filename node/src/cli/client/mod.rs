//! The typed client that all commands use. It takes paths and types from the API's declarations, and fails over
//! between the addresses of several nodes.

mod reply;
mod request;

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use domain::ParseIdError;
use futures::{Stream, StreamExt};
use reqwest::{Certificate, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Failure, input};
use api::operations::probes::Health;
use api::{Code, Operation, Problem};
pub use reply::Reply;
pub use request::ApiRequest;

const DEFAULT_ADDR: &str = "127.0.0.1:7070";
/// Time limit for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest silence before a connection counts as broken. The server sends a comment on an idle stream every
/// 15 seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(45);
/// With several addresses, a node that is silent for this long is asked whether it is alive, and has as long to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const FROZEN_REASON: &str = "it accepts connections but does not answer";

/// A client of the API. Uses one address until it cannot be reached, is frozen or has a full disk, then the next.
#[derive(Debug, Clone)]
pub struct Client {
    http: reqwest::Client,
    addrs: Arc<[String]>,
    /// Counts the changes of address; clones share it.
    addr_index: Arc<AtomicUsize>,
    token: Arc<str>,
}

impl Client {
    /// Takes addresses such as `http://127.0.0.1:7070` or `127.0.0.1:7070`. Without any, uses the default
    /// address.
    pub fn new(addrs: &[String], token: &str) -> Result<Self, Failure> {
        Self::with_ca(addrs, token, None)
    }

    /// Like [`Client::new`], but trusts the certificate authorities in a PEM file instead of the system's.
    pub fn with_ca(addrs: &[String], token: &str, ca: Option<&Path>) -> Result<Self, Failure> {
        // A user who names a certificate authority expects the token to be encrypted.
        let scheme = if ca.is_some() { "https" } else { "http" };
        let named = addrs.iter().map(|addr| addr.trim()).filter(|addr| !addr.is_empty());
        let mut addrs = named.map(|addr| base_url(addr, scheme)).collect::<Result<Vec<_>, _>>()?;
        if addrs.is_empty() {
            addrs.push(base_url(DEFAULT_ADDR, scheme)?);
        }
        let token = token.trim();
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Failure::InvalidToken);
        }
        // An error means that a provider is already installed, which is just as good.
        drop(rustls::crypto::ring::default_provider().install_default());
        let builder = reqwest::Client::builder().connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT);
        let http = match ca {
            Some(path) => {
                trust_only(builder, path).map_err(|why| Failure::CaCert { path: path.to_owned(), why })?
            }
            None => builder.build()?,
        };
        Ok(Self { http, addrs: addrs.into(), addr_index: Arc::default(), token: token.into() })
    }

    /// Returns a client for a single address, number `index` modulo their count.
    #[must_use]
    pub fn pinned_to(&self, index: usize) -> Self {
        let addr = self.addrs[index % self.addrs.len()].clone();
        Self { addrs: Arc::new([addr]), addr_index: Arc::default(), ..self.clone() }
    }

    /// Returns a client that uses only the current address.
    #[must_use]
    pub fn pinned_to_current(&self) -> Self {
        self.pinned_to(self.addr_index.load(Ordering::Relaxed))
    }

    #[must_use]
    pub fn addr_count(&self) -> usize {
        self.addrs.len()
    }

    /// Returns the token's secret; empty without a token.
    #[must_use]
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the address for the next request.
    #[must_use]
    pub fn addr(&self) -> &str {
        &self.addrs[self.addr_index.load(Ordering::Relaxed) % self.addrs.len()]
    }

    /// Switches to the next address.
    pub fn use_next_addr(&self) {
        self.addr_index.fetch_add(1, Ordering::Relaxed);
    }

    /// Calls an operation that takes no body, and parses its answer.
    pub async fn get<O>(&self, operation: &O) -> Result<O::Answer, Failure>
    where
        O: Operation<Body = (), Answer: DeserializeOwned>,
    {
        self.call(operation).await?.parse()
    }

    /// Calls an operation that takes no body.
    pub async fn call<O: Operation<Body = ()>>(&self, operation: &O) -> Result<Reply<O::Answer>, Failure> {
        self.read(self.send(&ApiRequest::new(operation)).await?).await
    }

    pub async fn call_with<O: Operation<Body: Serialize>>(
        &self,
        operation: &O,
        body: &O::Body,
    ) -> Result<Reply<O::Answer>, Failure> {
        self.read(self.send(&ApiRequest::with_body(operation, body)?).await?).await
    }

    /// Sends a request, and leaves the body of the answer to the caller. An error from the API becomes a
    /// [`Failure::Problem`].
    pub async fn send(&self, request: &ApiRequest) -> Result<Response, Failure> {
        self.check_status(self.send_unchecked(request).await?).await
    }

    /// Like [`Client::send`], but returns an error from the API as a normal response. Tries the next address if the
    /// request was certainly not carried out, or if it is safe to repeat.
    pub async fn send_unchecked(&self, request: &ApiRequest) -> Result<Response, Failure> {
        request.check_names()?;
        let is_repeatable = request.is_repeatable();
        let (mut tried, mut disk_full) = (Vec::new(), None);
        loop {
            let addr = self.addr().to_owned();
            let mut request = request.build(&self.http, &addr);
            if !self.token.is_empty() {
                request = request.bearer_auth(&self.token);
            }
            let is_last = tried.len() + 1 == self.addrs.len();
            // Once a frozen node has the request, nobody knows whether it will carry it out.
            let why = if !is_repeatable && !is_last && self.is_frozen(&addr).await {
                FROZEN_REASON.to_owned()
            } else {
                match self.unless_frozen(request.send()).await {
                    Some(Ok(response)) if response.status() == StatusCode::INSUFFICIENT_STORAGE => {
                        disk_full = Some(response);
                        "its disk is full".to_owned()
                    }
                    Some(Ok(response)) => return Ok(response),
                    Some(Err(error)) if error.is_connect() => root_cause(&error),
                    failed => {
                        let why = failed
                            .and_then(Result::err)
                            .map_or(FROZEN_REASON.to_owned(), |it| root_cause(&it));
                        if !is_repeatable {
                            return Err(Failure::Unanswered { addr, why });
                        }
                        why
                    }
                }
            };
            tried.push(format!("{addr} ({why})"));
            if is_last {
                return disk_full.ok_or_else(|| Failure::Unreachable { tried: tried.join(", ") });
            }
            self.use_next_addr();
        }
    }

    /// Waits for something from the current address. None if its node is frozen and there is another one to try.
    async fn unless_frozen<T>(&self, answer: impl Future<Output = T>) -> Option<T> {
        if self.addrs.len() == 1 {
            return Some(answer.await);
        }
        let addr = self.addr();
        let frozen = async {
            loop {
                tokio::time::sleep(PROBE_TIMEOUT).await;
                if self.is_frozen(addr).await {
                    return;
                }
            }
        };
        tokio::select! {
            answer = answer => Some(answer),
            () = Box::pin(frozen) => None,
        }
    }

    async fn is_frozen(&self, addr: &str) -> bool {
        let probe = ApiRequest::new(&Health {}).build(&self.http, addr).timeout(PROBE_TIMEOUT);
        probe.send().await.is_err_and(|error| error.is_timeout())
    }

    /// Returns the next bytes of an answer from the current address, or None at its end.
    pub async fn next_bytes(
        &self,
        body: &mut (impl Stream<Item = reqwest::Result<Bytes>> + Unpin),
    ) -> Result<Option<Bytes>, Failure> {
        let frozen =
            || Failure::ConnectionBroken { addr: self.addr().to_owned(), why: FROZEN_REASON.to_owned() };
        self.unless_frozen(body.next())
            .await
            .ok_or_else(frozen)?
            .transpose()
            .map_err(|error| self.broken_connection(&error))
    }

    async fn check_status(&self, response: Response) -> Result<Response, Failure> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        match response.json::<Problem>().await {
            Ok(problem) if problem.code == Code::Unauthorized && self.token.is_empty() => {
                Err(Failure::NoToken)
            }
            Ok(problem) => Err(problem.into()),
            Err(_) => Err(self.bad_answer(format!("status {status} without a description of the problem"))),
        }
    }

    /// Reads the JSON body of a response.
    pub async fn read<T>(&self, response: Response) -> Result<Reply<T>, Failure> {
        self.parse_reply(&response.bytes().await.map_err(|error| self.broken_connection(&error))?)
    }

    pub fn parse_reply<T>(&self, json: &[u8]) -> Result<Reply<T>, Failure> {
        let json = serde_json::from_slice(json).map_err(|error| self.bad_answer(error.to_string()))?;
        Ok(Reply::new(json, self.addr()))
    }

    /// Parses an id from an answer.
    pub fn parse_id<T: FromStr<Err = ParseIdError>>(&self, text: &str) -> Result<T, Failure> {
        text.parse().map_err(|error: ParseIdError| self.bad_answer(error.to_string()))
    }

    /// Makes a [`Failure::BadAnswer`] for the current address.
    #[must_use]
    pub fn bad_answer(&self, why: String) -> Failure {
        Failure::BadAnswer { addr: self.addr().to_owned(), why }
    }

    /// Makes a [`Failure::ConnectionBroken`] for the current address.
    #[must_use]
    pub fn broken_connection(&self, error: &reqwest::Error) -> Failure {
        Failure::ConnectionBroken { addr: self.addr().to_owned(), why: root_cause(error) }
    }
}

fn trust_only(builder: reqwest::ClientBuilder, ca: &Path) -> Result<reqwest::Client, String> {
    let pem = input::decode_text(&std::fs::read(ca).map_err(|error| error.to_string())?)?;
    let certificates = Certificate::from_pem_bundle(pem.as_bytes()).map_err(|error| root_cause(&error))?;
    if certificates.is_empty() {
        return Err("it has no certificate in PEM format".to_owned());
    }
    builder.tls_certs_only(certificates).build().map_err(|error| root_cause(&error))
}

/// Returns the base URL of an address. `scheme` is for an address without one.
fn base_url(addr: &str, scheme: &str) -> Result<String, Failure> {
    let whole = if addr.contains("://") { addr.to_owned() } else { format!("{scheme}://{addr}") };
    let bad = |why: String| Failure::InvalidAddress { addr: addr.to_owned(), why };
    let url = url::Url::parse(&whole).map_err(|error| bad(error.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(bad(format!("the scheme must be http or https, not {}", url.scheme())));
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(bad("it must not have a query or a fragment".to_owned()));
    }
    Ok(whole.trim_end_matches('/').to_owned())
}

/// Returns the innermost cause. The library's own message does not tell "refused" from "timed out".
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_no_scheme_and_is_checked_before_it_is_asked() {
        let client = |addrs: &[&str]| {
            let addrs: Vec<_> = addrs.iter().map(|addr| (*addr).to_owned()).collect();
            Client::new(&addrs, "token").map(|client| client.addrs.to_vec())
        };
        assert_eq!(client(&["a:7070", " https://b/x/ "]).unwrap(), ["http://a:7070", "https://b/x"]);
        assert_eq!(client(&[""]).unwrap(), ["http://127.0.0.1:7070"]);
        for bad in ["ftp://a", "http://", "http://a:99999", "a b", "http://a/?x=1"] {
            assert!(matches!(client(&[bad]), Err(Failure::InvalidAddress { .. })), "{bad}");
        }
        assert!(matches!(Client::new(&[], "two\nlines"), Err(Failure::InvalidToken)));
    }

    #[tokio::test]
    async fn dot_segments_in_names_are_refused() {
        let client = Client::new(&["127.0.0.1:9".to_owned()], "token").unwrap();
        for name in ["..", "."] {
            let operation = api::operations::variables::RemoveVariable {
                repo: "app".to_owned(),
                variable: name.to_owned(),
                environment: None,
            };
            let failure = client.call(&operation).await.unwrap_err();
            assert!(matches!(failure, Failure::InvalidName { .. }), "{failure}");
        }
    }
}
