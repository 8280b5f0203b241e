//! The audit log: who changed what, from where, and with which result.

use core::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Blob, LogIndex, PersonId, RepoName, SettingChange, SinceFormat, Timestamp, TokenId};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuditRecord {
    pub at: Timestamp,
    pub actor: Actor,
    /// For example `secret.put`.
    pub action: Arc<str>,
    /// The repository's name at that time.
    pub repo: Option<RepoName>,
    /// The name prefix whose secret or variable was changed, without its `*`.
    pub prefix: Option<Arc<str>>,
    /// What the action was about, such as a secret's name. Never a secret value.
    pub target: Arc<str>,
    /// Why nothing was changed. None if the action succeeded.
    pub refusal: Option<Arc<str>>,
    pub details: SinceFormat<5, AuditDetails>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuditDetails {
    /// The name of the run or job whose id begins the target, such as `#12 build`.
    pub target_name: Option<Arc<str>>,
    pub changes: Vec<SettingChange>,
    /// The number of further changes, for which the record had no room.
    pub omitted_changes: u32,
}

/// Who did something. The name is copied, because people and tokens may be removed later.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Actor {
    /// A person's name, or `token:`, `node:` or `connection:` followed by a name.
    pub name: Arc<str>,
    pub person: Option<PersonId>,
    pub token: Option<TokenId>,
    pub address: Option<IpAddr>,
}

/// Old audit records that were moved into a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuditArchive {
    pub blob: Blob,
    /// The index of the first record.
    pub first: LogIndex,
    /// The time of the last record.
    pub until: Timestamp,
}
