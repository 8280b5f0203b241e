//! Settings that concern the whole cluster (docs/adr/0030).
//!
//! Each node announces the values of its configuration. The cluster adopts a value when all voters have it, and keeps
//! it until they all have another one. Must not depend on how configurations are written.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{ClusterState, NodeId};

/// Append-only.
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

/// Values by the name of their setting, such as `queue.retention_hours`.
pub type Values = BTreeMap<Arc<str>, Value>;

/// A type that settings have.
pub trait Kind: Sized {
    fn into_value(self) -> Value;
    fn from_value(value: &Value) -> Option<Self>;
}

macro_rules! kinds {
    ($($variant:ident($kind:ty),)*) => {$(
        impl Kind for $kind {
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

impl<T: Kind> Setting<T> {
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, kind: PhantomData }
    }

    /// An entry of [`Values`].
    pub fn with(&self, value: T) -> (Arc<str>, Value) {
        (self.name.into(), value.into_value())
    }
}

pub const ALLOWED_ACTIONS: Setting<Vec<String>> = Setting::new("actions.allowed");
pub const COMMITS_ONLY: Setting<bool> = Setting::new("actions.commits_only");
pub const PREFER_JAVASCRIPT: Setting<bool> = Setting::new("actions.prefer_javascript");
pub const ARTIFACT_MIB: Setting<u64> = Setting::new("artifacts.artifact_mib");
pub const ARTIFACT_FILES: Setting<u64> = Setting::new("artifacts.files");
pub const ARTIFACTS_REPOSITORY_MIB: Setting<u64> = Setting::new("artifacts.repository_mib");
pub const CACHES_REPOSITORY_MIB: Setting<u64> = Setting::new("caches.repository_mib");
pub const DEAD_AFTER_MS: Setting<u64> = Setting::new("cluster.dead_after_ms");
pub const MAX_VOTERS: Setting<u64> = Setting::new("cluster.max_voters");
pub const PUBLIC_URL: Setting<String> = Setting::new("http.public_url");
pub const MAX_OPEN_JOBS: Setting<u64> = Setting::new("queue.max_open_jobs");
pub const RETENTION_HOURS: Setting<u64> = Setting::new("queue.retention_hours");
pub const BUCKET: Setting<String> = Setting::new("storage.bucket");
pub const COPY_TIMEOUT_MS: Setting<u64> = Setting::new("storage.copy_timeout_ms");
pub const REPLICAS: Setting<u64> = Setting::new("storage.replicas");

/// A setting for which members have announced different values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference<'a> {
    pub name: &'a str,
    /// None if the voters have never agreed.
    pub agreed: Option<&'a Value>,
    /// Each announced value with the nodes that have it.
    pub values: BTreeMap<&'a Value, Vec<NodeId>>,
}

impl ClusterState {
    /// The value that the cluster has adopted. If there is none, a node uses its own.
    #[must_use]
    pub fn agreed<T: Kind>(&self, setting: &Setting<T>) -> Option<T> {
        T::from_value(self.settings.get(&setting.name.into()).filter(|_| !self.has_one_member())?)
    }

    /// The largest value that is adopted or announced, or 0. Whatever deletes or demotes uses this, so that it does
    /// nothing that any member's configuration forbids.
    #[must_use]
    pub fn largest(&self, setting: &Setting<u64>) -> u64 {
        let announced = self.announced_settings.iter().filter(|_| !self.has_one_member());
        let announced = announced.filter_map(|(_, values)| u64::from_value(values.get(setting.name)?));
        announced.chain(self.agreed(setting)).max().unwrap_or(0)
    }

    /// Whether data may be deleted because of this setting: only on the word of all voters.
    #[must_use]
    pub fn may_delete_by<T: Kind>(&self, setting: &Setting<T>) -> bool {
        self.has_one_member() || self.agreed(setting).is_some()
    }

    /// Whether a node has announced another value than the adopted one.
    #[must_use]
    pub fn deviates<T: Kind + PartialEq>(&self, node: NodeId, setting: &Setting<T>) -> bool {
        let own = self.announced_settings.get(&node).and_then(|all| T::from_value(all.get(setting.name)?));
        own.zip(self.agreed(setting)).is_some_and(|(own, agreed)| own != agreed)
    }

    /// The only member has nobody to agree with, so its configuration holds from its first moment.
    fn has_one_member(&self) -> bool {
        self.nodes.len() == 1
    }

    /// The values that all of these nodes have announced, and that are not adopted yet.
    #[must_use]
    pub fn settings_to_adopt(&self, nodes: &[NodeId]) -> Values {
        let announced: Option<Vec<_>> = nodes.iter().map(|node| self.announced_settings.get(node)).collect();
        let Some((first, others)) = announced.as_deref().and_then(<[_]>::split_first) else {
            return Values::new();
        };
        let is_due = |(name, value): &(&Arc<str>, &Value)| {
            self.settings.get(name) != Some(value)
                && others.iter().all(|other| other.get(*name) == Some(value))
        };
        first.iter().filter(is_due).map(|(name, value)| (Arc::clone(name), value.clone())).collect()
    }

    /// The settings that differ between members, by name.
    #[must_use]
    pub fn differing_settings(&self) -> Vec<Difference<'_>> {
        let mut all = BTreeMap::<&Arc<str>, BTreeMap<&Value, Vec<NodeId>>>::new();
        for (node, values) in self.announced_settings.iter() {
            for (name, value) in values.iter() {
                all.entry(name).or_default().entry(value).or_default().push(*node);
            }
        }
        let differing = all.into_iter().filter(|(_, values)| values.len() > 1);
        differing.map(|(name, values)| Difference { name, agreed: self.settings.get(name), values }).collect()
    }
}
