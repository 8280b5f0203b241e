//! API tokens, and the browser sessions that were opened with them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Fence, Timestamp, TokenId};

/// What an API token may do. Each right includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Right {
    /// Read everything except secrets.
    Read,
    /// Also submit, cancel and rerun.
    Submit,
    /// Also manage repositories, nodes and tokens.
    Admin,
}

impl Right {
    /// The name used in the API and on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Submit => "submit",
            Self::Admin => "admin",
        }
    }
}

/// An API token. Only its holder knows the secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token {
    /// What the token is for, as its creator described it.
    pub name: String,
    /// SHA-256 of the secret (256 random bits, so a plain hash is enough).
    pub hash: [u8; 32],
    pub right: Right,
    pub created_at: Timestamp,
    /// None if the token never expires.
    pub expires_at: Option<Timestamp>,
}

/// A browser that is signed in with a token, or a link that signs one in.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Session {
    pub token: TokenId,
    /// Random bytes. The browser has the token's secret XOR these, so neither side alone knows the secret.
    pub pad: Arc<[u8]>,
    /// The entry of the first sign-in. All sessions that descend from it end together.
    pub family: Fence,
    pub expires_at: Timestamp,
    /// Set for a link: until then it can be exchanged for a session, once.
    pub link_until: Option<Timestamp>,
}

impl Session {
    #[must_use]
    pub fn is_valid(&self, now: Timestamp) -> bool {
        now < self.expires_at && self.link_until.is_none_or(|until| now < until)
    }
}
