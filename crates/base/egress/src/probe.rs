//! Finds out whether a server answers without the proxy. A connection alone does not show that: many firewalls accept
//! it, and then break its TLS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::Url;
use reqwest::redirect::Policy;

const RESULT_LIFETIME: Duration = Duration::from_secs(60);

pub(crate) struct DirectProbes {
    timeout: Duration,
    /// When each origin was asked, and whether it has answered.
    results: Mutex<BTreeMap<String, (Instant, bool)>>,
}

impl DirectProbes {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, results: Mutex::default() }
    }

    /// Sends `HEAD /` to one of the `addresses`, without the URL's path or credentials. Any status is an answer.
    pub(crate) async fn answers(&self, url: &Url, addresses: &[SocketAddr], private_cas: &str) -> bool {
        let origin = url.origin().ascii_serialization();
        let results = || self.results.lock();
        results().retain(|_, (at, _)| at.elapsed() < RESULT_LIFETIME);
        let known = results().get(&origin).copied();
        if let Some((_, has_answered)) = known {
            return has_answered;
        }
        let builder = crate::tls::trusting(private_cas)
            .no_proxy()
            .redirect(Policy::none())
            .resolve_to_addrs(url.host_str().unwrap_or_default(), addresses)
            .timeout(self.timeout);
        let has_answered = match tokio::task::spawn_blocking(move || builder.build()).await {
            Ok(Ok(client)) => client.head(&origin).send().await.is_ok(),
            _ => false,
        };
        results().insert(origin, (Instant::now(), has_answered));
        has_answered
    }
}
