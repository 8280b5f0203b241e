//! The keys that sign the identity tokens of jobs, and their rotation (docs/adr/0045).

use domain::limits::{MAX_IDENTITY_KEYS, MAX_KEY_DELAY_SECONDS};
use domain::{IdentityKey, Reply, Right, ScheduledKey, Subject, invalid};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Stores the first key, when a job needs one. Does nothing if another node was faster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateIdentityKey(pub IdentityKey);

impl ApplyCommand for CreateIdentityKey {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.0.check()?;
        if context.state.identity_keys.is_empty() {
            let first = ScheduledKey { key: self.0.clone(), signs_from: context.state.now };
            context.state.identity_keys.insert(0, first);
        }
        Ok(Reply::Done)
    }
}

/// Publishes a new key now, and lets it sign later. It replaces a key that has not begun to sign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateIdentityKey {
    pub key: IdentityKey,
    pub delay_seconds: u32,
    /// Withdraws all other keys at once. The new one then signs without a delay.
    pub revokes: bool,
}

impl ApplyCommand for RotateIdentityKey {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let key = self.key.clone();
        key.check()?;
        if self.delay_seconds > MAX_KEY_DELAY_SECONDS {
            return Err(invalid("delay_seconds", format!("expected at most {MAX_KEY_DELAY_SECONDS}")));
        }
        if state.identity_keys.iter().any(|(_, known)| known.key.modulus == key.modulus) {
            return Ok(Reply::Done);
        }
        let is_kept = |one: &&ScheduledKey| !self.revokes && one.signs_from <= state.now;
        let mut keys = Vec::from_iter(state.published_identity_keys(state.now).filter(is_kept).cloned());
        if keys.len() >= MAX_IDENTITY_KEYS {
            let why = format!("{MAX_IDENTITY_KEYS} keys have signed in the last 15 minutes; try again later");
            return Err(invalid("key", why));
        }
        let delay = if keys.is_empty() { 0 } else { u64::from(self.delay_seconds) * 1000 };
        keys.push(ScheduledKey { key, signs_from: state.now.plus_millis(delay) });
        for position in keys.len()..state.identity_keys.len() {
            state.identity_keys.remove(&(position as u32));
        }
        for (position, key) in (0..).zip(keys) {
            state.identity_keys.insert(position, key);
        }
        Ok(Reply::Done)
    }
}
