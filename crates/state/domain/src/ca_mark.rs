//! How a token or a link tells the command line which cluster to trust (docs/adr/0048).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A name in the certificate of every peer. The crate `transport` puts it there.
pub const CLUSTER_DNS: &str = "cluster.troupe";
const TOKEN_PREFIX: &str = "troupe_";
const DIGITS: usize = 32;

/// The first 128 bits of the fingerprint of a cluster's CA. It is no secret.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct CaMark(u128);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected {DIGITS} hexadecimal digits after the #")]
pub struct InvalidCaMark;

impl CaMark {
    #[must_use]
    pub fn of(fingerprint: [u8; 32]) -> Self {
        Self(u128::from_be_bytes(std::array::from_fn(|index| fingerprint[index])))
    }

    /// Reads the end of a token. A token of a release before 0.7 has random digits there, which match no CA.
    #[must_use]
    pub fn in_token(secret: &str) -> Option<Self> {
        secret.strip_prefix(TOKEN_PREFIX)?.get(DIGITS..)?.parse().ok()
    }

    /// Returns the secret of a new token, which ends with this mark.
    #[must_use]
    pub fn token_secret(self, random: u128) -> String {
        format!("{TOKEN_PREFIX}{random:032x}{self}")
    }
}

impl fmt::Display for CaMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for CaMark {
    type Err = InvalidCaMark;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u128::from_str_radix(text, 16).ok().filter(|_| text.len() == DIGITS).map(Self).ok_or(InvalidCaMark)
    }
}

impl From<CaMark> for String {
    fn from(mark: CaMark) -> Self {
        mark.to_string()
    }
}

impl TryFrom<String> for CaMark {
    type Error = InvalidCaMark;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}
