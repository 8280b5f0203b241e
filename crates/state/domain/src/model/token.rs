//! API tokens, and the browser sessions that were opened with them.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Fence, Grant, PersonId, SinceFormat, Timestamp, TokenId};

/// What an API token may do. A greater right includes the lesser ones. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Right {
    /// Read everything except secrets.
    Read,
    /// Read, and submit, cancel and rerun runs.
    Submit,
    /// Everything, including managing repositories, nodes and tokens.
    Admin,
    /// Read, and start the workflows that a repository has.
    Dispatch,
}

impl Ord for Right {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |right: &Self| match right {
            Self::Read => 0,
            Self::Dispatch => 1,
            Self::Submit => 2,
            Self::Admin => 3,
        };
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for Right {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Right {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Dispatch => "dispatch",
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
    /// None if the right applies to the whole cluster.
    pub grant: SinceFormat<3, Option<Arc<Grant>>>,
    /// None for a service token. A person's token never allows more than the person's roles.
    pub owner: SinceFormat<3, Option<TokenOwner>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenOwner {
    pub person: PersonId,
    /// True if a sign-in created the token for a browser. Its secret is never shown.
    pub is_sign_in: bool,
}

impl Token {
    #[must_use]
    pub fn person(&self) -> Option<PersonId> {
        self.owner.map(|owner| owner.person)
    }

    /// Returns whether the token has neither a lower right nor a grant.
    #[must_use]
    pub fn is_unlimited(&self) -> bool {
        self.right == Right::Admin && self.grant.is_none()
    }

    #[must_use]
    pub fn is_sign_in(&self) -> bool {
        self.owner.is_some_and(|owner| owner.is_sign_in)
    }
}

/// A browser session that was opened with an API token, or a one-time sign-in link.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Session {
    pub token: TokenId,
    /// A random one-time pad. The browser holds the token's secret XORed with the pad, so neither the browser
    /// nor the state alone reveals the secret.
    pub pad: Arc<[u8]>,
    /// Log index of the original sign-in. Sessions and links derived from that sign-in share the value, and
    /// are closed together.
    pub family: Fence,
    pub expires_at: Timestamp,
    /// Set only for a sign-in link. The link can be exchanged for a session once, before this time.
    pub link_until: Option<Timestamp>,
}
