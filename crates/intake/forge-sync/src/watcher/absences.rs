//! Notices when webhooks may have gone to a peer that was away.

use std::collections::BTreeSet;

use common::live::Live;
use domain::NodeId;
use tokio::time::Instant;

use super::Watcher;

pub(super) struct Absences {
    /// The names of the peers to which the leader has a link.
    linked: Live<Vec<String>>,
    pub(super) peers: BTreeSet<NodeId>,
    /// Until then, webhooks may go to a peer that is or was absent.
    doubt_until: Instant,
}

impl Absences {
    pub(super) fn new(linked: Live<Vec<String>>) -> Self {
        Self { linked, peers: BTreeSet::new(), doubt_until: Instant::now() }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        Instant::now() < self.doubt_until
    }
}

impl Watcher {
    /// Looks at the forge at once when a peer leaves or returns, unless no webhook goes to it. A silent
    /// peer also delays the webhooks to the others.
    pub(super) fn notice_absences(&mut self) {
        let state = self.connector.state();
        let absent = self.connector.absent_peers(&self.absences.linked.get());
        let has_changed = absent != self.absences.peers;
        let is_present = |url: &String| {
            state.peer_at(url).is_some_and(|id| !absent.contains(&id) && !self.absences.peers.contains(&id))
        };
        let is_app = self.is_app(&state);
        let webhooks = state.connections.get(&self.name).map(|connection| &connection.webhooks.current);
        let is_covered =
            !is_app && webhooks.is_some_and(|urls| !urls.is_empty() && urls.iter().all(is_present));

        if !is_covered && (has_changed || !absent.is_empty()) {
            self.absences.doubt_until = Instant::now() + self.pace.round();
        }
        if !is_covered && has_changed {
            self.next_fetch = Instant::now();
            self.checked.retain(|_, _| is_app);
        }
        self.absences.peers = absent;
    }
}
