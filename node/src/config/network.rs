//! The `[network]` configuration section. Its doc comments become `config/reference.toml`.

use std::path::PathBuf;

use egress::NetworkSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The answer to a join has at most 64 KiB.
const MAX_PASSED_BYTES: usize = 32 * 1024;

/// The proxy and the private CAs of this node's network, for the node and its jobs (docs/operations/proxy.md).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Network {
    /// URL of the proxy for HTTP and HTTPS, such as `http://proxy.example.com:3128`. Leave it empty to use `https_proxy`
    /// and `http_proxy`.
    pub proxy: String,
    /// Domains, addresses and networks that are reached directly, such as `["example.com", "10.0.0.0/8"]`. Leave it empty
    /// to use `no_proxy`.
    pub no_proxy: Vec<String>,
    /// PEM file with CAs to trust beside those of the machine. Leave it empty to use `SSL_CERT_FILE` and `GIT_SSL_CAINFO`.
    pub ca_file: PathBuf,
    /// More CAs, as the text of a PEM file. Store them for all nodes with `troupe cluster set --file network.cas=FILE`.
    pub cas: String,
}

impl Network {
    /// Makes all outgoing calls of this process follow the settings.
    pub fn adopt(&self) -> Result<(), super::Error> {
        let Self { proxy, no_proxy, ca_file, .. } = self.clone();
        let settings = NetworkSettings { proxy, no_proxy, ca_file };
        egress::Network::new(&settings, &|name| std::env::var(name).ok())?.adopt();

        let cas = self.certificates();
        egress::network().follow_cas(move || cas.clone());
        Ok(())
    }

    /// Returns `cas` without any other text.
    pub(crate) fn certificates(&self) -> String {
        egress::certificates_in(&self.cas).unwrap_or_default()
    }

    /// Returns the `cas` with which another machine trusts what this one's file names. Blocking.
    pub(super) fn cas_for_others(&self) -> String {
        let of_file = egress::read_certificates(&self.ca_file).unwrap_or_default();
        let all = of_file + &self.certificates();
        if all.len() <= MAX_PASSED_BYTES {
            return all;
        }

        tracing::warn!(
            "network.ca_file is too large for new nodes to get it; store only your own CAs in network.cas"
        );
        String::new()
    }

    pub(super) fn check(&self) -> Result<(), super::Error> {
        if self.cas.is_empty() || !self.certificates().is_empty() {
            return Ok(());
        }

        // The text may be a private key.
        let found = "without a valid certificate".to_owned();
        let expected = "a CA's certificate in PEM format, and not its key; on the command line, use --file network.cas=FILE".to_owned();
        Err(super::Error::Invalid { field: domain::settings::CAS.name, found, expected })
    }
}
