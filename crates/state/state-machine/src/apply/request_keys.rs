//! Remembers delivery keys and idempotency keys for a day, so that repeated requests are not applied twice.

use std::sync::Arc;

use domain::{DeliveryId, KeyRecord, KeyTarget, Refusal, Reply, limits};

use super::ApplyContext;

impl ApplyContext<'_> {
    pub(super) fn find_delivery_by_key(&self, key: &Arc<str>) -> Option<(DeliveryId, [u8; 32])> {
        match self.state.keys.get(key)? {
            KeyRecord { target: KeyTarget::Delivery(id), digest, .. } => Some((*id, *digest)),
            _ => None,
        }
    }

    /// Returns the reply for a repeated request, if this idempotency key has already created a run. Fails if
    /// the key was used for a different request.
    pub(super) fn find_run_by_key(
        &self,
        stored: &Arc<str>,
        key: &str,
        digest: [u8; 32],
    ) -> Result<Option<Reply>, Refusal> {
        let Some(known) = self.state.keys.get(stored) else { return Ok(None) };
        match known.target {
            KeyTarget::Run(id) if known.digest == digest => {
                let number = self.state.runs.get(&id).map_or(0, |run| run.number);
                Ok(Some(Reply::Run { id, number, duplicate: true }))
            }
            _ => Err(Refusal::KeyConflict { key: key.to_owned() }),
        }
    }

    pub(super) fn remember_key(&mut self, key: Arc<str>, target: KeyTarget, digest: [u8; 32]) {
        let at = self.state.now;
        if let Some(before) = self.state.keys.insert(Arc::clone(&key), KeyRecord { target, digest, at }) {
            self.state.key_ages.remove(&(before.at, Arc::clone(&key)));
        }
        self.state.key_ages.insert((at, key), ());
    }

    /// Frees a key for another delivery. Moves its record to a placeholder key, so that the old delivery
    /// still expires on time.
    pub(super) fn release_key(&mut self, key: &Arc<str>, id: DeliveryId) {
        let Some(record) = self.state.keys.remove(key) else { return };
        self.state.key_ages.remove(&(record.at, Arc::clone(key)));
        let until: Arc<str> = format!("was:{id}").into();
        self.state.key_ages.insert((record.at, Arc::clone(&until)), ());
        self.state.keys.insert(until, record);
    }

    pub(super) fn forget_old_keys(&mut self, max: usize) {
        for _ in 0..max {
            let Some((oldest, ())) = self.state.key_ages.first() else { return };
            if !self.state.has_passed(oldest.0.plus_millis(limits::KEY_WINDOW_MILLIS + 1), self.state.now) {
                return;
            }
            let age = oldest.clone();
            let key = self.state.keys.remove(&age.1);
            self.state.key_ages.remove(&age);
            if let Some(KeyRecord { target: KeyTarget::Delivery(id), .. }) = key {
                self.forget_delivery_without_runs(id);
            }
        }
    }
}
