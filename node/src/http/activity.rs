//! Tracks the requests of one connection, so that HTTP/2 has the limits and the idle timeout of HTTP/1.1.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::slots::ConnectionSlot;

pub(super) struct Activity {
    slot: ConnectionSlot,
    requests: Mutex<Requests>,
}

struct Requests {
    /// None while a request is open.
    idle_since: Option<Instant>,
    /// One for each open request but the first, which has the slot of the connection.
    further_slots: Vec<ConnectionSlot>,
}

/// A guard that counts as an open request until it is dropped.
pub(super) struct OpenRequest(Arc<Activity>);

impl Activity {
    pub(super) fn new(slot: ConnectionSlot) -> Self {
        let requests = Requests { idle_since: Some(Instant::now()), further_slots: Vec::new() };
        Self { slot, requests: Mutex::new(requests) }
    }

    /// Returns None if the connection limits have no room for another request.
    pub(super) fn try_open_request(self: &Arc<Self>) -> Option<OpenRequest> {
        let mut requests = self.requests();
        if requests.idle_since.take().is_none() {
            requests.further_slots.push(self.slot.try_reserve_another()?);
        }
        Some(OpenRequest(self.clone()))
    }

    pub(super) fn disable_idle_timeout(&self) {
        self.requests().idle_since = None;
    }

    /// Resolves when no request has been open for this long.
    pub(super) async fn until_idle_for(&self, timeout: Duration) {
        loop {
            let idle = self.requests().idle_since.map_or(Duration::ZERO, |since| since.elapsed());
            if idle >= timeout {
                return;
            }
            tokio::time::sleep(timeout - idle).await;
        }
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock()
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests();
        if requests.further_slots.pop().is_none() {
            requests.idle_since = Some(Instant::now());
        }
    }
}
