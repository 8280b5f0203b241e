//! What is kept of a sign-in in order to ask the provider about the person again.

use std::fmt;

use serde::{Deserialize, Serialize};

const REFRESH_MARGIN_SECONDS: u64 = 60;
/// How long the groups of an ID token count as current.
const GROUPS_CURRENT_SECONDS: u64 = 2 * REFRESH_MARGIN_SECONDS;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub access_token: String,
    pub refresh_token: Option<String>,
    /// Unix time. None if the access token does not expire.
    pub expires_at_seconds: Option<u64>,
    /// None for forges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_token: Option<IdTokenSummary>,
}

/// What the last ID token said, as far as the userinfo endpoint may not repeat it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdTokenSummary {
    pub(crate) subject: String,
    pub(crate) name: String,
    /// Set if only ID tokens name the groups. Otherwise userinfo without the claim means "in no group".
    pub(crate) groups: Option<Vec<String>>,
    pub(crate) received_at_seconds: u64,
}

impl Credentials {
    /// Whether the access token expires within a minute, or only a new ID token can tell the current groups.
    #[must_use]
    pub fn needs_refresh(&self, now_seconds: u64) -> bool {
        let soon = now_seconds.saturating_add(REFRESH_MARGIN_SECONDS);
        let needs_groups =
            self.id_token.as_ref().is_some_and(|token| token.groups.is_some() && !token.is_current(soon));
        self.expires_at_seconds.is_some_and(|at| at <= soon) || (needs_groups && self.refresh_token.is_some())
    }
}

impl IdTokenSummary {
    pub(crate) fn is_current(&self, now_seconds: u64) -> bool {
        now_seconds.saturating_sub(self.received_at_seconds) < GROUPS_CURRENT_SECONDS
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("expires_at_seconds", &self.expires_at_seconds)
            .finish_non_exhaustive()
    }
}
