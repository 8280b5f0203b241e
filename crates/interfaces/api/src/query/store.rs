//! The store as handlers and pages get it. They read its state only through [`Queries`].

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{ChangeId, LogIndex, NodeId, TokenId};
use raft_store::backup::CapturedState;
use raft_store::{AuthorizedStore, Bearer, Changes, Committed, Member, ProposeError, Space, Status, Store};
use state_machine::Command;
use tokio::sync::watch;

use super::Queries;

/// Methods without a comment do what those of [`Store`] do.
#[derive(Clone)]
pub struct ApiStore(Store);

impl From<Store> for ApiStore {
    fn from(store: Store) -> Self {
        Self(store)
    }
}

impl ApiStore {
    /// For authentication and admission. tests/tidy keeps handlers from calling this.
    pub(crate) fn state_without_old_runs(&self) -> Arc<ClusterState> {
        self.0.state()
    }

    /// Returns the current state, with the permissions that the token has in it.
    pub(crate) fn queries(&self, viewer: TokenId) -> Queries {
        self.queries_with_index(viewer).0
    }

    /// Also returns the index of that state's last entry.
    pub(crate) fn queries_with_index(&self, viewer: TokenId) -> (Queries, LogIndex) {
        let current = self.0.view().current();
        (Queries::new(Arc::clone(&current.state), Some(viewer)), current.index)
    }

    /// Returns the index of the current state's last entry.
    pub(crate) fn applied_index(&self) -> LogIndex {
        self.0.view().current().index
    }

    /// Returns the current state in the form that a backup stores.
    pub(crate) fn capture_for_backup(&self) -> CapturedState {
        CapturedState::from_store(&self.0, clock::now())
    }

    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.applied()
    }

    pub async fn linearizable(&self) -> Result<LogIndex, ProposeError> {
        self.0.linearizable().await
    }

    pub(crate) async fn catch_up(&self) -> bool {
        self.0.catch_up().await
    }

    pub fn live_leader(&self) -> Option<NodeId> {
        self.0.live_leader()
    }

    pub(crate) fn propose(&self, command: Command) -> impl Future<Output = Result<Committed, ProposeError>> {
        self.0.propose(command)
    }

    pub(crate) fn on_behalf_of<'a>(&'a self, bearer: &'a Bearer) -> AuthorizedStore<'a> {
        self.0.on_behalf_of(bearer)
    }

    pub(crate) async fn members(&self) -> Vec<Member> {
        self.0.members().await
    }

    pub(crate) fn status(&self) -> Status {
        self.0.status()
    }

    pub(crate) fn quarantine(&self) -> Option<String> {
        self.0.quarantine()
    }

    pub(crate) fn space(&self) -> Space {
        self.0.space()
    }

    pub(crate) fn last_change(&self) -> ChangeId {
        self.0.last_change()
    }

    pub(crate) fn changes_after(&self, id: ChangeId, limit: usize) -> Changes {
        self.0.changes_after(id, limit)
    }
}
