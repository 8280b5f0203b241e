//! The protocols of the cluster port, the versions that this build speaks, and their ALPN names.
//!
//! A name is `PROTOCOL/VERSION`. The dialling side offers all its versions, the newest first, and then
//! [`NO_VERSION`]. The accepting side chooses the newest version that both speak. If there is none, both
//! agree on `NO_VERSION`. The accepting side then sends its range of versions and closes the connection, so
//! that both sides can report the mismatch.

use std::fmt;

/// The protocol for machines that have no certificate yet, see [`crate::join`]. Never used for links.
pub(crate) const JOIN: &str = "troupe-join";
pub(crate) const JOIN_VERSIONS: Versions = Versions { min: 1, max: 1 };
/// The ALPN name that is negotiated when the two sides have no protocol version in common.
pub(crate) const NO_VERSION: &[u8] = b"troupe-no-version";

/// The protocol of a link. Only members with a certificate open links.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Raft RPCs, forwarded proposals and membership requests.
    Raft,
    /// Messages between actors, carried by `ractor_cluster` sessions.
    Actors,
    /// HTTP/2 for log tails and blobs.
    Bulk,
    /// Everything between a worker and a peer. A worker's certificate is valid for no other protocol.
    Worker,
}

impl Protocol {
    pub const ALL: [Protocol; 4] = [Self::Raft, Self::Actors, Self::Bulk, Self::Worker];

    /// Returns the versions that this build speaks. Each release must also speak the previous release's
    /// version, so that rolling upgrades work. Any change to the encoding needs a new version.
    #[must_use]
    pub const fn versions(self) -> Versions {
        match self {
            Self::Actors | Self::Bulk => Versions { min: 1, max: 1 },
            // Version 2 came with release 0.4. Earlier nodes cannot read what this one sends.
            Self::Raft => Versions { min: 2, max: 2 },
            // Each release adds a version, from which a peer learns which rows the worker can read.
            Self::Worker => Versions { min: 4, max: 5 },
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Raft => "troupe-raft",
            Self::Actors => "troupe-actors",
            Self::Bulk => "troupe-bulk",
            Self::Worker => "troupe-worker",
        }
    }

    pub(crate) fn index(self) -> usize {
        match self {
            Self::Raft => 0,
            Self::Actors => 1,
            Self::Bulk => 2,
            Self::Worker => 3,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A range of protocol versions, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub min: u16,
    pub max: u16,
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max {
            write!(f, "{}", self.min)
        } else {
            write!(f, "{} to {}", self.min, self.max)
        }
    }
}

/// The version range of each link protocol, indexed by `Protocol::index`.
pub(crate) type SupportedVersions = [Versions; 4];

pub(crate) const SUPPORTED_VERSIONS: SupportedVersions = [
    Protocol::Raft.versions(),
    Protocol::Actors.versions(),
    Protocol::Bulk.versions(),
    Protocol::Worker.versions(),
];

/// Returns a protocol's ALPN names, newest version first.
pub(crate) fn names(protocol: &str, versions: Versions) -> Vec<Vec<u8>> {
    (versions.min..=versions.max).rev().map(|version| format!("{protocol}/{version}").into_bytes()).collect()
}

/// Returns the ALPN list that a client offers: [`names`], followed by [`NO_VERSION`].
pub(crate) fn offer(protocol: &str, versions: Versions) -> Vec<Vec<u8>> {
    let mut offered = names(protocol, versions);
    offered.push(NO_VERSION.to_vec());
    offered
}

/// Splits an ALPN name into protocol and version.
pub(crate) fn parse(name: &[u8]) -> Option<(&str, u16)> {
    let (protocol, version) = std::str::from_utf8(name).ok()?.split_once('/')?;
    Some((protocol, version.parse().ok()?))
}

/// Extracts the protocol and version range from a client's ALPN list. Returns None unless the list names
/// exactly one protocol.
pub(crate) fn offered<'a>(names: impl Iterator<Item = &'a [u8]>) -> Option<(String, Versions)> {
    let mut found: Option<(String, Versions)> = None;
    for name in names.filter(|name| *name != NO_VERSION) {
        let (protocol, version) = parse(name)?;
        match &mut found {
            None => found = Some((protocol.to_owned(), Versions { min: version, max: version })),
            Some((known, versions)) if known == protocol => {
                *versions = Versions { min: versions.min.min(version), max: versions.max.max(version) };
            }
            Some(_) => return None,
        }
    }
    found
}

/// Formats the version range that the accepting side sends after a version mismatch.
pub(crate) fn encode(versions: Versions) -> String {
    format!("{} {}\n", versions.min, versions.max)
}

/// Decodes the output of [`encode`].
pub(crate) fn decode(line: &str) -> Option<Versions> {
    let (min, max) = line.trim_end().split_once(' ')?;
    Some(Versions { min: min.parse().ok()?, max: max.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_carry_versions_and_the_newest_comes_first() {
        let offer = offer("troupe-raft", Versions { min: 2, max: 3 });
        assert_eq!(offer, [b"troupe-raft/3".to_vec(), b"troupe-raft/2".to_vec(), NO_VERSION.to_vec()]);
        let names = || offer.iter().map(Vec::as_slice);
        assert_eq!(offered(names()), Some(("troupe-raft".to_owned(), Versions { min: 2, max: 3 })));
        assert_eq!(offered(names().chain([&b"troupe-bulk/3"[..]])), None);
        for bad_file in ["troupe-raft", "troupe-raft/", "troupe-raft/x", "troupe-raft/65536", "h2", ""] {
            assert_eq!(parse(bad_file.as_bytes()), None, "{bad_file:?}");
            assert_eq!(offered([bad_file.as_bytes()].into_iter()), None, "{bad_file:?}");
        }
        let range = Versions { min: 4, max: 70 };
        assert_eq!(decode(&encode(range)), Some(range));
        assert_eq!(decode("x"), None);
    }
}
