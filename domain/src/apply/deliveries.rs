//! Accepts each delivery once, and removes those that led to nothing.

use std::fmt::Write as _;
use std::sync::Arc;

use super::{Answer, Applying, invalid, not_found};
use crate::{
    Added, Delivery, DeliveryId, DeliveryState, Effect, Event, EventKind, KeyTarget, Refusal, Reply, RepoId,
    TokenId, limits, shared,
};

impl Applying<'_> {
    pub(super) fn accept_delivery(
        &mut self,
        id: DeliveryId,
        repo: RepoId,
        key: &str,
        digest: [u8; 32],
        event: &Event,
        only_path: &str,
    ) -> Answer {
        if !self.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        if key.len() > limits::MAX_KEY_BYTES {
            return Err(invalid(
                "delivery key",
                format!("{} bytes, the limit is {}", key.len(), limits::MAX_KEY_BYTES),
            ));
        }
        if event.payload.len() > limits::MAX_PAYLOAD_BYTES {
            let found = event.payload.len();
            return Err(invalid(
                "payload",
                format!("{found} bytes, the limit is {}", limits::MAX_PAYLOAD_BYTES),
            ));
        }
        if event.whole.len() > limits::MAX_WHOLE_BYTES {
            let found = event.whole.len();
            let why = format!("{found} bytes when compressed, the limit is {}", limits::MAX_WHOLE_BYTES);
            return Err(invalid("payload", why));
        }
        let by_id: Arc<str> = format!("delivery:{repo}:{key}").into();
        let by_body: Arc<str> = format!("body:{repo}:{}", hex(&digest)).into();
        let by_ref: Arc<str> = format!("ref:{repo}:{}", event.git_ref).into();
        if let Some((known, of)) = self.known_delivery(&by_id).filter(|_| !key.is_empty()) {
            // An API client that reuses a key claims to repeat the same request.
            let asked = matches!(event.kind, EventKind::WorkflowDispatch | EventKind::RepositoryDispatch);
            if asked && of != digest {
                return Err(Refusal::KeyConflict { key: key.to_owned() });
            }
            return Ok(Reply::Delivery { id: known, duplicate: true });
        }
        if let Some((known, _)) = self.known_delivery(&by_body) {
            if !self.continues_last_push(known, &by_ref, event) {
                return Ok(Reply::Delivery { id: known, duplicate: true });
            }
            self.release_key(&by_body, known);
        }
        if self.state.deliveries.contains(&id) {
            return Err(Refusal::AlreadyDone { what: format!("accepting the delivery {id}") });
        }
        let by_id = Some(by_id).filter(|_| !key.is_empty());
        let by_ref = Some(by_ref).filter(|_| event.kind == EventKind::Push);
        for key in [Some(by_body), by_id, by_ref].into_iter().flatten() {
            self.remember_key(key, KeyTarget::Delivery(id), digest);
        }
        self.put_delivery(id, (repo, self.by), event.clone(), only_path);
        Ok(Reply::Delivery { id, duplicate: false })
    }

    /// Whether a push with a known body is nevertheless a new push. It is if it starts at the commit where
    /// the last push of its ref ended: someone moves a branch back and forth. Otherwise the same push was
    /// sent again.
    fn continues_last_push(&self, known: DeliveryId, by_ref: &Arc<str>, event: &Event) -> bool {
        let last = self.known_delivery(by_ref).filter(|(last, _)| *last != known);
        let ended = last.and_then(|(last, _)| Some(&self.state.deliveries.get(&last)?.event.commit));
        event.kind == EventKind::Push
            && !event.before.is_empty()
            && ended.is_some_and(|commit| *commit == event.before)
    }

    /// Removes the pending deliveries of a removed repository, because they cannot be expanded any more.
    pub(super) fn forget_pending_deliveries(&mut self, repo: RepoId) {
        let of_repo = |id: &DeliveryId| self.state.deliveries.get(id).is_some_and(|one| one.repo == repo);
        let gone: Vec<DeliveryId> =
            self.state.pending_deliveries.iter().map(|(id, ())| *id).filter(of_repo).collect();
        for id in gone {
            self.state.pending_deliveries.remove(&id);
            self.state.deliveries.remove(&id);
        }
    }

    /// Stores a delivery for expansion. `by` is the API token that asked for it, if any.
    pub(super) fn put_delivery(
        &mut self,
        id: DeliveryId,
        (repo, by): (RepoId, Option<TokenId>),
        event: Event,
        only_path: &str,
    ) {
        let delivery = Delivery {
            repo,
            event: Arc::new(event),
            only_path: shared(only_path),
            accepted_at: self.state.now,
            tries: 0,
            state: DeliveryState::Pending { not_before: self.state.now, reason: shared("") },
            accepted: if self.is_second() { self.fence.0.into() } else { Added::default() },
            by: by.filter(|_| self.is_second()).into(),
        };
        self.state.deliveries.insert(id, delivery);
        self.state.pending_deliveries.insert(id, ());
        self.effects.push(Effect::WakeExpansion);
    }

    /// Removes a delivery that led to no runs, together with its keys. Other deliveries are removed with
    /// their last run.
    pub(super) fn forget_without_runs(&mut self, id: DeliveryId) {
        let delivery = self.state.deliveries.get(&id);
        if delivery
            .is_some_and(|d| matches!(&d.state, DeliveryState::Expanded { runs, .. } if runs.is_empty()))
        {
            self.state.deliveries.remove(&id);
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
