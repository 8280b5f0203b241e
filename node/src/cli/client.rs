//! The HTTP client of the CLI. It talks to one API at any of several addresses.
//!
//! Must not depend on commands or on how results are shown.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use domain::ParseIdError;
use futures::{Stream, StreamExt};
use reqwest::{Certificate, Method, RequestBuilder, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Failure, table, text};
use crate::api::{Code, Problem};

const DEFAULT_ADDR: &str = "127.0.0.1:7070";
/// Time limit for opening a connection.
const CONNECT: Duration = Duration::from_secs(5);
/// Longest silence before a connection counts as broken. The server sends a comment on an idle stream every
/// 15 seconds.
const SILENCE: Duration = Duration::from_secs(45);
/// With several addresses, a node that is silent for this long is asked whether it is alive, and has as long to answer.
const PROBE: Duration = Duration::from_secs(3);
const FROZEN: &str = "it accepts connections but does not answer";

/// A client of the API. Uses one address until it cannot be reached, is frozen or has a full disk, then the next.
#[derive(Debug, Clone)]
pub struct Client {
    http: reqwest::Client,
    addrs: Arc<[String]>,
    /// Counts the changes of address; clones share it.
    at: Arc<AtomicUsize>,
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
        // Whoever names a certificate authority does not expect the token to travel unencrypted.
        let scheme = if ca.is_some() { "https" } else { "http" };
        let given = addrs.iter().map(|addr| addr.trim()).filter(|addr| !addr.is_empty());
        let mut addrs = given.map(|addr| base(addr, scheme)).collect::<Result<Vec<_>, _>>()?;
        if addrs.is_empty() {
            addrs.push(base(DEFAULT_ADDR, scheme)?);
        }
        let token = token.trim();
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Failure::TokenText);
        }
        // An error means that a provider is already installed, which is just as good.
        drop(rustls::crypto::ring::default_provider().install_default());
        let builder = reqwest::Client::builder().connect_timeout(CONNECT).read_timeout(SILENCE);
        let http = match ca {
            Some(path) => {
                trust_only(builder, path).map_err(|why| Failure::CaCert { path: path.to_owned(), why })?
            }
            None => builder.build()?,
        };
        Ok(Self { http, addrs: addrs.into(), at: Arc::default(), token: token.into() })
    }

    /// Returns a client for a single address, number `index` modulo their count.
    #[must_use]
    pub fn only(&self, index: usize) -> Self {
        let addr = self.addrs[index % self.addrs.len()].clone();
        Self { addrs: Arc::new([addr]), at: Arc::default(), ..self.clone() }
    }

    /// Returns a client that keeps to the present address.
    #[must_use]
    pub fn only_present(&self) -> Self {
        self.only(self.at.load(Ordering::Relaxed))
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
        &self.addrs[self.at.load(Ordering::Relaxed) % self.addrs.len()]
    }

    /// Switches to the next address.
    pub fn use_next_addr(&self) {
        self.at.fetch_add(1, Ordering::Relaxed);
    }

    /// Sends a request that `with` completes. An error from the API becomes a [`Failure::Problem`]. Tries the
    /// next address if the request was certainly not carried out, and for a GET also if the connection broke.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        with: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let again = method == Method::GET;
        self.accepted(self.ask(again, method, path, with).await?).await
    }

    /// Like [`Client::send`], for a POST with an idempotency key. It is safe to send again.
    pub async fn post_once(
        &self,
        path: &str,
        key: &str,
        with: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        self.accepted(self.try_once(path, key, with).await?).await
    }

    /// Sends a POST with a JSON body and a new idempotency key, and returns the JSON answer.
    pub async fn call_once(&self, path: &str, body: &impl Serialize) -> Result<Value, Failure> {
        let key = format!("cli-{:032x}", rand::random::<u128>());
        self.read(self.post_once(path, &key, |request| request.json(body)).await?).await
    }

    /// Like [`Client::post_once`], but returns an error from the API as a normal response, with its status
    /// and headers.
    pub async fn try_once(
        &self,
        path: &str,
        key: &str,
        with: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        self.ask(true, Method::POST, path, |request| with(request).header("idempotency-key", key)).await
    }

    async fn ask(
        &self,
        again: bool,
        method: Method,
        path: &str,
        with: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        // Refuse dot segments: the URL library resolves them, so the request would go to another path.
        let names = path.split('?').next().unwrap_or_default().split('/');
        if let Some(dots) = names.into_iter().find(|name| matches!(*name, "." | "..")) {
            return Err(Failure::Name { found: dots.to_owned() });
        }
        let (mut tried, mut full) = (Vec::new(), None);
        loop {
            let addr = self.addr().to_owned();
            let mut request = self.http.request(method.clone(), format!("{addr}{path}"));
            if !self.token.is_empty() {
                request = request.bearer_auth(&self.token);
            }
            let is_last = tried.len() + 1 == self.addrs.len();
            // Once a frozen node has the request, nobody knows whether it will carry it out.
            let why = if !again && !is_last && self.is_frozen(&addr).await {
                FROZEN.to_owned()
            } else {
                match self.unless_frozen(with(request).send()).await {
                    Some(Ok(response)) if response.status() == StatusCode::INSUFFICIENT_STORAGE => {
                        full = Some(response);
                        "its disk is full".to_owned()
                    }
                    Some(Ok(response)) => return Ok(response),
                    Some(Err(error)) if error.is_connect() => innermost(&error),
                    failed => {
                        let why = failed.and_then(Result::err).map_or(FROZEN.to_owned(), |it| innermost(&it));
                        if !again {
                            return Err(Failure::Unanswered { addr, why });
                        }
                        why
                    }
                }
            };
            tried.push(format!("{addr} ({why})"));
            if is_last {
                return full.ok_or_else(|| Failure::Unreachable { tried: tried.join(", ") });
            }
            self.use_next_addr();
        }
    }

    /// Waits for something from the present address. None if its node is frozen and there is another one to try.
    async fn unless_frozen<T>(&self, answer: impl Future<Output = T>) -> Option<T> {
        if self.addrs.len() == 1 {
            return Some(answer.await);
        }
        let addr = self.addr();
        let frozen = async {
            loop {
                tokio::time::sleep(PROBE).await;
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
        let probe = self.http.get(format!("{addr}/healthz")).timeout(PROBE);
        probe.send().await.is_err_and(|error| error.is_timeout())
    }

    /// Returns the next bytes of an answer from the present address, or None at its end.
    pub async fn next_bytes(
        &self,
        body: &mut (impl Stream<Item = reqwest::Result<Bytes>> + Unpin),
    ) -> Result<Option<Bytes>, Failure> {
        let frozen = || Failure::Broken { addr: self.addr().to_owned(), why: FROZEN.to_owned() };
        self.unless_frozen(body.next())
            .await
            .ok_or_else(frozen)?
            .transpose()
            .map_err(|error| self.broken(&error))
    }

    async fn accepted(&self, response: Response) -> Result<Response, Failure> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        match response.json::<Problem>().await {
            Ok(problem) if problem.code == Code::Unauthorized && self.token.is_empty() => {
                Err(Failure::NoToken)
            }
            Ok(problem) => Err(problem.into()),
            Err(_) => Err(self.bad(format!("status {status} without a description of the problem"))),
        }
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.read(self.send(Method::GET, path, |request| request).await?).await
    }

    /// Sends a JSON body and returns the JSON answer.
    pub async fn call(&self, method: Method, path: &str, body: &impl Serialize) -> Result<Value, Failure> {
        self.read(self.send(method, path, |request| request.json(body)).await?).await
    }

    /// Reads a response as JSON.
    pub async fn read<T: DeserializeOwned>(&self, response: Response) -> Result<T, Failure> {
        let bytes = response.bytes().await.map_err(|error| self.broken(&error))?;
        serde_json::from_slice(&bytes).map_err(|error| self.bad(error.to_string()))
    }

    /// Converts a JSON answer to its type.
    pub fn take<T: DeserializeOwned>(&self, answer: Value) -> Result<T, Failure> {
        serde_json::from_value(answer).map_err(|error| self.bad(error.to_string()))
    }

    /// Parses an id from an answer.
    pub fn id<T: FromStr<Err = ParseIdError>>(&self, text: &str) -> Result<T, Failure> {
        text.parse().map_err(|error: ParseIdError| self.bad(error.to_string()))
    }

    /// Prints the result of a change: the answer as JSON, or a sentence.
    pub fn print_result(&self, answer: &Value, words: &str, json: bool) -> Result<(), Failure> {
        if json { table::pretty(answer) } else { table::print(words) }
    }

    /// Makes a [`Failure::BadAnswer`] for the present address.
    #[must_use]
    pub fn bad(&self, why: String) -> Failure {
        Failure::BadAnswer { addr: self.addr().to_owned(), why }
    }

    /// Makes a [`Failure::Broken`] for the present address.
    #[must_use]
    pub fn broken(&self, error: &reqwest::Error) -> Failure {
        Failure::Broken { addr: self.addr().to_owned(), why: innermost(error) }
    }
}

fn trust_only(builder: reqwest::ClientBuilder, ca: &Path) -> Result<reqwest::Client, String> {
    let pem = text::decoded(&std::fs::read(ca).map_err(|error| error.to_string())?)?;
    let certificates = Certificate::from_pem_bundle(pem.as_bytes()).map_err(|error| innermost(&error))?;
    if certificates.is_empty() {
        return Err("it has no certificate in PEM format".to_owned());
    }
    builder.tls_certs_only(certificates).build().map_err(|error| innermost(&error))
}

/// Returns the base URL of an address. `scheme` is for an address without one.
fn base(addr: &str, scheme: &str) -> Result<String, Failure> {
    let whole = if addr.contains("://") { addr.to_owned() } else { format!("{scheme}://{addr}") };
    let bad = |why: String| Failure::Address { addr: addr.to_owned(), why };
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
fn innermost(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Escapes one segment of a path.
#[must_use]
pub fn escaped(part: &str) -> String {
    let mut text = String::with_capacity(part.len());
    for byte in part.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            text.push(char::from(byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    text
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
            assert!(matches!(client(&[bad]), Err(Failure::Address { .. })), "{bad}");
        }
        assert!(matches!(Client::new(&[], "two\nlines"), Err(Failure::TokenText)));
    }

    #[tokio::test]
    async fn dot_segments_in_names_are_refused() {
        let client = Client::new(&["127.0.0.1:9".to_owned()], "token").unwrap();
        for name in ["..", "."] {
            let path = format!("/v1/repos/app/variables/{}", escaped(name));
            let failure = client.call(Method::DELETE, &path, &serde_json::json!({})).await.unwrap_err();
            assert!(matches!(failure, Failure::Name { .. }), "{failure}");
        }
    }
}
