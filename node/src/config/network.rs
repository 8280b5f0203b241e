//! The `[network]` configuration section. Its doc comments become `config/reference.toml`.

use std::path::PathBuf;

use egress::NetworkSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
}

impl Network {
    /// Makes all outgoing calls of this process follow the settings.
    pub fn adopt(&self) -> Result<(), super::Error> {
        let Self { proxy, no_proxy, ca_file } = self.clone();
        let settings = NetworkSettings { proxy, no_proxy, ca_file };
        egress::Network::new(&settings, &|name| std::env::var(name).ok())?.adopt();
        Ok(())
    }
}
