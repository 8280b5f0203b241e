//! Reaches a registry as the node's engine would: with its certificates, and without TLS where it allows that.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use bollard::models::RegistryServiceConfig;
use egress::http::LastingClient;
use reqwest::Certificate;

const CERTIFICATES: &str = "/etc/docker/certs.d";
/// Short, so that the next source is asked before the job's engine gives up on the node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct RegistryClient {
    pub(super) server: String,
    /// Follows redirects, and takes no login along to another server.
    pub(super) http: LastingClient,
    pub(super) is_insecure: bool,
}

impl RegistryClient {
    /// Blocking.
    pub(super) fn new(
        host: &str,
        server: String,
        engine: &RegistryServiceConfig,
        stall: Duration,
    ) -> reqwest::Result<Self> {
        let name = host.rsplit_once(':').filter(|_| !host.ends_with(']')).map_or(host, |(name, _)| name);
        let address: Option<IpAddr> = name.trim_matches(['[', ']']).parse().ok();
        let is_local = name == "localhost" || address.is_some_and(|address| address.is_loopback());
        let listed = engine.index_configs.as_ref().and_then(|all| all.get(host));
        let is_insecure = is_local || listed.is_some_and(|index| index.secure == Some(false));
        let certificates = read_certificates(host);

        let begin = move || {
            let builder = egress::http::for_downloads()
                .tls_certs_merge(certificates.clone())
                .tls_danger_accept_invalid_certs(is_insecure)
                .connect_timeout(CONNECT_TIMEOUT)
                .read_timeout(stall);
            if is_local { builder.no_proxy() } else { builder }
        };
        Ok(Self { server, http: LastingClient::new(begin)?, is_insecure })
    }
}

fn read_certificates(host: &str) -> Vec<Certificate> {
    let entries = fs::read_dir(Path::new(CERTIFICATES).join(host)).into_iter().flatten().flatten();
    let paths =
        entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|end| end == "crt"));
    paths.filter_map(|path| Certificate::from_pem_bundle(&fs::read(path).ok()?).ok()).flatten().collect()
}
