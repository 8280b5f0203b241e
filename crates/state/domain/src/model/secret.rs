//! Secrets as the state stores them: encrypted by the node that receives them, and decrypted by the node that
//! uses them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::{EventKind, Refusal, SinceFormat, check_refs, invalid};

/// Encrypted bytes. Must never be shown or logged.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sealed(pub Arc<[u8]>);

impl Sealed {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl std::fmt::Debug for Sealed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}

/// Credentials for a repository's forge and git server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForgeAccess {
    pub clone: CloneCredential,
    /// Where to send commit statuses. None sends no statuses.
    pub status: Option<StatusApi>,
}

/// The credentials for cloning a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CloneCredential {
    #[default]
    Nobody,
    /// A token, over HTTP.
    Token(Sealed),
    /// A private key, over SSH.
    Key(Sealed),
}

/// Where and how to send commit statuses.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StatusApi {
    /// The forge's name as in delivery keys, for example `github`.
    pub forge: String,
    /// Base URL of the forge's API.
    pub api_url: String,
    /// An API token with permission to set commit statuses.
    pub token: Sealed,
}

/// Restricts which runs get a secret. A run must match every list that is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SecretLimits {
    /// Patterns of branches and full refs.
    pub refs: Vec<String>,
    pub events: Vec<EventKind>,
    /// Workflow files, by path or by file name.
    pub workflows: Vec<String>,
}

/// A secret of all repositories whose names begin with a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PrefixSecret {
    pub value: Sealed,
    pub limits: SecretLimits,
    /// The prefix that the value is sealed for, if its organisation was renamed since.
    pub first_prefix: SinceFormat<4, Option<Arc<str>>>,
}

impl SecretLimits {
    pub fn check(&self) -> Result<(), Refusal> {
        check_refs(&self.refs).map_err(|why| invalid("limits.refs", why))?;
        limits::check_list(&self.events).map_err(|why| invalid("limits.events", why))?;
        limits::check_list(&self.workflows).map_err(|why| invalid("limits.workflows", why))?;
        let is_file = |path: &str| {
            let is_plain = path.len() <= 255 && !path.contains(|c: char| c.is_control() || "*,".contains(c));
            is_plain && (path.ends_with(".yml") || path.ends_with(".yaml"))
        };
        match self.workflows.iter().find(|path| !is_file(path)) {
            Some(wrong) => Err(invalid(
                "limits.workflows",
                format!("expected one file such as deploy.yml, found {wrong:.80?}"),
            )),
            None => Ok(()),
        }
    }
}
