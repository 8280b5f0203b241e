//! Builds the HTTP clients with which a node calls other servers. Building one blocks, because it reads the machine's
//! TLS certificates.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy, Response, Url};

use crate::{Refused, Route, Trust, network, resolve};

/// A DNS resolver that rejects the addresses that [`resolve`] refuses.
#[derive(Debug)]
struct EgressResolver(Trust);

impl Resolve for EgressResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let trust = self.0;
        Box::pin(async move {
            // Port 0 is a placeholder that reqwest replaces with the URL's port.
            let found = resolve(name.as_str(), 0, trust).await?;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

fn trusting_private_cas() -> ClientBuilder {
    crate::tls::trusting(&network().private_cas().unwrap_or_default())
}

/// Begins a client for a server that a node's own configuration names, for downloads or for traces. It follows
/// redirects.
pub fn for_downloads() -> ClientBuilder {
    let configured = network().configured_proxy();
    match configured.and_then(|(url, exceptions)| Some((Proxy::all(url.clone()).ok()?, exceptions))) {
        Some((proxy, exceptions)) => {
            trusting_private_cas().proxy(proxy.no_proxy(NoProxy::from_string(&exceptions)))
        }
        None => trusting_private_cas(),
    }
}

/// A client for long use. It is built again when the private CAs have changed.
#[derive(Clone)]
pub struct LastingClient {
    begin: Arc<dyn Fn() -> ClientBuilder + Send + Sync>,
    /// The CAs, and the client that was built with them.
    built: Arc<Mutex<(Option<String>, Client)>>,
}

impl std::fmt::Debug for LastingClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LastingClient")
    }
}

impl LastingClient {
    /// # Errors
    /// The certificates of this machine cannot be read.
    pub fn new(begin: impl Fn() -> ClientBuilder + Send + Sync + 'static) -> Result<Self, reqwest::Error> {
        let built = (network().private_cas(), begin().build()?);
        Ok(Self { begin: Arc::new(begin), built: Arc::new(Mutex::new(built)) })
    }

    /// Returns the client for one request. If the new one cannot be built, the next call tries again.
    pub async fn get(&self) -> Client {
        let cas = network().private_cas();
        if self.built.lock().0 != cas {
            let begin = Arc::clone(&self.begin);
            if let Ok(Ok(client)) = tokio::task::spawn_blocking(move || begin().build()).await {
                *self.built.lock() = (cas, client);
            }
        }
        self.built.lock().1.clone()
    }
}

/// Calls only the addresses that its trust allows. It follows no redirect, because that would lead past the check.
#[derive(Debug, Clone)]
pub struct CheckedClient {
    trust: Trust,
    direct: LastingClient,
    /// None in a network without a proxy.
    proxied: Option<LastingClient>,
}

impl CheckedClient {
    /// Builds a client whose requests time out after `timeout`.
    ///
    /// # Errors
    /// The certificates of this machine cannot be read.
    pub fn new(trust: Trust, timeout: Duration) -> Result<Self, reqwest::Error> {
        Self::with_timeouts(trust, move |builder| builder.timeout(timeout).connect_timeout(timeout / 2))
    }

    /// Like [`Self::new`], for a caller that sets other timeouts.
    ///
    /// # Errors
    /// The certificates of this machine cannot be read.
    pub fn with_timeouts(
        trust: Trust,
        set: impl Fn(ClientBuilder) -> ClientBuilder + Copy + Send + Sync + 'static,
    ) -> Result<Self, reqwest::Error> {
        let begin = move || set(trusting_private_cas()).redirect(Policy::none()).no_proxy();
        let of_http = network().http_proxy.clone().map(Proxy::http).transpose()?;
        let of_https = network().https_proxy.clone().map(Proxy::https).transpose()?;
        let proxies = Vec::from_iter(of_http.into_iter().chain(of_https));
        let has_proxy = !proxies.is_empty();

        let with_proxies = move || proxies.iter().cloned().fold(begin(), ClientBuilder::proxy);
        let proxied = has_proxy.then(|| LastingClient::new(with_proxies));
        let direct = LastingClient::new(move || begin().dns_resolver(Arc::new(EgressResolver(trust))))?;
        Ok(Self { trust, direct, proxied: proxied.transpose()? })
    }

    /// Returns the client for one request to this URL.
    ///
    /// # Errors
    /// [`Refused`] if the server may not be called. For a name, the request itself may fail with that instead.
    pub async fn for_url(&self, url: &str) -> Result<Client, Refused> {
        // The resolver checks names, but it never sees an address, or a name that goes to the proxy.
        let needs_check =
            |url: &Url| url.has_host() && url.domain().is_none() || network().proxy_for(url).is_some();
        let Some(url) = Url::parse(url).ok().filter(needs_check) else { return Ok(self.direct.get().await) };
        Ok(match (network().route(&url, self.trust).await?, &self.proxied) {
            (Route::Proxy(_), Some(proxied)) => proxied.get().await,
            _ => self.direct.get().await,
        })
    }
}

/// Reads at most `max_bytes` of a response body. On a read error, returns the bytes received so far.
pub async fn read_body_prefix(mut answer: Response, max_bytes: usize) -> Vec<u8> {
    let mut body = Vec::new();
    while let Ok(Some(chunk)) = answer.chunk().await {
        let room = max_bytes - body.len();
        body.extend_from_slice(&chunk[..chunk.len().min(room)]);
        if body.len() == max_bytes {
            break;
        }
    }
    body
}

/// Returns the message of the innermost error. The outer errors only say that the request failed, and may
/// contain the URL.
#[must_use]
pub fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let timed_out = if error.is_timeout() { "the server did not answer in time: " } else { "" };
    format!("{timed_out}{cause}")
}
