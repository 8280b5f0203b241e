//! Settings that concern the whole cluster (docs/adr/0030).
//!
//! Each node announces the values in its configuration. The cluster adopts a value when all voters have
//! announced it, and keeps that value until all voters agree on another. A stored value overrides that
//! (docs/adr/0108).

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// A setting's value. The variant order is part of the stored format, so add variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Value {
    Number(u64),
    Flag(bool),
    Text(String),
    List(Vec<String>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::List(list) => write!(f, "{list:?}"),
        }
    }
}

/// A value that an administrator has stored in the cluster. It overrides the nodes' files.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StoredValue {
    Plain(Value),
    /// Holds the text as it was typed.
    Secret(crate::Sealed),
}

/// Values by the name of their setting, such as `queue.retention_hours`.
pub type Values = BTreeMap<Arc<str>, Value>;

/// A Rust type that a setting's value can have.
pub trait SettingType: Sized {
    fn into_value(self) -> Value;
    fn from_value(value: &Value) -> Option<Self>;
}

macro_rules! kinds {
    ($($variant:ident($kind:ty),)*) => {$(
        impl SettingType for $kind {
            fn into_value(self) -> Value {
                Value::$variant(self)
            }

            fn from_value(value: &Value) -> Option<Self> {
                if let Value::$variant(inner) = value { Some(Self::clone(inner)) } else { None }
            }
        }
    )*};
}
kinds! { Number(u64), Flag(bool), Text(String), List(Vec<String>), }

/// The name and the type of a setting.
#[derive(Debug)]
pub struct Setting<T> {
    pub name: &'static str,
    kind: PhantomData<T>,
}

impl<T: SettingType> Setting<T> {
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, kind: PhantomData }
    }

    /// Builds the entry of [`Values`] that gives this setting a value.
    pub fn with(&self, value: T) -> (Arc<str>, Value) {
        (self.name.into(), value.into_value())
    }
}

pub const ALLOWED_ACTIONS: Setting<Vec<String>> = Setting::new("actions.allowed");
/// Nodes announce neither this nor the next two, so the cluster has only stored values.
pub const ACTION_SOURCE: Setting<String> = Setting::new("actions.source");
/// Each is `OWNER=URL`.
pub const ACTION_SOURCES: Setting<Vec<String>> = Setting::new("actions.sources");
pub const CAS: Setting<String> = Setting::new("network.cas");
pub const COMMITS_ONLY: Setting<bool> = Setting::new("actions.commits_only");
pub const PREFER_JAVASCRIPT: Setting<bool> = Setting::new("actions.prefer_javascript");
pub const ARTIFACT_MIB: Setting<u64> = Setting::new("artifacts.artifact_mib");
pub const ARTIFACT_FILES: Setting<u64> = Setting::new("artifacts.files");
pub const PROVENANCE_DAYS: Setting<u64> = Setting::new("artifacts.provenance_days");
pub const ARTIFACTS_REPOSITORY_MIB: Setting<u64> = Setting::new("artifacts.repository_mib");
pub const BACKUP_INTERVAL_SECONDS: Setting<u64> = Setting::new("backup.interval_seconds");
pub const BACKUP_KEEP: Setting<u64> = Setting::new("backup.keep");
pub const BACKUP_BUCKET: Setting<String> = Setting::new("backup.bucket");
pub const CACHES_REPOSITORY_MIB: Setting<u64> = Setting::new("caches.repository_mib");
pub const DEAD_AFTER_MS: Setting<u64> = Setting::new("cluster.dead_after_ms");
pub const MAX_VOTERS: Setting<u64> = Setting::new("cluster.max_voters");
/// Where a peer itself takes requests. It is announced with the settings, but never adopted.
pub const PEER_URL: Setting<String> = Setting::new("node.url");
pub const PUBLIC_URL: Setting<String> = Setting::new("http.public_url");
pub const ISSUER: Setting<String> = Setting::new("identity.issuer");
pub const ARTIFACT_DAYS: Setting<u64> = Setting::new("queue.artifact_days");
pub const LOG_DAYS: Setting<u64> = Setting::new("queue.log_days");
pub const MEMORY_SECONDS: Setting<u64> = Setting::new("queue.memory_seconds");
pub const MAX_OPEN_JOBS: Setting<u64> = Setting::new("queue.max_open_jobs");
pub const RETENTION_HOURS: Setting<u64> = Setting::new("queue.retention_hours");
pub const BUCKET: Setting<String> = Setting::new("storage.bucket");
pub const COPY_TIMEOUT_MS: Setting<u64> = Setting::new("storage.copy_timeout_ms");
pub const REPLICAS: Setting<u64> = Setting::new("storage.replicas");

/// Returns `queue` for `queue.log_days`.
#[must_use]
pub fn section_of(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Nothing is deleted or demoted because of these while a peer's file has a larger value than the cluster.
pub const FOR_DELETION: [&str; 6] = [
    BACKUP_KEEP.name,
    LOG_DAYS.name,
    MAX_VOTERS.name,
    PROVENANCE_DAYS.name,
    REPLICAS.name,
    RETENTION_HOURS.name,
];

/// A setting for which members have announced different values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference<'a> {
    pub name: &'a str,
    /// None if the voters have never agreed.
    pub agreed: Option<&'a Value>,
    /// Each announced value with the nodes that have it.
    pub values: BTreeMap<&'a Value, Vec<NodeId>>,
}
