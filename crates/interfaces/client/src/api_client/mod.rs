//! The typed API client that the commands use. It takes paths and types from the API's operation
//! declarations, and fails over between the addresses of several nodes.

mod cluster_urls;
mod reply;
mod request;
mod trust;

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use common::error::Cause;
use domain::{CaMark, InvalidCaMark, ParseIdError};
use futures::{Stream, StreamExt};
use reqwest::{Certificate, Response, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Failure, confirm_removal, output};
use api_model::operations::probes::Health;
use api_model::{Code, KEEP_HEADER, KEEP_PROTECTIONS, NEEDS_HTTPS_HEADER, Operation, Problem};
pub use reply::Reply;
pub use request::ApiRequest;
use trust::Marks;

const DEFAULT_ADDR: &str = "127.0.0.1:7070";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection counts as broken after this long without data. The server keeps idle event streams alive by
/// sending a comment every 15 seconds.
const READ_TIMEOUT: Duration = Duration::from_secs(45);
/// How long to wait for a response before sending the node a health probe, and also the probe's timeout.
/// Probes are sent only if there is another address to fail over to.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const FROZEN_REASON: &str = "it accepts connections but does not answer";

/// An API client with failover. It moves on to the next address when the current node is unreachable, has a
/// full disk, or is frozen (accepts connections but does not respond).
#[derive(Debug, Clone)]
pub struct Client {
    http: reqwest::Client,
    addrs: Arc<[String]>,
    /// Index of the current address, modulo the number of addresses. Shared between clones.
    addr_index: Arc<AtomicUsize>,
    token: Arc<str>,
    /// What the cluster has last said its URLs are. Shared between clones.
    cluster_urls: Arc<Mutex<Vec<String>>>,
    /// Whether the token is that of a saved login, which then learns those URLs.
    pub(crate) is_saved: bool,
    ca: Option<Arc<Path>>,
    marks: Marks,
    /// The plain addresses on other machines that have agreed to take a token.
    plain_addrs: Arc<Mutex<BTreeSet<String>>>,
}

fn build_http(
    addrs: &[String],
    ca: Option<&Path>,
    marks: Marks,
    read_timeout: Duration,
) -> Result<reqwest::Client, Failure> {
    // This fails only if a crypto provider is already installed, which is fine.
    drop(rustls::crypto::ring::default_provider().install_default());
    // With HTTP/2, a retry after a timeout would use the same broken connection.
    let mut builder =
        reqwest::Client::builder().http1_only().connect_timeout(CONNECT_TIMEOUT).read_timeout(read_timeout);
    // A proxy would see the token, and reach its own loopback.
    if addrs.iter().any(|addr| is_loopback(addr)) {
        builder = builder.no_proxy();
    }
    Ok(match ca {
        Some(path) => trust_only(builder, path)
            .map_err(|error| Failure::CaCert { path: path.to_owned(), source: error.into() })?,
        None => builder
            .tls_backend_preconfigured(trust::settings(marks).map_err(std::io::Error::other)?)
            .build()?,
    })
}

impl Client {
    /// Creates a client for addresses such as `http://127.0.0.1:7070` or `127.0.0.1:7070`. Uses the default
    /// address if the list is empty.
    pub fn new(addrs: &[String], token: &str) -> Result<Self, Failure> {
        Self::with_ca(addrs, token, None)
    }

    /// Like [`Client::new`], but trusts the certificate authorities in a PEM file instead of the system's.
    pub fn with_ca(addrs: &[String], token: &str, ca: Option<&Path>) -> Result<Self, Failure> {
        Self::with_mark(addrs, token, ca, ca_mark(addrs)?)
    }

    pub(crate) fn with_mark(
        addrs: &[String],
        token: &str,
        ca: Option<&Path>,
        mark: Option<CaMark>,
    ) -> Result<Self, Failure> {
        let marks = [mark, CaMark::in_token(token.trim())];
        let mut addrs = base_urls(addrs, ca)?;
        if addrs.is_empty() {
            addrs = base_urls(&[DEFAULT_ADDR.to_owned()], ca)?;
        }
        let token = token.trim();
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Failure::InvalidToken);
        }
        let http = build_http(&addrs, ca, marks, READ_TIMEOUT)?;
        Ok(Self {
            http,
            addrs: addrs.into(),
            addr_index: Arc::default(),
            token: token.into(),
            ca: ca.map(Arc::from),
            marks,
            plain_addrs: Arc::default(),
            cluster_urls: Arc::default(),
            is_saved: false,
        })
    }

    /// Returns a client for a request whose answer may take long.
    pub fn with_read_timeout(&self, timeout: Duration) -> Result<Self, Failure> {
        Ok(Self { http: build_http(&self.addrs, self.ca.as_deref(), self.marks, timeout)?, ..self.clone() })
    }

    /// Returns a client that uses only the address at `index` (wrapping around) and never fails over.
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

    /// Returns the API token, or an empty string if none was given.
    #[must_use]
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the address for the next request.
    #[must_use]
    pub fn addr(&self) -> &str {
        &self.addrs[self.addr_index.load(Ordering::Relaxed) % self.addrs.len()]
    }

    #[must_use]
    pub fn addrs(&self) -> &[String] {
        &self.addrs
    }

    pub fn use_next_addr(&self) {
        self.addr_index.fetch_add(1, Ordering::Relaxed);
    }

    /// Calls an operation that has no request body, and parses the response.
    pub async fn get<O>(&self, operation: &O) -> Result<O::Answer, Failure>
    where
        O: Operation<Body = (), Answer: DeserializeOwned>,
    {
        self.call(operation).await?.parse()
    }

    /// Calls an operation that has no request body. Returns the JSON reply, to be parsed or printed.
    pub async fn call<O: Operation<Body = ()>>(&self, operation: &O) -> Result<Reply<O::Answer>, Failure> {
        self.read(self.send_carefully(&ApiRequest::new(operation)).await?).await
    }

    pub async fn call_with<O: Operation<Body: Serialize>>(
        &self,
        operation: &O,
        body: &O::Body,
    ) -> Result<Reply<O::Answer>, Failure> {
        self.read(self.send_carefully(&ApiRequest::with_body(operation, body)?).await?).await
    }

    /// Like [`Client::call_with`], for a POST that may lift a protection.
    pub(crate) async fn call_unless_declined<O: Operation<Body: Serialize>>(
        &self,
        operation: &O,
        body: &O::Body,
    ) -> Result<Reply<O::Answer>, Failure> {
        self.read(self.send_unless_declined(&ApiRequest::with_body(operation, body)?).await?).await
    }

    async fn send_carefully(&self, request: &ApiRequest) -> Result<Response, Failure> {
        if request.may_change_settings() {
            self.send_unless_declined(request).await
        } else {
            self.send(request).await
        }
    }

    /// Like [`Client::send`]. If the request lifts a protection, says so first, and asks on a terminal.
    async fn send_unless_declined(&self, request: &ApiRequest) -> Result<Response, Failure> {
        match self.send(&request.clone().header(KEEP_HEADER, KEEP_PROTECTIONS)).await {
            Err(Failure::Problem(problem)) if problem.code == Code::LiftsProtection => {
                output::warn([format!("this lifts a protection: {}", problem.detail)]);
                if !confirm_removal::confirm_lifting()? {
                    return Err(Problem::new(Code::LiftsProtection, "nothing was changed").into());
                }
                self.send(request).await
            }
            answer => answer,
        }
    }

    /// Sends a request and returns the response with its body unread. An API error becomes a
    /// [`Failure::Problem`].
    pub async fn send(&self, request: &ApiRequest) -> Result<Response, Failure> {
        self.check_status(self.send_unchecked(request).await?).await
    }

    /// Like [`Client::send`], but returns API errors as ordinary responses. Fails over to the next address
    /// only if the request was definitely not executed or is safe to repeat.
    pub async fn send_unchecked(&self, request: &ApiRequest) -> Result<Response, Failure> {
        request.reject_dot_segments()?;
        let is_repeatable = request.is_repeatable();
        let mut tried = Vec::new();
        let mut disk_full = None;
        let mut tls_errors = Vec::new();
        loop {
            let addr = self.addr().to_owned();
            let mut request = request.build(&self.http, &addr);
            if !self.token.is_empty() {
                request = request.bearer_auth(&self.token).header(api_model::URLS_HEADER, "?1");
            }
            let is_last = tried.len() + 1 == self.addrs.len();
            // Probe the node before sending a request that is unsafe to repeat. Once a frozen node has
            // received the request, it may still execute it, so failing over would be too late.
            let why = if !is_repeatable && !is_last && self.is_frozen(&addr).await {
                FROZEN_REASON.to_owned()
            } else if let Some(why) = Box::pin(self.check_plain_addr(&addr)).await? {
                why
            } else {
                match self.unless_frozen(request.send()).await {
                    Some(Ok(response)) if response.status() == StatusCode::INSUFFICIENT_STORAGE => {
                        disk_full = Some(response);
                        "its disk is full".to_owned()
                    }
                    Some(Ok(response)) => {
                        self.learn_urls(&response);
                        return Ok(response);
                    }
                    Some(Err(error)) if error.is_connect() => {
                        tls_errors.extend(tls_cause(&error).cloned());
                        root_cause(&error)
                    }
                    failed => {
                        let source: Cause = match failed {
                            Some(Err(error)) => RequestError(error).into(),
                            _ => FROZEN_REASON.into(),
                        };
                        if !is_repeatable {
                            return Err(Failure::Unanswered { addr, source });
                        }
                        source.to_string()
                    }
                }
            };
            tried.push(format!("{addr} ({why})"));
            if is_last {
                return disk_full.ok_or_else(|| Failure::Unreachable { tried: tried.join(", "), tls_errors });
            }
            self.use_next_addr();
        }
    }

    /// Asks before the token crosses a network in the clear. A node agrees only behind a proxy that its operator has
    /// named. Returns why the address did not answer, if it did not.
    async fn check_plain_addr(&self, addr: &str) -> Result<Option<String>, Failure> {
        let agreed = || self.plain_addrs.lock().unwrap_or_else(PoisonError::into_inner);
        let is_exposed = !self.token.is_empty() && addr.starts_with("http://") && !is_loopback(addr);
        if !is_exposed || agreed().contains(addr) {
            return Ok(None);
        }

        let probe = ApiRequest::new(&Health {}).build(&self.http, addr).send();
        match self.unless_frozen(probe).await {
            None => Ok(Some(FROZEN_REASON.to_owned())),
            Some(Err(error)) => Ok(Some(root_cause(&error))),
            // A proxy that redirects to HTTPS would get each token in the clear first.
            Some(Ok(answer))
                if answer.headers().contains_key(NEEDS_HTTPS_HEADER) || answer.url().scheme() != "http" =>
            {
                let why = format!(
                    "use {} instead of {addr}, so that nobody on the network can read your token; \
                     to sign in, copy the address with a # from your account's page",
                    addr.replacen("http", "https", 1)
                );
                Err(Problem::new(Code::Forbidden, why).into())
            }
            Some(Ok(answer)) if !answer.status().is_success() => {
                Ok(Some(format!("it answers a probe with status {}", answer.status())))
            }
            Some(Ok(_)) => {
                agreed().insert(addr.to_owned());
                Ok(None)
            }
        }
    }

    /// Awaits `answer` while probing the current node. Returns `None` if the node stops responding. With a
    /// single address, simply awaits `answer`.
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

    /// Returns the next chunk of a response body, or `None` at its end. Fails if the connection breaks or the
    /// node stops responding.
    pub async fn next_bytes(
        &self,
        body: &mut (impl Stream<Item = reqwest::Result<Bytes>> + Unpin),
    ) -> Result<Option<Bytes>, Failure> {
        let frozen =
            || Failure::ConnectionBroken { addr: self.addr().to_owned(), source: FROZEN_REASON.into() };
        self.unless_frozen(body.next())
            .await
            .ok_or_else(frozen)?
            .transpose()
            .map_err(|error| self.broken_connection(error))
    }

    /// Turns an API error into a [`Failure::Problem`].
    pub async fn check_status(&self, response: Response) -> Result<Response, Failure> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let has_escaped_slash = response.url().path().contains("%2F");
        match response.json::<Problem>().await {
            Ok(problem) if problem.code == Code::Unauthorized && self.token.is_empty() => {
                Err(Failure::NoToken)
            }
            Ok(problem) => Err(problem.into()),
            Err(_) if has_escaped_slash && matches!(status.as_u16(), 400 | 404) => Err(self.bad_answer(format!(
                "status {status} for a path with %2F; let the proxy pass that, in Apache with `AllowEncodedSlashes NoDecode`"
            ))),
            Err(_) if status.as_u16() == 413 => Err(self.bad_answer(format!(
                "status {status}; let the proxy pass larger requests, in nginx with `client_max_body_size`"
            ))),
            Err(_) => Err(self.bad_answer(format!("status {status} without a description of the problem"))),
        }
    }

    /// Reads the JSON body of a response.
    pub async fn read<T>(&self, response: Response) -> Result<Reply<T>, Failure> {
        self.parse_reply(&response.bytes().await.map_err(|error| self.broken_connection(error))?)
    }

    pub fn parse_reply<T>(&self, json: &[u8]) -> Result<Reply<T>, Failure> {
        let json = serde_json::from_slice(json).map_err(|error| self.bad_answer(error))?;
        Ok(Reply::new(json, self.addr()))
    }

    /// Parses an id that the API returned. An invalid id is reported as a bad response.
    pub fn parse_id<T: FromStr<Err = ParseIdError>>(&self, text: &str) -> Result<T, Failure> {
        text.parse().map_err(|error: ParseIdError| self.bad_answer(error))
    }

    /// Builds a [`Failure::BadAnswer`] for the current address.
    #[must_use]
    pub fn bad_answer(&self, source: impl Into<Cause>) -> Failure {
        Failure::BadAnswer { addr: self.addr().to_owned(), source: source.into() }
    }

    /// Builds a [`Failure::ConnectionBroken`] for the current address.
    #[must_use]
    pub fn broken_connection(&self, error: reqwest::Error) -> Failure {
        Failure::ConnectionBroken { addr: self.addr().to_owned(), source: RequestError(error).into() }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{}", root_cause(.0))]
struct RequestError(#[source] reqwest::Error);

/// Why a file cannot serve as the certificate authority.
#[derive(Debug, thiserror::Error)]
enum CaCertError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error(transparent)]
    NotText(#[from] common::encoding::EncodingError),
    #[error("it has no certificate in PEM format")]
    Empty,
    #[error("{}", root_cause(.0))]
    Tls(#[source] reqwest::Error),
}

fn trust_only(builder: reqwest::ClientBuilder, ca: &Path) -> Result<reqwest::Client, CaCertError> {
    let bytes = std::fs::read(ca)?;
    let pem = common::encoding::decode(&bytes)?;
    let certificates = Certificate::from_pem_bundle(pem.as_bytes()).map_err(CaCertError::Tls)?;
    if certificates.is_empty() {
        return Err(CaCertError::Empty);
    }
    builder.tls_certs_only(certificates).build().map_err(CaCertError::Tls)
}

pub(crate) fn is_loopback(addr: &str) -> bool {
    url::Url::parse(addr).is_ok_and(|url| url.host_str().is_some_and(domain::is_loopback_host))
}

/// Gives `HOST:PORT` the scheme that it needs: HTTPS, except on loopback.
#[must_use]
pub fn with_scheme(addr: &str) -> String {
    let plain = format!("http://{addr}");
    if is_loopback(&plain) { plain } else { format!("https://{addr}") }
}

/// Returns the mark at the end of a link, as in `https://ci.example.com:7070#MARK`.
pub fn ca_mark(addrs: &[String]) -> Result<Option<CaMark>, Failure> {
    let Some((addr, mark)) = addrs.iter().find_map(|addr| addr.trim().split_once('#')) else {
        return Ok(None);
    };
    let bad = |error: InvalidCaMark| Failure::InvalidAddress {
        addr: format!("{addr}#{mark}"),
        source: error.into(),
    };
    mark.parse().map(Some).map_err(bad)
}

/// Converts the addresses that are not blank to base URLs.
pub fn base_urls(addrs: &[String], ca: Option<&Path>) -> Result<Vec<String>, Failure> {
    let named = addrs.iter().map(|addr| addr.trim()).filter(|addr| !addr.is_empty());
    named.map(|addr| base_url(addr, ca)).collect()
}

/// Validates an address and converts it to a base URL, without a mark.
fn base_url(addr: &str, ca: Option<&Path>) -> Result<String, Failure> {
    let whole = match addr.split_once('#').map_or(addr, |(before, _)| before) {
        url if url.contains("://") => url.to_owned(),
        // With a CA, the user expects the token to be sent encrypted even on loopback.
        host if ca.is_some() => format!("https://{host}"),
        host => with_scheme(host),
    };
    let bad = |source: Cause| Failure::InvalidAddress { addr: addr.to_owned(), source };
    let url = url::Url::parse(&whole).map_err(|error| bad(error.into()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(bad(format!("the scheme must be http or https, not {}", url.scheme()).into()));
    }
    if url.query().is_some() {
        return Err(bad("it must not have a query".into()));
    }
    Ok(whole.trim_end_matches('/').to_owned())
}

/// Returns the innermost error's message. reqwest's own message is the same for a refused connection and a
/// timeout.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

fn tls_cause(error: &reqwest::Error) -> Option<&rustls::Error> {
    let mut cause: &(dyn std::error::Error + 'static) = error;
    while !cause.is::<rustls::Error>() {
        // The `source` of an I/O error skips the error that it wraps.
        cause = match cause.downcast_ref::<std::io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => cause.source()?,
        };
    }
    cause.downcast_ref()
}
