//! The installations of an App, as GitHub describes them and as a client remembers them.

use std::collections::HashMap;
use std::time::Instant;

use forge::github::Permissions;
use serde::Deserialize;

/// Each installation with the time when it was read, by the App's server and id and the owner.
pub(crate) type KnownInstallations = HashMap<[String; 3], (Installation, Instant)>;

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Installation {
    pub id: u64,
    pub account: Option<Account>,
    /// The permissions that the owner has granted to the App.
    #[serde(default)]
    pub permissions: Permissions,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Account {
    pub id: Option<u64>,
    /// An enterprise has none, and its id may equal that of a user or an organization.
    pub login: Option<String>,
}
