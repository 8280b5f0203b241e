//! The text form of a join token: the secret, the CA's fingerprint, and the addresses of members to contact.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest, Sha256};

const PREFIX: &str = "troupe-join";
const WORKER_PREFIX: &str = "troupe-worker";
/// The maximum length of a token's text.
pub const MAX_BYTES: usize = 2048;
/// The maximum number of member addresses in a token.
pub(crate) const MAX_ADDRS: usize = 5;

/// A join token: `troupe-join.SECRET.FINGERPRINT.HOST:PORT,...`.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinTicket {
    /// 64 hexadecimal digits. Only the holder of the token knows them.
    secret: String,
    /// The SHA-256 of the CA's certificate.
    pub fingerprint: [u8; 32],
    /// The cluster addresses (`host:port`) of 1 to 5 members.
    pub addrs: Vec<String>,
    /// Tells the joining machine whether to become a worker. The cluster ignores this, and uses its own
    /// record of the token.
    pub is_for_workers: bool,
}

/// Debug output must not contain the secret.
impl fmt::Debug for JoinTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinTicket").field("addrs", &self.addrs).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token: {0}; copy the whole token that `troupe init` or `troupe token create` prints")]
pub struct InvalidJoinTicket(&'static str);

impl JoinTicket {
    /// Creates a token for a secret. Only the first 5 addresses are used.
    #[must_use]
    pub fn new(secret: [u8; 32], fingerprint: [u8; 32], addrs: impl IntoIterator<Item = String>) -> Self {
        Self {
            secret: hex::encode(secret),
            fingerprint,
            addrs: addrs.into_iter().take(MAX_ADDRS).collect(),
            is_for_workers: false,
        }
    }

    #[must_use]
    pub fn for_workers(self) -> Self {
        Self { is_for_workers: true, ..self }
    }

    /// Returns the SHA-256 of the secret. The cluster stores only this hash.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        hash(&self.secret)
    }

    pub(crate) fn secret(&self) -> &str {
        &self.secret
    }
}

/// Returns the hash under which the cluster stores a token's secret.
pub fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// Decodes exactly 64 hexadecimal digits in lower case.
fn unhex(text: &str) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(text).ok().filter(|_| !text.contains(char::is_uppercase))
}

fn is_host_and_port(addr: &str) -> bool {
    let Some((host, port)) = addr.rsplit_once(':') else { return false };
    !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
}

impl fmt::Display for JoinTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_for_workers { WORKER_PREFIX } else { PREFIX };
        write!(f, "{prefix}.{}.{}.{}", self.secret, hex::encode(self.fingerprint), self.addrs.join(","))
    }
}

impl FromStr for JoinTicket {
    type Err = InvalidJoinTicket;

    fn from_str(text: &str) -> Result<Self, InvalidJoinTicket> {
        if text.len() > MAX_BYTES {
            return Err(InvalidJoinTicket("it is too long"));
        }

        let mut parts = text.trim().splitn(4, '.');
        let is_for_workers = match parts.next() {
            Some(PREFIX) => false,
            Some(WORKER_PREFIX) => true,
            _ => return Err(InvalidJoinTicket("it does not begin with troupe-join or troupe-worker")),
        };

        let secret = parts
            .next()
            .filter(|part| unhex(part).is_some())
            .ok_or(InvalidJoinTicket("its secret is not 64 hexadecimal digits"))?;
        let fingerprint = parts
            .next()
            .and_then(unhex)
            .ok_or(InvalidJoinTicket("its fingerprint is not 64 hexadecimal digits"))?;

        let addrs: Vec<String> = parts.next().unwrap_or_default().split(',').map(str::to_owned).collect();
        if addrs.len() > MAX_ADDRS || !addrs.iter().all(|addr| is_host_and_port(addr)) {
            return Err(InvalidJoinTicket("it does not end with one to five addresses HOST:PORT"));
        }

        Ok(Self { secret: secret.to_owned(), fingerprint, addrs, is_for_workers })
    }
}
