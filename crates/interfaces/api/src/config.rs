//! The sections of the configuration that the API reads.

use std::net::IpAddr;
use std::path::PathBuf;

use domain::settings;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use url::Url;

use crate::request::Channel;

/// The HTTP API and its limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Address to listen on, IP:PORT.
    pub listen: String,
    /// Address that other nodes and clients use, host:port; empty means `listen`.
    pub advertise: String,
    /// URL at which people reach the cluster, such as `https://ci.example.com`; links in commit statuses and
    /// notifications begin with it. Empty means the advertised address.
    pub public_url: String,
    /// PEM file with the certificate for HTTPS, followed by those of its issuers (certbot's `fullchain.pem`).
    /// Empty means one from the cluster's own CA. Renewed files are used without a restart.
    pub cert: PathBuf,
    /// PEM file with the private key of that certificate, without a passphrase.
    pub key: PathBuf,
    /// Maximum size of a request body in bytes, 1 KiB to 64 MiB; larger ones are answered with 413. A settings
    /// file may always have 64 MiB.
    pub max_body_bytes: u64,
    /// Maximum size of a webhook's body in bytes, 1 KiB to 64 MiB. GitHub sends up to 25 MiB and does not
    /// repeat a webhook that was refused. All bodies being read may take 256 MiB together; beyond that,
    /// webhooks are answered with 503.
    pub max_hook_bytes: u64,
    /// Milliseconds to wait for a TLS handshake, for all headers of a request, and for the next request on a
    /// connection, 10 to 60000.
    pub header_timeout_ms: u64,
    /// Milliseconds to wait for a whole request body, 10 to 600000.
    pub body_timeout_ms: u64,
    /// Maximum number of open connections, 1 to 1000000.
    pub max_connections: usize,
    /// Maximum number of open connections from one address, 1 to 1000000.
    pub max_connections_per_address: usize,
    /// Seconds for which a node that cannot catch up with a leader still answers reads, 1 to 604800. During that
    /// time, the node cannot learn of revoked tokens. Afterwards, it answers only health requests. A value below
    /// 4 counts as 4.
    pub leaderless_reads_seconds: u64,
    /// Seconds after which a request makes the node ask the forge or identity provider about the person again,
    /// 1 to 3600. Once it refuses their token, a removed person keeps their access for at most this long.
    pub role_renewal_seconds: u64,
    /// IP addresses or ranges, such as `10.1.0.0/24`, of the reverse proxies in front of this node. They may send
    /// credentials over plain HTTP, and the audit log takes the client's address from their `X-Forwarded-For`.
    #[schemars(with = "Vec<String>")]
    pub proxies: Vec<AddressRange>,
    /// More names or IP addresses for the certificate from the cluster's own CA, such as that of a load balancer.
    /// It always has those of `advertise` and `public_url`.
    pub other_names: Vec<String>,
}

/// One IP address, or a range of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AddressRange(IpNet);

impl AddressRange {
    #[must_use]
    pub fn contains(self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }
}

impl TryFrom<String> for AddressRange {
    type Error = ipnet::AddrParseError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).map(Self)
    }
}

impl From<AddressRange> for String {
    fn from(AddressRange(range): AddressRange) -> Self {
        if range.prefix_len() == range.max_prefix_len() {
            range.addr().to_string()
        } else {
            range.to_string()
        }
    }
}

impl Http {
    /// Returns whether the operator has given the node a certificate.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        !self.cert.as_os_str().is_empty()
    }

    /// Judges a plain connection from `remote` to the node's address `local`.
    #[must_use]
    pub fn plain_channel(&self, remote: IpAddr, local: IpAddr) -> Channel {
        let remote = remote.to_canonical();
        let is_this_machine = remote.is_loopback() || remote == local.to_canonical();
        let is_proxy = self.proxies.iter().any(|proxy| proxy.contains(remote));
        if is_this_machine || is_proxy { Channel::Trusted } else { Channel::Exposed }
    }

    /// Returns the names and IP addresses at which clients reach this node.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        let host = |url: &String| Some(Url::parse(url).ok()?.host_str()?.trim_matches(['[', ']']).to_owned());
        let addr = if self.advertise.is_empty() { &self.listen } else { &self.advertise };
        let urls = [format!("https://{addr}"), self.public_url.clone()];
        let local = ["localhost", "127.0.0.1"].map(str::to_owned);
        urls.iter().filter_map(host).chain(self.other_names.clone()).chain(local).collect()
    }

    /// Returns the base URL for links, without a final `/`. Falls back to `addr` (host:port) if `public_url`
    /// is empty.
    #[must_use]
    pub fn base_url(&self, addr: &str) -> String {
        match self.public_url.trim_end_matches('/') {
            "" => self.own_url(addr),
            public => public.to_owned(),
        }
    }

    /// Returns the URL of this very node at `addr` (host:port).
    #[must_use]
    pub fn own_url(&self, addr: &str) -> String {
        format!("{}://{addr}", if self.is_tls() { "https" } else { "http" })
    }

    #[must_use]
    pub fn leaderless_reads(&self) -> std::time::Duration {
        std::time::Duration::from_secs(self.leaderless_reads_seconds)
    }

    #[must_use]
    pub fn role_renewal(&self) -> std::time::Duration {
        std::time::Duration::from_secs(self.role_renewal_seconds)
    }

    #[must_use]
    pub fn body_timeout(&self) -> std::time::Duration {
        std::time::Duration::from_millis(self.body_timeout_ms)
    }
}

impl Default for Http {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7070".to_owned(),
            advertise: String::new(),
            public_url: String::new(),
            cert: PathBuf::new(),
            key: PathBuf::new(),
            max_body_bytes: 2 << 20,
            max_hook_bytes: 25 << 20,
            header_timeout_ms: 10_000,
            body_timeout_ms: 10_000,
            max_connections: 8192,
            max_connections_per_address: 1024,
            leaderless_reads_seconds: 300,
            role_renewal_seconds: 240,
            proxies: Vec::new(),
            other_names: Vec::new(),
        }
    }
}

/// Limits of the queue, and how long finished runs are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Queue {
    /// Maximum number of unfinished jobs, 1 to 10000000; beyond that, submits are answered with 429.
    pub max_open_jobs: u32,
    /// Hours to keep finished runs, up to 876000. 0 means 400 days.
    pub retention_hours: u64,
    /// Days to keep logs, up to 36500. 0 means 90 days while runs have their default of 400, and otherwise as long as
    /// their run.
    pub log_days: u64,
    /// Days to keep a new artifact that has no `retention-days`, up to 36500. 0 means 90 days while runs have their
    /// default of 400, and otherwise as long as its run.
    pub artifact_days: u64,
    /// Seconds after which a finished run leaves the peers' memory for their disks, 1 to 31536000. It leaves after a day
    /// if its repository has 500 newer runs. Go below a day only to try this out.
    pub memory_seconds: u64,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            max_open_jobs: 100_000,
            retention_hours: 0,
            log_days: 0,
            artifact_days: 0,
            memory_seconds: 30 * 24 * 3600,
        }
    }
}

impl Queue {
    #[must_use]
    pub fn retention(&self) -> cluster_state::Retention {
        cluster_state::Retention {
            run_hours: self.retention_hours,
            log_days: self.log_days,
            artifact_days: self.artifact_days,
        }
    }
}

/// Returns whether each node uses its own value of a setting instead of a cluster-wide value. Nodes need
/// these settings before they have the cluster state, or use them with their own credentials. The health
/// check only compares the values.
#[must_use]
pub fn is_per_node_setting(name: &str) -> bool {
    [settings::BUCKET.name, settings::BACKUP_BUCKET.name, settings::BACKUP_INTERVAL_SECONDS.name]
        .contains(&name)
        || settings::section_of(name) == "mail"
        || is_only_in_files(name)
}

/// A node needs these shared settings before it has the state, or cannot change them while it runs.
#[must_use]
pub fn is_only_in_files(name: &str) -> bool {
    ["leases", "pools", "raft"].contains(&settings::section_of(name))
}
