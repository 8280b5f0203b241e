//! Recognises duplicate pushes as releases without [`Capability::RefHistory`] do: by stored keys.
//!
//! The log entries of those releases must still give the same state when they are replayed.

use domain::{Capability, DeliveryId, Event, EventKind};

use crate::apply::deliveries::DeliveryKeys;
use crate::apply::{AcceptDelivery, ApplyContext};

/// How long after a push was recovered its late webhook counts as a duplicate, before release 0.4.
const LATE_WEBHOOK_MILLIS: u64 = 10 * 60 * 1000;

impl ApplyContext<'_> {
    /// Finds an earlier delivery of the same push, where one of the two was recovered from the forge's API.
    pub(in crate::apply) fn find_push_by_keys(
        &self,
        new: &AcceptDelivery,
        keys: &DeliveryKeys,
    ) -> Option<DeliveryId> {
        let event = &new.event;
        if event.kind != EventKind::Push {
            return None;
        }

        // The webhook of a recovered push may have arrived since the proposer found that it was missing.
        if new.is_recovered()
            && self.has(Capability::RefComparison)
            && let Some(last) = self.find_last_push_of_commit(keys, &event.commit)
        {
            return Some(last);
        }

        let recovered = self.find_recovered_push(keys)?;
        (!self.continues_last_push(recovered, keys, event)).then_some(recovered)
    }

    /// Returns the ref's last push, if it pushed this commit.
    fn find_last_push_of_commit(&self, keys: &DeliveryKeys, commit: &str) -> Option<DeliveryId> {
        let (id, _) = self.find_delivery_by_key(&keys.by_ref)?;
        let last = self.state.deliveries.get(&id)?;
        (last.announces_commit() && last.event.commit == commit).then_some(id)
    }

    fn find_recovered_push(&self, keys: &DeliveryKeys) -> Option<DeliveryId> {
        let recovered_at = self.state.keys.get(&keys.by_commit)?.at;
        let (id, _) = self.find_delivery_by_key(&keys.by_commit)?;

        let is_recent = || self.state.now.millis_since(recovered_at) < LATE_WEBHOOK_MILLIS;
        (self.has(Capability::RefComparison) || is_recent()).then_some(id)
    }

    /// Returns whether a push that looks like the delivery `earlier` is still a new push. It is new if another
    /// push came in between, and ended at the commit where this one starts.
    pub(in crate::apply) fn continues_last_push(
        &self,
        earlier: DeliveryId,
        keys: &DeliveryKeys,
        event: &Event,
    ) -> bool {
        if event.kind != EventKind::Push || event.before.is_empty() {
            return false;
        }

        let Some((last_id, _)) = self.find_delivery_by_key(&keys.by_ref) else { return false };
        let last = self.state.deliveries.get(&last_id);
        last_id != earlier && last.is_some_and(|last| last.event.commit == event.before)
    }
}
