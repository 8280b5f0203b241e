//! The HTTP client for servers that an administrator names: forges and receivers of webhooks. It has a time
//! limit, calls only permitted addresses, and follows no redirects.

use std::sync::Arc;
use std::time::Duration;

use egress::{Refused, Trust, resolve};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, Response, Url};

/// Resolves names with the same checks as for every other server that this node calls.
#[derive(Debug)]
struct EgressResolver;

impl Resolve for EgressResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            // reqwest adds the port.
            let found = resolve(name.as_str(), 0, Trust::Registered).await?;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

/// `timeout` is the time limit for each request. Call [`check_ip_literal`] before each one.
///
/// # Errors
/// The certificates of this machine cannot be read.
pub fn client(timeout: Duration) -> Result<Client, reqwest::Error> {
    // An error means that a provider is already installed.
    drop(rustls::crypto::ring::default_provider().install_default());
    Client::builder()
        .timeout(timeout)
        .connect_timeout(timeout / 2)
        .redirect(Policy::none())
        .no_proxy()
        .dns_resolver(Arc::new(EgressResolver))
        .build()
}

/// Checks an IP address in a URL. The client does not resolve it, and so does not check it.
pub async fn check_ip_literal(url: &str) -> Result<(), Refused> {
    let host = Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned));
    match host.filter(|host| host.starts_with('[') || host.parse::<std::net::IpAddr>().is_ok()) {
        Some(host) => resolve(&host, 0, Trust::Registered).await.map(drop),
        None => Ok(()),
    }
}

/// The start of the body. What arrived before an error is good enough.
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

/// The innermost cause, without the URL. The messages around it only say that a request failed.
#[must_use]
pub fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let timed_out = if error.is_timeout() { "the server did not answer in time: " } else { "" };
    format!("{timed_out}{cause}")
}
