//! The name of a node as it appears in its certificate.

use std::fmt;
use std::str::FromStr;

use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The DNS suffix in certificates: `NAME.node.troupe`.
const SUFFIX: &str = ".node.troupe";
const WORKER_SUFFIX: &str = ".worker.troupe";

/// A name of 1 to 63 characters of `[a-z0-9-]`, without `-` at either end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node name {found:?} is not acceptable: 1 to 63 characters of a-z, 0-9 and -, no - at either end")]
pub struct InvalidPeerName {
    /// The rejected name, truncated to 80 characters.
    pub found: String,
}

impl PeerName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the DNS name used in the node's certificate: `NAME.node.troupe`.
    pub(crate) fn dns(&self) -> String {
        format!("{}{SUFFIX}", self.0)
    }

    /// Extracts the node name from a certificate. Returns None unless the certificate has exactly one.
    pub(crate) fn from_certificate(der: &[u8]) -> Option<Self> {
        Self::before_suffix(der, SUFFIX)
    }

    pub(crate) fn worker_dns(&self) -> String {
        format!("{}{WORKER_SUFFIX}", self.0)
    }

    pub(crate) fn from_worker_certificate(der: &[u8]) -> Option<Self> {
        Self::before_suffix(der, WORKER_SUFFIX)
    }

    fn before_suffix(der: &[u8], suffix: &str) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let names = certificate.subject_alternative_name().ok()??;
        let mut found = names.value.general_names.iter().filter_map(|name| match name {
            GeneralName::DNSName(dns) => dns.strip_suffix(suffix),
            _ => None,
        });
        let name = found.next()?.parse().ok()?;
        found.next().is_none().then_some(name)
    }
}

impl FromStr for PeerName {
    type Err = InvalidPeerName;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ok = (1..=63).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
            && !text.starts_with('-')
            && !text.ends_with('-');
        if ok {
            Ok(Self(text.to_owned()))
        } else {
            Err(InvalidPeerName { found: text.chars().take(80).collect() })
        }
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_dns_labels() {
        for bad_file in ["", "-a", "a-", "A", "a.b", "a b", &"x".repeat(64)] {
            assert!(bad_file.parse::<PeerName>().is_err(), "{bad_file:?}");
        }
        for good in ["a", "node-1", &"x".repeat(63)] {
            assert_eq!(good.parse::<PeerName>().map(|n| n.to_string()), Ok(good.to_owned()));
        }
    }
}
