//! Keeps a job from work that was done with other rights. Pure.

use std::time::Duration;

use domain::Timestamp;
use sha2::{Digest, Sha256};

use crate::Rights;

/// A part of the name of all that a job keeps. Only a job with the same rights finds it.
///
/// Jobs add to the layers, objects and tools that they got, and keep them again, so these would grow for ever. The stamp
/// therefore changes once in each lifetime, and nothing passes from one period to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamp(String);

impl Stamp {
    #[must_use]
    pub fn new(period_start: i128, rights: &Rights) -> Self {
        let mut hash = Sha256::new_with_prefix(format!("rights\0{period_start}\0"));
        for (kind, right) in rights.entries() {
            hash.update(format!("{kind}\0{right}\0"));
        }
        Self(hex::encode(&hash.finalize()[..12]))
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Periods count from the repository's registration, so that not all repositories start empty at once.
pub fn period_start(registered: Timestamp, now: Timestamp, lifetime: Duration) -> i128 {
    let now = i128::from(now.0);
    now - (now - i128::from(registered.0)).rem_euclid(lifetime.as_millis().max(1) as i128)
}

/// A snapshot needs no stamp, because it is built in one go, without secrets or shortcuts. One from far in the future was
/// dated by a wrong clock.
pub fn is_expired(made: Timestamp, now: Timestamp, lifetime: Duration) -> bool {
    Duration::from_millis(now.0.abs_diff(made.0)) >= lifetime
}
