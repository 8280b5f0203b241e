//! What a job asks of a node besides labels, CPUs and memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Expression, PropertyError};
use crate::SinceFormat;
use crate::limits::{MAX_DEVICES, MAX_IDENTIFIER_BYTES, MAX_NODE_PROPERTIES, MAX_PREFERENCES};

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Requirements {
    /// A condition that the node's attributes must satisfy.
    pub require: Option<Expression>,
    /// Conditions that the node should satisfy if possible, most important first.
    pub prefer: Vec<Expression>,
    /// The taints that the node may have.
    pub tolerate: BTreeSet<String>,
    pub disk_mib: u32,
    /// The number of devices that the job needs, by kind.
    pub devices: BTreeMap<Arc<str>, u16>,
    /// If true, the first attempt may be stopped to make room for a job with a higher priority.
    pub preemptible: bool,
}

pub(crate) static NO_REQUIREMENTS: Requirements = Requirements {
    require: None,
    prefer: Vec::new(),
    tolerate: BTreeSet::new(),
    disk_mib: 0,
    devices: BTreeMap::new(),
    preemptible: false,
};

impl Requirements {
    /// Converts to the form stored in a job, which is None if there are no requirements.
    #[must_use]
    pub fn stored(self) -> SinceFormat<2, Option<Arc<Self>>> {
        (self != NO_REQUIREMENTS).then(|| Arc::new(self)).into()
    }

    /// Checks the names and the size limits.
    pub fn check(&self) -> Result<(), PropertyError> {
        check_count("preferences", self.prefer.len(), MAX_PREFERENCES)?;
        check_count("tolerated taints", self.tolerate.len(), MAX_NODE_PROPERTIES)?;
        check_count("kinds of devices", self.devices.len(), MAX_NODE_PROPERTIES)?;
        self.tolerate.iter().try_for_each(|taint| check_identifier("taint", taint))?;
        self.devices.iter().try_for_each(|(kind, count)| check_devices(kind, usize::from(*count)))
    }
}

/// Checks the name of an attribute, taint, pool, group or kind of device.
pub fn check_identifier(what: &'static str, word: &str) -> Result<(), PropertyError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/".contains(c);
    if (1..=MAX_IDENTIFIER_BYTES).contains(&word.len()) && word.chars().all(is_allowed) {
        return Ok(());
    }
    let found = word.chars().take(MAX_IDENTIFIER_BYTES + 1).collect();
    Err(PropertyError::Identifier { what, found })
}

pub(super) fn check_count(what: &'static str, count: usize, limit: usize) -> Result<(), PropertyError> {
    if count <= limit { Ok(()) } else { Err(PropertyError::TooMany { what, count, limit }) }
}

pub(super) fn check_devices(kind: &str, count: usize) -> Result<(), PropertyError> {
    check_identifier("kind of device", kind)?;
    match count {
        1..=MAX_DEVICES => Ok(()),
        _ => Err(PropertyError::DeviceCount { kind: kind.to_owned(), count }),
    }
}
